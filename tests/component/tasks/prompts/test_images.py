"""Images in dataset rows: accepted formats, error messages, and how images reach ranks and records."""

import base64
import functools
import io
import json
import pickle
import re
import struct
import threading
import zlib
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import PIL.Image
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import torch
from image_models import encoded, picture, write_image_model
from PIL.ImageOps import exif_transpose
from transformers import AutoConfig, AutoModelForImageTextToText

from gvm_api.spec import JobSpec
from gvm_checks.plan.model_shape import model_shape
from gvm_cli.records.sample_query import COLUMNS, OPTIONAL_COLUMNS, Query
from gvm_cli.records.samples import find
from gvm_cli.samples.view import sample_text
from gvm_tasks.datatypes.completion import SampleRequest
from gvm_tasks.datatypes.samples import Group, Rollout
from gvm_tasks.images.image import Image
from gvm_tasks.prompts.loading import load_prompts, overlap
from gvm_tasks.prompts.packed import PackedRows
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.extensions.replay.buffer import ReplayBuffer
from gvm_trainer.records.sample_rows import preview_rows, write_parquet
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.rollouts.samples_api import call_body
from gvm_trainer.weight_sync.probes import probe_contexts
from gvm_vllm.samples_wire import BadCallError, read_call

A, B = encoded(picture(0)), encoded(picture(1))
TEXT = {"type": "text", "text": "How many?"}
INLINE = f"data:image/png;base64,{base64.b64encode(A).decode()}"


@pytest.fixture(scope="module")
def model(tmp_path_factory) -> Path:
    return write_image_model(tmp_path_factory.mktemp("model"), "idefics3")


@pytest.fixture
def load(model, tmp_path):
    (tmp_path / "pictures").mkdir()
    (tmp_path / "pictures/a.png").write_bytes(A)
    (tmp_path / "pictures/b.png").write_bytes(B)

    def load(rows, *, suffix="jsonl", sections=None, **dataset):
        path, rows = tmp_path / f"train.{suffix}", [{"prompt": "How many?", "answer": "1"} | row for row in rows]
        if suffix == "parquet":
            pq.write_table(pa.Table.from_pylist(rows), path)
        else:
            path.write_text("".join(json.dumps(row) + "\n" for row in rows))
        spec = JobSpec.model_validate(
            {
                "model": {"path": str(model)},
                "dataset": {"path": str(path), "imageField": "images"} | dataset,
                "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
            }
            | (sections or {})
        )
        training, held_out = load_prompts(spec, load_tokenizer(spec.model))
        return (training, held_out) if held_out else training

    return load


def asking(*parts) -> list[dict]:
    return [{"role": "user", "content": [*parts, TEXT]}]


@pytest.mark.parametrize(
    ("row", "how"),
    [
        ({"images": ["pictures\\a.png"]}, {}),
        ({"images": '["pictures/a.png"]'}, {}),
        ({"images": INLINE}, {}),
        ({"images": base64.b64encode(A).decode()}, {}),
        ({"images": A}, {"suffix": "parquet"}),
        ({"images": {"bytes": A, "path": "gone.png"}}, {"suffix": "parquet"}),
        ({"images": [{"bytes": None, "path": "pictures/a.png"}]}, {"suffix": "parquet"}),
        ({"images": [{"bytes": A}], "prompt": asking({"type": "image", "text": None})}, {"suffix": "parquet"}),
        ({"images": [{"image": "pictures/a.png"}], "prompt": [{"role": "user", "content": "<image>How many?"}]}, {}),
        ({"images": "pictures/a.png", "prompt": "<image>How many?"}, {}),
        ({"images": "pictures/a.png"}, {"promptTemplate": "<image>{prompt}"}),
        ({"prompt": asking({"type": "image_url", "image_url": {"url": INLINE}})}, {"imageField": "prompt"}),
        ({"prompt": asking({"type": "image", "path": "pictures/a.png"})}, {"imageField": "prompt"}),
    ],
)
def test_each_way_to_write_an_image_gives_the_same_prompt(load, row, how) -> None:
    (expected,), (prompt,) = load([{"images": "pictures/a.png"}]).prompts, load([row], **how).prompts

    assert prompt.token_ids == expected.token_ids
    assert prompt.text == "<|im_start|>user\n<image>How many?<|im_end|><|im_start|>assistant\n"
    assert np.array_equal(prompt.images[0].pixels(), picture(0))
    assert len(json.dumps([prompt.row, prompt.question])) < 400, "a reward's service gets them without the content"


