"""A hub that fails never changes the tokenizer and never ends a job for good, and a resumed run keeps its commit."""

import json
import os
import shutil
import sys
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from queue import Queue
from types import SimpleNamespace

import httpx2
import pytest
from cluster_in_memory import new_job
from flaky_hub import CUT, FlakyHub

from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_api.outages import Outage, OutageError
from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_host.hub import patiently
from gvm_host.model_source import hand_on, locate
from gvm_runs.hub_commits import recorded_commits
from gvm_tasks.prompts.rows import open_rows
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer import launch
from gvm_trainer.checkpoints.model_record import ModelRecord
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records import startup

POLICY = Path(__file__).parents[3] / "examples/arithmetic/policy"
MODEL = ModelSpec(path="org/model")


@pytest.fixture
def hub(empty_hub: FlakyHub) -> FlakyHub:
    empty_hub.publish(POLICY)
    return empty_hub


@pytest.mark.parametrize(
    ("name", "fault"),
    [
        ("chat_template.jinja", 429),
        ("tokenizer_config.json", 429),
        ("model.safetensors", 503),
        ("model.safetensors", CUT),
        ("api", 503),
    ],
)
def test_a_failing_hub_restarts_the_learner_which_then_has_the_right_tokenizer(hub: FlakyHub, name, fault) -> None:
    hub.faults[name] = fault
    with (
        pytest.raises(OutageError, match=r"hub has been unavailable .*downloading org/model failed"),
        as_invalid_input(),
    ):
        locate(MODEL, outage=Outage("the hub", deadline_seconds=1))

    hub.faults.clear()
    loaded, meant = load_tokenizer(MODEL), load_tokenizer(ModelSpec(path=str(POLICY)))

    assert (loaded.chat_template, loaded.eos_token) == (meant.chat_template, meant.eos_token)


def test_a_partial_download_is_not_used_while_the_hub_is_down(hub: FlakyHub) -> None:
    for name in ("chat_template.jinja", "api"):
        hub.faults[name] = 429
        with pytest.raises(OutageError):
            load_tokenizer(MODEL)


def test_transient_hub_error_needs_no_restart(hub: FlakyHub, monkeypatch: pytest.MonkeyPatch) -> None:
    hub.faults["api"] = 429
    monkeypatch.setattr(time, "sleep", lambda _: hub.faults.clear())

    assert (Path(locate(MODEL).weights) / "model.safetensors").is_file()


def test_each_file_that_arrives_renews_the_deadline(hub: FlakyHub, monkeypatch: pytest.MonkeyPatch) -> None:
    faults = [{}, {"model.safetensors": 503}]
    hub.faults["api"], hub.fault_headers = 503, {"Retry-After": "100"}
    said = []

    def on_trouble(message: str) -> None:
        said.append(bool(message))
        if message:
            hub.faults = faults.pop()

    locate(MODEL, outage=Outage("the hub", deadline_seconds=100, on_trouble=on_trouble))
    assert said == [True, False, True, False]


@pytest.mark.usefixtures("data_hub")
@pytest.mark.parametrize("what", ["model", "data set"])
def test_a_rate_limit_is_waited_out_for_as_long_as_the_hub_says(hub: FlakyHub, monkeypatch, what) -> None:
    hub.faults["api"], hub.fault_headers, slept = 429, {"RateLimit": '"api";r=0;t=255'}, []
    monkeypatch.setattr(time, "sleep", slept.append)
    hub.faults["README.md"] = 429
    outage = Outage("the hub", deadline_seconds=600)
    with pytest.raises(OutageError, match="unavailable for 600 s"), as_invalid_input():  # noqa: PT012
        if what == "model":
            locate(MODEL, outage=outage)
        patiently(lambda: open_rows(DatasetSpec(path="org/model"), field="spec.dataset"), outage)
    assert slept.count(255) == 2


