"""Logs of four kinds, as they are written and as they are damaged, become results per prompt and visit."""

import gzip
import json
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.parquet as pq
import pytest
from generated_logs import WRITERS, drawn, question, write_gvm, write_table, write_trl, write_verl

from gvm_tasks.rollout_logs import LoggedAcceptance, RolloutLog, key_of, log, reading

ACCEPTED = drawn(np.linspace(0, 1, 5), 11)
HEADER = "prompt,visit,samples,accepted\n"
read_log = partial(reading.read_log, latest=1000)


def histories(rollout_log: RolloutLog) -> list[list[int]]:
    assert set(rollout_log.visits["samples"]) == {8}
    return sorted(each.tolist() for each in np.split(rollout_log.visits["accepted"], rollout_log.starts[1:]))


@pytest.mark.parametrize("kind", WRITERS)
def test_every_kind_is_recognised_and_gives_the_counts_in_the_order_of_their_steps(tmp_path: Path, kind: str) -> None:
    shown: list[tuple[int, int]] = []
    rollout_log = read_log(
        WRITERS[kind](tmp_path / "log", ACCEPTED), LoggedAcceptance(), on_progress=lambda *at: shown.append(at)
    )
    assert (rollout_log.kind, rollout_log.visits["samples"].sum(), rollout_log.warnings) == (kind, 5 * 11 * 8, ())
    assert histories(rollout_log) == sorted(ACCEPTED.tolist())
    assert shown == sorted(shown)
    assert shown[-1][0] == shown[-1][1] > 0


def test_compressed_and_concatenated_logs_give_the_same_histories(tmp_path: Path) -> None:
    folder = write_verl(tmp_path / "log", ACCEPTED)
    (tmp_path / "all").write_bytes(gzip.compress(b"".join(map(Path.read_bytes, folder.iterdir()))))
    (folder / "3.jsonl.gz").write_bytes(gzip.compress((folder / "3.jsonl").read_bytes()))
    assert histories(read_log(tmp_path / "all", LoggedAcceptance())) == sorted(ACCEPTED.tolist())
    assert histories(read_log(folder, LoggedAcceptance())) == sorted(ACCEPTED.tolist())


@pytest.mark.parametrize(
    ("write", "rewards", "note"),
    [
        (write_verl, lambda a: {"score": 1.0 if a else -1.0}, "score is at least 1"),
        (write_verl, lambda a: {"score": 0.5 if a else 0.1}, "score is at least 0.5"),
        (write_verl, lambda a: {"score": 3.0 if a else 1.0}, "score is at least 3"),
        (write_verl, lambda a: {"score": -0.3, "acc": a}, "acc is at least 1"),
        (write_verl, lambda a: {"score": -0.3, "acc": str(a)}, "acc is at least 1"),
        (write_trl, lambda a: {"format_reward": 1.0, "correctness_reward": 2.0 * a}, "correctness_reward is"),
        (write_trl, lambda a: {"judge": float(a), "solution": "7"}, "judge is"),
    ],
)
def test_what_counts_as_accepted_is_stated(tmp_path: Path, write: Any, rewards: Any, note: str) -> None:
    rollout_log = read_log(write(tmp_path / "log", ACCEPTED, rewards), LoggedAcceptance())
    assert histories(rollout_log) == sorted(ACCEPTED.tolist())
    assert note in rollout_log.notes[0]


def test_partial_credit_and_missing_rewards_get_warnings(tmp_path: Path) -> None:
    rows = [{"input": "a", "output": "", "score": score} for score in (0, 0.1, 1, 1, float("nan"), None)]
    (tmp_path / "7.jsonl").write_text("\n".join(map(json.dumps, rows)))
    rollout_log = read_log(tmp_path, LoggedAcceptance())
    assert rollout_log.visits[["step", "samples", "accepted"]].tolist() == [(7, 4, 2)]
    assert "values 0, 0.1, 1" in rollout_log.warnings[0]
    assert rollout_log.warnings[1].endswith("left out: 2")