def test_rows_have_any_number_of_images_in_their_order(load) -> None:
    rows = [{"images": ["pictures/b.png", "pictures/a.png"], "prompt": "Is <image> like <image>?"}, {"images": None}]

    two, none = (loaded := load(rows)).prompts

    assert any(
        re.search("an image is missing in 1 of the rows, first in .*row 2", str(each)) for each in loaded.warnings
    )
    assert [image.name for image in two.images] == ["pictures/b.png", "pictures/a.png"]
    assert (two.question, none.images, type(none.token_ids)) == ("Is <image> like <image>?", (), tuple)


def test_rows_that_differ_only_in_their_images_are_different_prompts(load, tmp_path) -> None:
    rows = [{"images": f"pictures/{name}.png"} for name in "ab"]
    held = {"evaluation": {"datasets": [{"name": "held", "path": str(tmp_path / "train.jsonl"), "holdOut": 1}]}}
    both = load(rows)
    requests = [SampleRequest(token_ids=both.prompts[at].token_ids, seed=at) for at in (0, 1, 0)]
    body = call_body(requests, SamplingParams(max_tokens=1))
    limits = SimpleNamespace(max_model_len=99, get_vocab_size=lambda: 512)

    call = read_call(json.dumps(body).encode(), limits)
    training, held_out = load(rows, sections=held)

    assert ([row[0] for row in call.rows], [row_places[0][0] for row_places in call.places]) == ([0, 1, 0], [0, 1])
    assert call.images == [prompt.images[0].png() for prompt in both.prompts]
    assert (len(training.prompts), len(held_out["held"].prompts), overlap(training, held_out["held"])) == (1, 1, 0)
    assert both.checksum != load(rows[::-1]).checksum
    with pytest.raises(BadCallError, match=r"places\[1\] names an image"):
        read_call(json.dumps(body | {"images": body["images"][:1]}).encode(), limits)


def turned(kind: str) -> bytes:
    exif = PIL.Image.Exif()
    exif[0x0112] = 6
    return encoded(picture(0).rotate(90, expand=True), kind, exif=exif)


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        *((turned(kind), picture(0)) for kind in ("JPEG", "PNG", "TIFF")),
        (encoded(picture(0).convert("CMYK"), "JPEG"), picture(0)),
        (encoded(picture(0).quantize(), "GIF"), picture(0)),
        (encoded(picture(0).convert("L")), picture(0).convert("L")),
        (encoded(PIL.Image.fromarray(np.asarray(picture(0).convert("L"), np.uint16) * 257)), picture(0).convert("L")),
        (encoded(PIL.Image.new("RGBA", (8, 8))), PIL.Image.new("RGB", (8, 8), "white")),
        (encoded(PIL.Image.new("P", (8, 8)), transparency=0), PIL.Image.new("RGB", (8, 8), "white")),
    ],
    ids=range(9),
)
def test_the_model_gets_a_file_as_a_viewer_shows_it(file, expected) -> None:
    pixels = Image.of(file, max_pixels=2**20).pixels()

    assert (pixels.mode, pixels.size) == ("RGB", expected.size)
    assert np.abs(np.asarray(pixels, float) - np.asarray(expected.convert("RGB"))).mean() < 4


@pytest.mark.parametrize("orientation", range(10))
def test_every_orientation_is_undone_as_by_pillow(orientation) -> None:
    exif = PIL.Image.Exif()
    exif[0x0112] = orientation
    file = encoded(picture(0), "PNG", exif=exif)

    assert np.array_equal(Image.of(file, max_pixels=2**20).pixels(), exif_transpose(PIL.Image.open(io.BytesIO(file))))