def test_a_dropped_connection_to_a_data_set_is_an_outage(hub: FlakyHub, monkeypatch) -> None:
    def drop(*_, **__):
        raise httpx2.RemoteProtocolError("Server disconnected without sending a response.")

    monkeypatch.setattr("datasets.load_dataset_builder", drop)
    with pytest.raises(OutageError, match="Server disconnected"):
        patiently(
            lambda: open_rows(DatasetSpec(path="org/model"), field="spec.dataset"),
            Outage("the hub", deadline_seconds=1),
        )


class Allocator(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        self.server.reports.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def reports(hub: FlakyHub, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Queue]:
    """The environment of a launcher whose hub is down, and what it tells its allocator. torchrun is not started."""
    hub.faults["model.safetensors"] = 503
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "d"}, "runPolicy": {"outageDeadlineSeconds": 100}}
    (tmp_path / "job.yaml").write_text(json.dumps(new_job("sums", **spec)))
    monkeypatch.setattr(startup, "_EVERY_SECONDS", 0.02)
    monkeypatch.setattr(os, "execv", lambda _, command: sys.exit(command[2]))
    with HTTPServer(("127.0.0.1", 0), Allocator) as server:
        server.reports = Queue()
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        os.environ |= dict.fromkeys((env.WEIGHTS_HOST, env.HOST, env.RENDEZVOUS_HOST), "127.0.0.1")
        os.environ |= dict.fromkeys((env.WEIGHTS_PORT, env.PORT, env.RENDEZVOUS_PORT), str(server.server_port))
        os.environ |= {env.JOB_FILE: str(tmp_path / "job.yaml"), env.RUN_DIR: str(tmp_path), env.LEARNER_ID: "pod"}
        os.environ |= {env.ALLOCATOR_URL: url, env.ROLLOUT_URLS: url, env.ALLOCATOR_TOKEN: "token"}
        os.environ[env.TERMINATION_LOG] = str(tmp_path / "message")
        yield server.reports
        server.shutdown()


def test_the_launcher_says_that_it_waits_for_the_hub_and_then_goes_on(hub: FlakyHub, reports: Queue, monkeypatch):
    def sleep(_: float) -> None:
        heard.append(reports.get(timeout=60))
        hub.faults.clear()

    heard = []
    monkeypatch.setattr("gvm_host.hub.time", SimpleNamespace(sleep=sleep))  # not the pauses of the hub's own client
    with pytest.raises(SystemExit, match=r"gvm_trainer\.process\.torchrun"):
        launch.main()
    assert heard[0]["stage"] == "waiting for the Hugging Face hub, attempt 2"
    assert "the run waits up to" in heard[0]["message"]
    assert (reports.queue[-1]["stage"], reports.queue[-1]["message"]) == ("", "")
    hub.faults["api"] = 503
    assert (Path(locate(MODEL).weights) / "model.safetensors").is_file()


@pytest.mark.usefixtures("reports")
def test_after_the_deadline_the_launcher_ends_so_that_it_is_restarted(tmp_path: Path) -> None:
    (tmp_path / "metrics.jsonl").touch()
    with pytest.raises(OutageError):
        launch.main()
    message = (tmp_path / "message").read_text()
    assert message.startswith("OutageError: the Hugging Face hub has been unavailable for 100 s (runPolicy.outage")


def test_a_checkpoint_cannot_override_a_pinned_revision(hub: FlakyHub, tmp_path: Path) -> None:
    pinned, other = next(iter(hub.commits)), hub.publish(shutil.copytree(POLICY, tmp_path / "newer"))
    model = ModelSpec(path="org/model", revision=pinned, trust_remote_code=True)
    with pytest.raises(ValueError, match=rf"^spec\.model\.revision: org/model is pinned to {pinned}, but .* {other}"):
        locate(model, commits={"org/model": other})
    assert not hub.downloads
    for recorded in (pinned, "refs/pr/1"):
        assert locate(model, commits={"org/model": recorded}).commits == {"org/model": pinned}