def test_rewards_that_leave_acceptance_open_are_refused(tmp_path: Path) -> None:
    folder = write_trl(tmp_path / "trl", ACCEPTED, lambda a: {"first": 1.0, "second": float(a)})
    with pytest.raises(ValueError, match="has the rewards first, second"):
        read_log(folder, LoggedAcceptance())
    with pytest.raises(ValueError, match="every response would count as accepted"):
        read_log(folder, LoggedAcceptance(names=("first",)))
    assert histories(read_log(folder, LoggedAcceptance(names=("second",)))) == sorted(ACCEPTED.tolist())


def test_a_batch_that_trl_logs_again_counts_once(tmp_path: Path) -> None:
    folder = write_trl(tmp_path, ACCEPTED) / "completions"
    table = pq.read_table(folder / "completions_00011.parquet")
    pq.write_table(table.set_column(0, "step", [[12] * len(table)]), folder / "completions_00012.parquet")
    assert histories(read_log(folder, LoggedAcceptance())) == sorted(ACCEPTED.tolist())


def test_trls_prompts_of_mixed_types_are_text(tmp_path: Path) -> None:
    def prompt_of(prompt: int) -> Any:
        parts = [{"type": "text", "text": question(prompt)}]
        return [{"role": "user", "content": parts if prompt % 2 else question(prompt)}]

    texts: dict[int, str] = {}
    read_log(write_trl(tmp_path, ACCEPTED, prompt_of=prompt_of), LoggedAcceptance(), on_prompt=texts.__setitem__)
    assert sorted(texts.values()) == [f"user\n{question(prompt)}" for prompt in range(5)]


def test_a_run_without_some_samples_gives_its_first_rounds(tmp_path: Path) -> None:
    (write_gvm(tmp_path, ACCEPTED[:, :1]) / "plans").mkdir()
    plan = {"prompt_ids": ["9", "10"], "first_judged": [4, 0], "first_accepted": [3, 0]}
    for iteration, content in {1: plan, 2: plan, 3: {"prompt_ids": ["9"]}}.items():
        (tmp_path / "plans" / f"{iteration:06}.json").write_text(json.dumps(content))
    rollout_log = read_log(tmp_path, LoggedAcceptance())
    assert rollout_log.visits[rollout_log.visits["key"] == key_of("9")][["step", "samples", "accepted"]].tolist() == [
        (2, 4, 3)
    ]
    assert (rollout_log.visits["samples"].sum(), len(rollout_log.warnings)) == (44, 2)


@pytest.mark.parametrize(
    "content",
    [
        b"\xef\xbb\xbfRun 7\r\n\r\nPrompt;Visit;Samples;Accepted\r\na;0;8,0;3\r\n;;;\r\na;1;8;5\r\n",
        "prompt\tsamples\taccepted\na\t8\t3\na\t8\t5\n".encode("utf-16"),
        f"{HEADER}a,1,8,5\n{HEADER} a , 0, 8.0, 3".encode(),
    ],
)
def test_csv_saved_by_a_spreadsheet_is_read(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "log.csv").write_bytes(content)
    rollout_log = read_log(tmp_path / "log.csv", LoggedAcceptance())
    assert (rollout_log.keys.tolist(), histories(rollout_log)) == ([key_of("a")], [[3, 5]])


def test_equivalent_spellings_of_ids_and_counts_are_normalised(tmp_path: Path) -> None:
    rows = "7,0,8,1\n7.0,1.0E+01,8,2\nCaf\xe9 a,0,8,3\nCafe\u0301\xa0a,1,8,4\n"
    (tmp_path / "log.csv").write_text(HEADER + rows, encoding="utf-8")
    assert histories(read_log(tmp_path / "log.csv", LoggedAcceptance())) == [[1, 2], [3, 4]]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (f"{HEADER}a,0,8,3\n\na,1,8,9\n".encode(), "line 4: accepted: 9 is more than its 8 samples"),
        (b"prompt,pass_rate\na,0.5\n", "line 1: .* for allocation.knownRates.column"),
        (f"{HEADER}a,0,8,3\nb,0,8,1\nTotal,0,16,4\n".encode(), "line 4: 'Total' is the sum"),
        (f"{HEADER}a,0,8\n".encode(), "line 2: accepted: is missing"),
        (f"{HEADER}a,0,8,3\na,0,8,3\n".encode(), "line 3: repeats visit 0 of the prompt 'a'"),
        (
            b'{"input": "a", "output": "", "score": 1, "step": 1}\n{"input": "a", "out',
            "line 2, column 16 is not valid JSON",
        ),
        (b'{"input": "a", "output": "", "score": "good", "step": 1}', "line 1: score: 'good' is not a number"),
        (b'\n{"question": "a", "answer": 1}', "line 2: has the columns question, answer"),
        (b"\x89PNG\r\n\x00\x00", "line 1 is not UTF-8 text"),
        (gzip.compress(HEADER.encode() + b"a,0,8,3\n", mtime=0)[:-9], "is damaged"),
        (b"PAR1 and no more", "is damaged"),
        (HEADER.encode(), "has no results"),
        (b"", "has no results"),
    ],
)
def test_a_damaged_or_foreign_file_is_named_with_its_line(tmp_path: Path, content: bytes, message: str) -> None:
    (tmp_path / "log").write_bytes(content)
    with pytest.raises(ValueError, match=f"^{tmp_path / 'log'}: {message}"):
        read_log(tmp_path / "log", LoggedAcceptance())