def test_a_missing_image_is_not_replaced_by_one_in_the_working_directory(load, tmp_path, monkeypatch) -> None:
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "elsewhere/x.png").write_bytes(B)
    monkeypatch.chdir(tmp_path / "elsewhere")

    assert load([{"images": "x.png"}]).prompts[0].images[0].source.read_bytes() == B
    with pytest.raises(ValueError, match=r"row 2, .* does not exist"):
        load([{"images": "pictures/a.png"}, {"images": "x.png"}])


def test_probes_include_a_prompt_with_images_which_cannot_be_cut(load) -> None:
    training = load([{"images": None}, {"images": "pictures/a.png"}])
    text, prompt = training.prompts
    ((_, start, _),) = prompt.token_ids.placed

    assert probe_contexts([], training, 1) == [text.token_ids, prompt.token_ids]
    with pytest.raises(TypeError):
        prompt.token_ids[:start]


def test_blocks_of_packed_rows_stay_small_with_large_rows() -> None:
    rows = [{"image": bytes([at]) * (300_000 if at < 20 else 1)} for at in range(100)]

    packed = PackedRows(rows)

    assert [packed[at] for at in range(-100, 100)] == 2 * rows == 2 * list(packed)
    assert max(size for *_, size in packed._blocks) < 2**20


def claiming(side: int) -> bytes:
    header = b"IHDR" + struct.pack(">II", side, side) + A[24:29]
    return A[:12] + header + struct.pack(">I", zlib.crc32(header)) + A[33:]


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (None, "does not exist"),
        (b"", "is damaged, or is not one of PNG"),
        (A[:-40], "is damaged"),
        (encoded(picture(0), "JPEG")[:-60], "is damaged"),
        (encoded(PIL.Image.new("F", (8, 8), 0.5), "TIFF"), "has 32-bit or signed pixels"),
        (claiming(10_000), "has more than 64,000,000 pixels"),
        (claiming(50_000), "has more than 64,000,000 pixels"),
    ],
    ids=range(7),
)
def test_a_faulty_image_is_named_with_its_row(load, tmp_path, content, words) -> None:
    if content is not None:
        (tmp_path / "x.png").write_bytes(content)

    with pytest.raises(ValueError, match=f"train.jsonl: row 2, column 'images' has the image 'x.png', which {words}"):
        load([{"images": "pictures/a.png"}, {"images": "x.png"}])


@pytest.mark.parametrize(
    ("row", "how", "words"),
    [
        ({"images": "pictures/a.png", "prompt": "<image><image>?"}, {}, "row 1, .* places for 2 images, but .* has 1"),
        ({"images": [], "prompt": "<image>?"}, {}, "places for 1 images, but .* has 0"),
        ({"images": True}, {}, "row 1, column 'images' contains True"),
        ({"image": "pictures/a.png"}, {}, "spec.dataset.imageField: 'images' is not a column"),
        ({"prompt": asking({"type": "image"})}, {"imageField": None}, "row 1, .* set spec.dataset.imageField"),
        ({"images": "pictures/a.png"}, {"maxPromptTokens": 30}, "or lower spec.dataset.maxImagePixels"),
        ({"images": INLINE}, {"promptTemplate": "<image><image>{prompt}"}, "room for 2 of 1 images.*row 1"),
        ({"images": INLINE}, {"sections": {"model": {"path": "examples/arithmetic/policy"}}}, "not supported for"),
    ],
)
def test_inconsistent_image_rows_are_refused(load, row, how, words) -> None:
    with pytest.raises(ValueError, match=words):
        load([row], **how)


@pytest.mark.parametrize(
    ("settings", "words"),
    [({"do_splitting": False}, "do_splitting is not supported"), ({"max_image_size": {"longest_edge": 32}}, "len: 1")],
)
def test_settings_that_do_not_fit_the_processor_are_refused(load, model, settings, words) -> None:
    with pytest.raises(ValueError, match=f"spec.model.processorKwargs: .*{words}"):
        load([{"images": INLINE}], sections={"model": {"path": str(model), "processorKwargs": settings}})


def test_a_large_image_is_scaled_down(load) -> None:
    prompts = load([{"images": None}, {"images": "pictures/a.png"}], maxImagePixels=48 * 32)

    assert prompts.prompts[1].images[0].pixels().size == (48, 32)