def test_a_complete_download_needs_no_hub(hub: FlakyHub) -> None:
    first = locate(MODEL)
    hub.faults["api"] = 503

    assert locate(MODEL) == first


def test_ranks_use_what_their_launcher_downloaded(hub: FlakyHub, tmp_path: Path) -> None:
    hand_on(first := locate(MODEL))
    hub.publish(shutil.copytree(POLICY, tmp_path / "newer"))

    assert locate(MODEL) == first
    assert set(hub.downloads.values()) == {1}


def test_weights_are_downloaded_in_one_format(hub: FlakyHub, tmp_path: Path) -> None:
    hub.publish(folder := shutil.copytree(POLICY, tmp_path / "many"))
    for name in ("pytorch_model.bin", "consolidated.safetensors", "model.gguf"):
        (folder / name).write_text(name)

    locate(MODEL)

    assert hub.downloads.keys() == {file.name for file in POLICY.iterdir()}


@pytest.mark.usefixtures("hub")
def test_a_model_that_does_not_exist_is_invalid_input() -> None:
    with pytest.raises(InvalidInputError, match="cannot read a model from 'org/other'"), as_invalid_input():
        locate(ModelSpec(path="org/other"))


def test_a_resumed_run_keeps_its_commit_and_so_its_template(hub: FlakyHub, tmp_path: Path) -> None:
    (checkpoint := tmp_path / "run/checkpoints/iteration-000001").mkdir(parents=True)
    ModelRecord.of(MODEL).save(checkpoint)
    hub.publish(newer := shutil.copytree(POLICY, tmp_path / "newer"))
    (newer / "chat_template.jinja").write_text("{{ messages[-1]['content'] }}?")

    with pytest.raises(RuntimeError, match=f"restarts with its commit {1:040x}"):
        ModelRecord.of(MODEL).load(checkpoint)
    hand_on(locate(MODEL, commits=recorded_commits(tmp_path / "run")))
    ModelRecord.of(MODEL).load(checkpoint)

    assert load_tokenizer(MODEL).chat_template == (POLICY / "chat_template.jinja").read_text()


def test_an_adapter_brings_its_model_from_the_hub(hub: FlakyHub, tmp_path: Path) -> None:
    config = {"peft_type": "LORA", "r": 4, "lora_alpha": 8, "base_model_name_or_path": "org/model"}
    (tmp_path / "adapter_config.json").write_text(json.dumps(config))

    source = locate(ModelSpec(path=str(tmp_path)))

    assert (source.adapter, source.base, source.tokenizer) == (str(tmp_path), "org/model", source.weights)
    assert source.commits == {"org/model": next(iter(hub.commits))}


@pytest.fixture
def volume(tmp_path, hub) -> Path:
    """The cache of a learner's pod."""
    for name in ("HF_HOME", "HF_HUB_CACHE", "XDG_CACHE_HOME"):
        os.environ.pop(name, None)
    os.environ[env.CACHE_DIR] = str(tmp_path / "volume")
    return tmp_path / "volume"


@pytest.mark.parametrize("faults", [{}, {"api": 503}], ids=["hub works", "hub is down"])
def test_the_next_pod_finds_the_model_on_the_volume(hub, volume, tmp_path, monkeypatch, faults) -> None:
    first = locate(MODEL).weights
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path / "next pod"))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    hub.faults = faults
    assert (locate(MODEL).weights, hub.downloads["model.safetensors"]) == (first, 1)
    assert Path(first).is_relative_to(volume)


@pytest.mark.parametrize("case", ["small", "unusable", "the user's cache"])
def test_a_model_stays_off_a_volume_that_does_not_suit(volume, tmp_path, monkeypatch, case) -> None:
    if case == "small":
        free = 2 * (POLICY / "model.safetensors").stat().st_size
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    elif case == "unusable":
        volume.touch()
    else:
        os.environ["HF_HOME"] = str(tmp_path)
    for with_weights in (False, True):
        assert Path(locate(MODEL, with_weights=with_weights).weights).is_relative_to(tmp_path / "cache")