def test_a_folder_with_two_kinds_is_refused(tmp_path: Path) -> None:
    folder = write_verl(tmp_path / "log", ACCEPTED)
    shutil.move(write_table(tmp_path / "table", ACCEPTED), folder / "12.csv")
    with pytest.raises(ValueError, match=r"12\.csv: line 2: is in the format of table"):
        read_log(folder, LoggedAcceptance())


@pytest.fixture
def little_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log, "_MERGE_ABOVE", 1000)
    monkeypatch.setattr(log, "_MAX_OPEN", 100)


def test_the_latest_visits_are_kept_of_every_prompt(tmp_path: Path, little_memory: None) -> None:
    accepted = drawn(np.full(300, 0.5), 10)
    rollout_log = read_log(write_table(tmp_path / "log", accepted), LoggedAcceptance(), latest=9)
    assert histories(rollout_log) == sorted(accepted[:, -2:].tolist())


def dump(folder: Path, change: Callable[[dict[str, Any], float], dict[str, Any]]) -> Path:
    """A step of verl with 120 prompts. `change` gets each row, and the score of a random other row."""
    generator = np.random.default_rng(0)
    scores = 1.0 * (generator.random(960) < np.resize(np.repeat([0, 0.5, 1], 8), 960))
    rows = [{"input": f"Q{at // 8}", "output": "", "gts": at // 8, "score": score} for at, score in enumerate(scores)]
    changed = [row | change(row, other) for row, other in zip(rows, generator.permutation(scores), strict=True)]
    (folder / "1.jsonl").write_text("\n".join(map(json.dumps, changed)))
    return folder


@pytest.mark.parametrize(
    ("change", "warning", "has_true_counts"),
    [
        (lambda row, _: {"input": f"Angle {row['gts'] // 3}"}, "one text has several answers", True),
        (lambda _, other: {"acc": other}, "score is used instead", True),
        (lambda row, _: {"score": 0.1 * row["score"]}, "0.1 counts as accepted", True),
        (lambda row, _: {"acc": 1 - row["score"]}, "acc disagrees with score", False),
    ],
)
def test_a_log_that_contradicts_itself_gets_a_warning(tmp_path, change, warning, has_true_counts) -> None:
    plain = read_log(dump(tmp_path, lambda *_: {}), LoggedAcceptance())
    changed = read_log(dump(tmp_path, change), LoggedAcceptance())

    assert plain.warnings == ()
    assert [warning in each for each in changed.warnings] == [True]
    assert (sorted(changed.results.tolist()) == sorted(plain.results.tolist())) == has_true_counts


def test_a_name_that_only_resembles_correctness_is_not_trusted(tmp_path) -> None:
    def read(name: str) -> RolloutLog:
        return read_log(
            write_trl(tmp_path / name, ACCEPTED, lambda a: {"answer_reward": a, name: a}), LoggedAcceptance()
        )

    for name in ("incorrect_language", "not_verified", "inexact"):
        with pytest.raises(ValueError, match="it is not clear which"):
            read(name)
    assert "if its correct_spelling is" in read("correct_spelling").notes[0], "the summary names the choice"
