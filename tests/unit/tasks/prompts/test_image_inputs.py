"""Images that a job would leave out, and images on a host that fails."""

import io
import json
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import PIL.Image
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gvm_api.outages import Outage, OutageError
from gvm_api.spec import JobSpec
from gvm_host import hub
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.image_downloads import RunContext, run_context
from gvm_tasks.prompts.job_problems import read_problems


def png(width: int) -> bytes:
    file = io.BytesIO()
    PIL.Image.new("L", (width, 1)).save(file, "PNG")
    return file.getvalue()


def spec_of(path, **dataset) -> JobSpec:
    algorithm = {"promptsPerIteration": 1, "updatesPerIteration": 1}
    return JobSpec.model_validate(
        {
            "model": {"path": "org/model"},
            "dataset": {"path": str(path)} | dataset,
            "algorithm": algorithm,
            "evaluation": {"datasets": []},
        }
    )


@pytest.mark.parametrize(
    ("cells", "warning"),
    [
        ({"file": "a/0.JPG"}, "set imageField: file"),
        ({"images": [{"bytes": png(1), "path": None}]}, "set imageField: images"),
        ({"images": "['a.png', 'b.png']"}, "set imageField: images"),
        ({"image": "0.png", "decoded": png(1)}, "set imageField: decoded"),
        ({"photo_url": "http://127.0.0.1/17"}, "set imageField: photo_url"),
        ({"extra_info": {"index": 1, "chart": "0.webp"}}, "set imageField: extra_info.chart"),
        ({"prompt": "<image>How many?"}, "contain <image>"),
        ({"source": "http://127.0.0.1/17", "image_id": 3, "hash": b"\x01", "answer": "a.png"}, None),
    ],
)
def test_images_that_the_model_would_not_see_get_a_warning(cells, warning, tmp_path) -> None:
    pq.write_table(pa.Table.from_pylist([{"prompt": "How many?", "answer": "1"} | cells]), tmp_path / "d.parquet")

    warnings = check_files(spec_of(tmp_path / "d.parquet"))

    assert [warning in str(each) for each in warnings] == ([True] if warning else [])


def test_a_conversation_of_llava_gives_question_image_and_answer(tmp_path) -> None:
    turns = [{"from": "human", "value": "<image>\nHow many?"}, {"from": "gpt", "value": "7"}]
    (tmp_path / "0.png").write_bytes(png(7))
    (path := tmp_path / "d.json").write_text(json.dumps([{"image": "0.png", "conversations": turns}]))
    spec = spec_of(path, promptField="conversations.prompt", answerField="conversations.answer", imageField="image")

    (problem,) = read_problems(spec).training[0]

    assert (problem.written, problem.images[0].size, problem.answer) == (("", "\nHow many?"), (7, 1), "7")
    assert check_files(spec) == []
    with pytest.raises(ValueError, match=r"promptField: conversations\.prompt"):
        check_files(spec_of(path))


@pytest.fixture
def host(tmp_path):
    """Serves an image of the width N at /N, with the status `status(N, number of the request)`, to a run."""
    host = SimpleNamespace(asked=[], progress=[], status=lambda *_: 200, content=png, retry_after="0.01")
    lock = threading.Lock()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with lock:
                host.asked.append(width := int(self.path[1:]))
                count = len(host.asked)
            self.send_response(host.status(width, count))
            self.send_header("Retry-After", host.retry_after)
            self.end_headers()
            self.wfile.write(host.content(width))

        def log_message(self, *_) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    def load_widths(num_rows, unanswered=()):
        url = f"http://127.0.0.1:{server.server_port}"
        rows = [f"How wide?,{'' if n in unanswered else n},{url}/{n}\n" for n in range(1, num_rows + 1)]
        (tmp_path / "d.csv").write_text("".join(["prompt,answer,image\n", *rows]))
        problems = read_problems(spec_of(tmp_path / "d.csv", imageField="image", imageHosts=["127.0.0.1"]))
        return [problem.images[0].size[0] for problem in problems.training[0]]

    host.load_widths = load_widths
    context = RunContext(
        folder=tmp_path / "images",
        on_progress=lambda _, fraction: host.progress.append(fraction),
        new_outage=partial(Outage, deadline_seconds=1),
    )
    token = run_context.set(context)
    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield host
        server.shutdown()
    run_context.reset(token)


@pytest.mark.parametrize(("num_rows", "retry_after"), [(100, "0.01"), pytest.param(5000, "1", marks=pytest.mark.slow)])
def test_a_rate_limited_host_serves_each_image_once(host, num_rows, retry_after) -> None:
    host.status, host.retry_after = lambda _, count: 200 if count % 20 else 429, retry_after

    first = host.load_widths(num_rows)
    assert host.progress == [row / num_rows for row in range(1, num_rows + 1)]

    assert first == host.load_widths(num_rows) == list(range(1, num_rows + 1))
    assert len(host.asked) - len(host.asked) // 20 == num_rows


def test_images_are_requested_at_the_same_time(host) -> None:
    all_asked = threading.Barrier(8, timeout=20)
    host.status = lambda *_: (all_asked.wait(), 200)[1]

    assert len(host.load_widths(8)) == len(host.asked) == 8


def test_an_outage_names_the_host_and_loses_no_image(host) -> None:
    host.status = lambda width, _: 503 if width == 10 else 200
    with pytest.raises(OutageError, match=r"^the image host 127\.0\.0\.1 has been unavailable .* /10 .*503"):
        hub.patiently(partial(host.load_widths, 10), Outage(hub.HUB, deadline_seconds=1))

    host.status, host.asked = lambda *_: 200, []
    host.load_widths(10)

    assert host.asked == [10]


def test_a_missing_image_only_matters_in_a_row_that_is_used(host) -> None:
    host.status = lambda width, _: 404 if width == 2 else 200

    assert host.load_widths(4, unanswered=[2]) == [1, 3, 4]
    with pytest.raises(ValueError, match=r"row 2, .*HTTP 404"):
        host.load_widths(4)


def test_error_pages_are_not_kept(host) -> None:
    host.content = lambda _: b"<html>Sign in</html>"
    with pytest.raises(ValueError, match=r"row 1, .*is damaged"):
        host.load_widths(8)

    host.content = png

    assert len(host.load_widths(8)) == 8