def test_a_url_is_only_fetched_from_hosts_that_the_job_allows(load, tmp_path) -> None:
    asked = []

    class Handler(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            if self.path != "/moved":
                return super().do_GET()
            self.send_response(302)
            self.send_header("Location", f"http://localhost:{self.server.server_port}/pictures/b.png")
            return self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        with pytest.raises(ValueError, match=r"row 1, .* the host 127\.0\.0\.1; .*spec\.dataset\.imageHosts"):
            load([{"images": f"{url}/pictures/b.png"}])
        with pytest.raises(ValueError, match="is on the host localhost"):
            load([{"images": f"{url}/moved"}], imageHosts=["127.0.0.1"])
        (prompt,) = load([{"images": f"{url}/pictures/a.png?key=1"}], imageHosts=["127.0.0.*"]).prompts
        server.shutdown()

    assert asked == ["/moved", "/pictures/a.png?key=1"]
    assert (prompt.images[0].source.read_bytes(), prompt.images[0].name) == (A, f"{url}/pictures/a.png")


def test_images_reach_other_ranks_a_resumed_replay_and_the_records(load, tmp_path) -> None:
    training = load([{"images": "pictures/a.png"}])
    (prompt,) = training.prompts
    arrays = {"token_ids": np.ones(1, np.int32), "logprobs": np.zeros(1, np.float32), "loss_mask": np.ones(1, bool)}
    rollout = Rollout(prompt_id="1", text="1", finish_reason="stop", policy_version=0, outcome="accepted", **arrays)
    groups, before, after = [Group(prompt=prompt, rollouts=(rollout,))], *(ReplayBuffer(max_age=9) for _ in "ab")

    before.add(1, groups)
    before.save(tmp_path)
    after.load(tmp_path)
    after.change_prompts(training.restore_images)
    write_parquet(tmp_path / "1.parquet", 1, groups)
    (row,) = find([tmp_path / "1.parquet"], Query(), (*COLUMNS, *OPTIONAL_COLUMNS))
    sent = pickle.loads(pickle.dumps(prompt.token_ids))
    (tmp_path / "pictures/a.png").write_bytes(B)

    assert after.draw(1, without=(), generator=np.random.default_rng())[0].prompt.token_ids == prompt.token_ids == sent
    assert np.array_equal(sent.placed[0].image.pixels(), picture(0))
    assert preview_rows(groups)[0]["images"] == row["images"]
    assert "image       pictures/a.png\n" in sample_text(row).plain
    assert sample_text(row, has_colours=True).plain.count("▀") == 32 * 11
    with pytest.raises(OSError, match=r"a\.png has changed since the run began"):
        prompt.images[0].pixels()


def test_a_hub_data_set_has_its_images_in_a_column_of_pillow_images(load, data_hub, tmp_path) -> None:
    import datasets

    rows = {"prompt": ["How many?"] * 2, "answer": ["1", "2"], "images": [[picture(0), picture(1)], []]}
    made = datasets.Dataset.from_dict(rows).cast_column("images", datasets.List(datasets.Image()))
    made.to_parquet(tmp_path / "repository/train.parquet")
    data_hub.publish(tmp_path / "repository")

    two, none = load([], path="org/model").prompts

    assert np.array_equal([image.pixels() for image in two.images], [picture(0), picture(1)])
    assert not none.images


@pytest.mark.parametrize("kind", ["gemma3", "idefics3", "qwen2_5_vl", "qwen3_vl"])
def test_gvm_plan_counts_the_language_part_exactly_and_the_encoder_roughly(kind) -> None:
    config = AutoConfig.for_model(kind, text_config={"num_hidden_layers": 1})
    with torch.device("meta"):
        model = AutoModelForImageTextToText.from_config(config)
    sizes = {name: each.numel() for name, each in model.named_parameters()}
    frozen = sum(size for name, size in sizes.items() if is_other_part(model, name))

    shape = model_shape(config.to_dict())

    assert shape.num_active == sum(sizes.values()) - frozen
    assert shape.num_parameters - shape.num_active == pytest.approx(frozen, rel=0.25)
