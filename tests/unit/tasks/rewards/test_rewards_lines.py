"""JSON lines through the verifier, as the command line scores them."""

import io
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from gvm_api.limits import MAX_LINE_LENGTH
from gvm_api.spec import RewardSpec
from gvm_api.text import read_lines
from gvm_tasks.rewards import Verifier, score_lines

GOOD = '{"completion": "#é", "answer": "é"}'


@pytest.fixture(scope="module")
def verifier() -> Iterator[Verifier]:
    with Verifier(RewardSpec(type="exact", pattern=r"#(\S+)", workers=1)) as shared:
        yield shared


def rewards_of(data: bytes, verifier: Verifier) -> list[float]:
    return [json.loads(line)["reward"] for line in score_lines(read_lines(io.BytesIO(data)), verifier)]


def test_lines_are_scored_in_order_and_blank_ones_skipped(verifier: Verifier) -> None:
    lines = [json.dumps({"completion": f"#{i}", "answer": 3.0, "id": i}) + "\n" for i in range(5)] + ["\n"]
    scored = [json.loads(line) for line in score_lines(lines, verifier)]
    rejected = {"reward": 0.0, "outcome": "rejected"}
    assert scored == [rejected, rejected, rejected, {"reward": 1.0, "outcome": "accepted"}, rejected]


def test_more_lines_than_may_be_in_flight_are_all_scored(verifier: Verifier) -> None:
    lines = (json.dumps({"completion": f"#{i % 2}", "answer": "1"}) for i in range(2500))
    assert [json.loads(line)["reward"] for line in score_lines(lines, verifier)] == [0.0, 1.0] * 1250


@pytest.mark.parametrize(
    "data",
    [
        f"{GOOD}\r\n{GOOD}\r\n".encode(),
        f"{GOOD}\r{GOOD}".encode(),
        f"\n  {GOOD} \n \n{GOOD}".encode(),
        f"{GOOD}\n".encode("utf-8-sig") * 2,
        f"{GOOD}\r\n{GOOD}\r\n".encode("utf-16"),
        f"\ufeff{GOOD}\n{GOOD}".encode("utf-16-be"),
        b'{"Completion": "a\tb\xe2\x80\xa8#1", "ANSWER ": 1}\n' * 2,
    ],
)
def test_ordinary_variants_of_a_file_are_read_alike(data: bytes, verifier: Verifier) -> None:
    assert rewards_of(data, verifier) == [1.0, 1.0]


def test_a_function_gets_the_answer_as_from_a_data_set(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shown_answer.py").write_text("def f(completion, answer):\n    return completion == repr(answer)\n")
    monkeypatch.syspath_prepend(tmp_path)
    seen = {
        "0.50": "0.50",
        "6.02e+23": "6.02e+23",
        '""': "",
        "false": False,
        '["42", 7]': ["42", 7],
        '{"target": 10, "numbers": [2, 0.5]}': {"target": 10, "numbers": [2, 0.5]},
    }
    lines = [f'{{"completion": {json.dumps(repr(value))}, "answer": {written}}}' for written, value in seen.items()]
    with Verifier(RewardSpec(type="python", function="shown_answer:f", workers=1)) as python_verifier:
        assert rewards_of("\n".join(lines).encode(), python_verifier) == [1.0] * len(seen)


def test_a_line_without_a_verdict_says_why() -> None:
    line = json.dumps({"completion": "a" * 60, "answer": "b"})
    spec = RewardSpec(type="regex", pattern="^(a+)+{answer}$", timeout_seconds=0.5, workers=1)
    with Verifier(spec) as verifier:
        (scored,) = score_lines([line], verifier)
    assert json.loads(scored) == {
        "reward": None,
        "outcome": "timeout",
        "message": "reward regex took longer than 0.5 s",
    }


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b"{", "line 2: not JSON"),
        (b"[", r"line 2: not JSON \(a list or object goes on in the next line\); write one object"),
        (b"[1]", r"line 2: '\[1\]' is not an object"),
        (b'{"completion": "5"}', 'line 2: key "answer" is missing; write the correct answer'),
        (b'{"completion": true, "answer": "5"}', 'line 2: key "completion" is True; write it as a string'),
        (b'{"answer": "5"}', 'line 2: key "completion" is missing'),
        pytest.param(b'{"x": ' + b"[" * 100_000 + b"]" * 100_000 + b"}", "line 2: .* levels deep", id="deep"),
    ],
)
def test_a_bad_line_names_its_number_and_fix_after_the_lines_before_it(
    line: bytes, message: str, verifier: Verifier
) -> None:
    scored = score_lines(read_lines(io.BytesIO(b"\n".join([GOOD.encode(), line, GOOD.encode()]))), verifier)
    assert json.loads(next(scored))["outcome"] == "accepted"
    with pytest.raises(ValueError, match=message):
        next(scored)


def test_a_line_that_is_too_long_is_refused(verifier: Verifier) -> None:
    with pytest.raises(ValueError, match="line 2: is longer than"):
        rewards_of(b"\n" + b"x" * (MAX_LINE_LENGTH + 1), verifier)


@pytest.mark.parametrize(("second", "outcomes"), [("0.1", ["scored", "scored"]), ("0", ["accepted", "rejected"])])
def test_a_graded_function_gives_no_verdict_on_its_first_line(
    second: str, outcomes: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "graded.py").write_text("def reward(completion, answer):\n    return float(completion)\n")
    monkeypatch.syspath_prepend(tmp_path)
    lines = [json.dumps({"completion": value, "answer": "1"}) for value in ("1", second)]
    with Verifier(RewardSpec(type="python", function="graded:reward", workers=1)) as graded:
        assert [json.loads(line)["outcome"] for line in score_lines(lines, graded)] == outcomes
