"""The run directory: what is read back is what was written, and an iteration written again replaces itself."""

import json
import math
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from drawn_samples import rollout_of
from job_cases import MINIMAL

from gvm_api.iteration import IterationRecord
from gvm_api.spec import AllocationSpec
from gvm_api.wire import Snapshot
from gvm_tasks.datatypes.samples import Group, Outcome, PlanFigures, Prompt, Rollout, Stage, Variances
from gvm_trainer.checkpoints import LoopState
from gvm_trainer.records.run_writer import Records


def sample(prompt_id: str, stage: Stage, index: int, reward: float | None, outcome: Outcome) -> Rollout:
    return rollout_of(
        outcome,
        prompt_id,
        index,
        token_ids=(7, 8, 1),
        logprobs=(-0.5, -0.25, -0.125),
        stage=stage,
        text=f"{prompt_id}{index}",
        policy_version=3,
        reward=reward,
    )


GROUPS = [
    Group(
        prompt=Prompt(id="a", text="1+1=", token_ids=(3, 4), answer="2"),
        rollouts=(sample("a", "pilot", 0, 1.0, "accepted"), sample("a", "main", 0, 0.0, "rejected")),
        accept_rate=0.5,
        grad_norm=3.0,
        planned_size=6,
    ),
    Group(
        prompt=Prompt(id="b", text="2+3=", token_ids=(5, 4), answer="5"),
        rollouts=(sample("b", "main", 0, None, "timeout"), sample("b", "main", 1, None, "error")),
        accept_rate=0.25,
        grad_norm=1.0,
        planned_size=2,
    ),
    Group(
        prompt=Prompt(id="c", text="never sampled", token_ids=(6,), answer="0"),
        accept_rate=0.1,
        grad_norm=0.0,
        planned_size=1,
    ),
]
UNSAMPLED = [replace(group, rollouts=()) for group in GROUPS]


def plan(**changes: Any) -> PlanFigures:
    return replace(
        PlanFigures(policy="gvm_auto", predicted_variance=Variances(plan=0.5, uniform=0.75), num_at_floor=1), **changes
    )


def read_lines(run_dir: Path) -> list[dict[str, Any]]:
    return [json.loads(line, parse_constant=refuse) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]


def refuse(constant: str) -> float:
    raise AssertionError(f"{constant} is not JSON")


def test_each_iteration_is_one_line_in_order(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    lines = [{"iteration": i, "loss": 0.5 * i, "eval": {"held_out": {"accuracy": 0.25}}} for i in range(3)]
    for line in lines:
        records.write_metrics(IterationRecord(**line))
    assert read_lines(tmp_path) == lines


def test_numbers_that_json_does_not_have_become_null(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    records.write_metrics(
        IterationRecord(iteration=1, loss=math.nan, seconds={"pilot": math.inf, "main": 1.5}, eval=None)
    )
    assert read_lines(tmp_path) == [
        {"iteration": 1, "loss": None, "seconds": {"pilot": None, "main": 1.5}, "eval": None}
    ]
    norms = (1.0, -math.inf, 2.0)
    groups = [replace(group, grad_norm=norm) for group, norm in zip(GROUPS, norms, strict=True)]
    records.write_plan(1, plan(predicted_variance=Variances(plan=math.inf, uniform=0.75)), groups)
    written = json.loads((tmp_path / "plans" / "000001.json").read_text(), parse_constant=refuse)
    assert written["predicted_variance"] is None
    assert written["grad_norms"] == [1.0, None, 2.0]


def test_resumed_run_replaces_records_of_repeated_iterations(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    for iteration in range(5):
        records.write_metrics(IterationRecord(iteration=iteration, attempt=1))
    resumed = Records(tmp_path, saves_samples=True)
    resumed.resume(after_iteration=2)
    for iteration in (3, 4):
        resumed.write_metrics(IterationRecord(iteration=iteration, attempt=2))
    attempts = [(line["iteration"], line["attempt"]) for line in read_lines(tmp_path)]
    assert attempts == [(0, 1), (1, 1), (2, 1), (3, 2), (4, 2)]


def test_samples_of_iterations_that_will_be_repeated_are_removed(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    for iteration in (1, 2, 3):
        records.write_samples(iteration, [])
    users_file = tmp_path / "samples" / "notes.parquet"
    users_file.touch()
    records.remove_samples(after_iteration=2)
    assert json.loads(records.latest.read_text())["iteration"] == 2
    left = [tmp_path / "samples" / "000001.parquet", tmp_path / "samples" / "000002.parquet", users_file]
    assert sorted((tmp_path / "samples").iterdir()) == left
    assert sorted(path.name for path in (tmp_path / "previews").iterdir()) == ["000001.json", "000002.json"]


def metrics_file(run_dir: Path, text: str) -> Path:
    path = run_dir / "metrics.jsonl"
    path.write_text(text)
    return path


LINES = [json.dumps({"iteration": i, "loss": i / 10}) + "\n" for i in range(5)]


@pytest.mark.parametrize(("after", "kept"), [(-1, 0), (0, 1), (2, 3), (4, 5), (99, 5)])
def test_resume_truncates_metrics_after_the_checkpoint(tmp_path: Path, after: int, kept: int) -> None:
    path = metrics_file(tmp_path, "".join(LINES))
    Records(tmp_path, saves_samples=False).resume(after_iteration=after)
    assert path.read_text() == "".join(LINES[:kept])


@pytest.mark.parametrize("tail", ['{"iteration": 3, "lo', '{"iteration": 3}', "\x00\x00\x00", '{"iteration": 3, "l\n'])
def test_a_line_that_a_crash_cut_off_is_dropped(tmp_path: Path, tail: str) -> None:
    path = metrics_file(tmp_path, "".join(LINES[:3]) + tail)
    Records(tmp_path, saves_samples=False).resume(after_iteration=4)
    assert path.read_text() == "".join(LINES[:3])


def test_a_line_that_was_cut_off_within_a_character_is_dropped(tmp_path: Path) -> None:
    path = metrics_file(tmp_path, "".join(LINES[:3]))
    with path.open("ab") as file:
        file.write('{"iteration": 3, "unjudged_message": "π'.encode()[:-1])
    Records(tmp_path, saves_samples=False).resume(after_iteration=4)
    assert path.read_text() == "".join(LINES[:3])


@pytest.mark.parametrize(
    ("rest", "elapsed"),
    [
        ('{"iteration": 2, "loss": 0.2, "elapsed_seconds": 9}\n' + LINES[3], 9),  # written after the checkpoint
        ('{"iteration": 2, "loss": 0.7, "elapsed_seconds": 9}\n', 8),  # of another attempt
        ('{"iteration": 2, "loss": 0.2, "elapsed_seconds": 9}', 8),
        ("", 8),
    ],
)
def test_resuming_keeps_the_time_that_the_checkpoint_took(tmp_path: Path, rest: str, elapsed: int) -> None:
    path = metrics_file(tmp_path, "".join(LINES[:2]) + rest)
    Records(tmp_path, saves_samples=False).rewind_to(IterationRecord(iteration=2, loss=0.2, elapsed_seconds=8))
    *earlier, last = map(json.loads, path.read_text().splitlines())
    assert [line["iteration"] for line in earlier] == [0, 1]
    assert (last["iteration"], last["loss"], last["elapsed_seconds"]) == (2, 0.2, elapsed)


def test_no_metrics_yet_is_no_error(tmp_path: Path) -> None:
    Records(tmp_path, saves_samples=False).resume(after_iteration=0)
    assert not (tmp_path / "metrics.jsonl").exists()


def test_the_newest_lines_are_those_of_the_last_iterations(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=False)
    for iteration in range(5):
        records.write_metrics(IterationRecord(iteration=iteration, loss=math.nan))
    assert records.newest(2) == [IterationRecord(iteration=iteration, loss=None) for iteration in (3, 4)]
    assert len(records.newest(10)) == 5


def test_plan_file_records_sample_sizes_and_their_inputs(tmp_path: Path) -> None:
    Records(tmp_path, saves_samples=True).write_plan(12, plan(), GROUPS)
    assert json.loads((tmp_path / "plans" / "000012.json").read_text()) == {
        "iteration": 12,
        "policy": "gvm_auto",
        "prompt_ids": ["a", "b", "c"],
        "pilot_sizes": [1, 0, 0],
        "sample_sizes": [6, 2, 1],
        "accept_rates": [0.5, 0.25, 0.1],
        "grad_norms": [3.0, 1.0, 0.0],
        "predicted_variance": 0.5,
        "predicted_variance_uniform": 0.75,
        "first_judged": None,
        "first_accepted": None,
    }


def test_samples_are_read_back_with_their_types(tmp_path: Path) -> None:
    Records(tmp_path, saves_samples=True).write_samples(7, GROUPS)
    table = pq.read_table(tmp_path / "samples" / "000007.parquet")
    assert {field.name: field.type for field in table.schema} == {
        "iteration": pa.int32(),
        "prompt_id": pa.string(),
        "prompt": pa.string(),
        "answer": pa.string(),
        "stage": pa.string(),
        "index": pa.int32(),
        "completion": pa.string(),
        "token_ids": pa.list_(pa.int32()),
        "num_tokens": pa.int32(),
        "reward": pa.float32(),
        "outcome": pa.string(),
        "finish_reason": pa.string(),
        "policy_version": pa.int32(),
        "accept_rate": pa.float32(),
        "grad_norm": pa.float32(),
        "sample_size": pa.int32(),
        "error": pa.string(),
        "source": pa.string(),
        "reward_parts": pa.map_(pa.string(), pa.float64()),
        "reward_metrics": pa.map_(pa.string(), pa.float64()),
        "messages": pa.string(),
        "conversations": pa.list_(
            pa.struct({"tools": pa.string(), "is_trained": pa.bool_(), "messages": pa.list_(pa.string())})
        ),
        "traceback": pa.string(),
        "images": pa.list_(pa.struct({"name": pa.string(), "thumbnail": pa.string()})),
    }
    rows = table.to_pylist()
    assert rows[0] == {
        "iteration": 7,
        "prompt_id": "a",
        "prompt": "1+1=",
        "answer": "2",
        "stage": "pilot",
        "index": 0,
        "completion": "a0",
        "token_ids": [7, 8, 1],
        "num_tokens": 3,
        "reward": 1.0,
        "outcome": "accepted",
        "finish_reason": "stop",
        "policy_version": 3,
        "accept_rate": 0.5,
        "grad_norm": 3.0,
        "sample_size": 2,
        **dict.fromkeys(("error", "source", "reward_parts", "reward_metrics", "images")),
        **dict.fromkeys(("messages", "conversations", "traceback")),
    }
    assert [(r["prompt_id"], r["stage"], r["index"], r["reward"], r["outcome"]) for r in rows] == [
        ("a", "pilot", 0, 1.0, "accepted"),
        ("a", "main", 0, 0.0, "rejected"),
        ("b", "main", 0, None, "timeout"),
        ("b", "main", 1, None, "error"),
    ]


def test_an_iteration_without_samples_has_an_empty_table_of_the_same_columns(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    records.write_samples(1, GROUPS)
    records.write_samples(2, UNSAMPLED)
    first, second = (pq.read_table(tmp_path / "samples" / f"00000{i}.parquet") for i in (1, 2))
    assert second.num_rows == 0
    assert second.schema == first.schema


def test_an_iteration_written_again_replaces_its_plan_and_samples(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    records.write_plan(3, plan(), GROUPS)
    records.write_samples(3, GROUPS)
    records.write_plan(3, plan(), [replace(group, planned_size=1) for group in GROUPS])
    records.write_samples(3, [replace(GROUPS[0], rollouts=GROUPS[0].rollouts[:1]), *UNSAMPLED[1:]])
    assert json.loads((tmp_path / "plans" / "000003.json").read_text())["sample_sizes"] == [1, 1, 1]
    assert pq.read_table(tmp_path / "samples" / "000003.parquet").num_rows == 1
    names = sorted(str(p.relative_to(tmp_path)) for p in tmp_path.rglob("*.*"))
    assert names == ["latest_samples.json", "plans/000003.json", "previews/000003.json", "samples/000003.parquet"]


@pytest.mark.parametrize(("saves_samples", "files"), [(True, ["000001.parquet"]), (False, [])])
def test_samples_are_saved_only_where_that_is_asked_for(tmp_path: Path, saves_samples: bool, files: list[str]) -> None:
    Records(tmp_path, saves_samples=saves_samples).write_samples(1, GROUPS)
    assert [p.name for p in (tmp_path / "samples").iterdir()] == files


def test_non_ascii_text_round_trips(tmp_path: Path) -> None:
    prompt = Prompt(id="π", text="∇ log π ≤ 漢字", token_ids=(1,), answer="½")
    odd = sample("π", "main", 0, 1.0, "accepted")
    Records(tmp_path, saves_samples=True).write_samples(1, [Group(prompt=prompt, rollouts=(odd,))])
    (row,) = pq.read_table(tmp_path / "samples" / "000001.parquet").to_pylist()
    assert (row["prompt_id"], row["prompt"], row["answer"]) == ("π", "∇ log π ≤ 漢字", "½")


def test_the_job_file_is_kept_beside_the_records_and_left_alone_where_it_lies_there(tmp_path: Path) -> None:
    given, run_dir = tmp_path / "given.yaml", tmp_path / "run"
    given.write_text(f"{json.dumps(MINIMAL)} # π\n")
    records = Records(run_dir, saves_samples=True)
    records.keep_job(given)
    assert (run_dir / "job.yaml").read_text() == given.read_text()
    given.write_text(f"{json.dumps(MINIMAL)} # of the next attempt\n")
    records.keep_job(given)
    assert (run_dir / "job.yaml").read_text() == given.read_text()
    before = (run_dir / "job.yaml").stat()
    records.keep_job(run_dir / "job.yaml")
    assert (run_dir / "job.yaml").stat().st_ino == before.st_ino


def test_the_time_that_a_run_has_taken_survives_a_line_that_a_crash_cut_off(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=True)
    assert records.elapsed_seconds() == 0.0
    for iteration in (1, 2):
        records.write_metrics(IterationRecord(iteration=iteration, elapsed_seconds=10.0 * iteration))
    with (tmp_path / "metrics.jsonl").open("a") as file:
        file.write('{"iteration": 3, "elapsed_sec')
    assert records.elapsed_seconds() == 20.0


def test_non_finite_metrics_in_a_checkpoint_are_restored_as_null() -> None:
    line = IterationRecord(iteration=3, loss=math.nan, eval={"a": {"accuracy": math.inf}}, kl=0.5)
    state = LoopState(
        iteration=3,
        step=12,
        samples_total=1,
        tokens_total=1,
        elapsed_seconds=1.0,
        best_iteration=None,
        prompt_order={},
        metrics_line=line,
        allocator=Snapshot(allocation=AllocationSpec(), state={}),
    )
    back = LoopState.model_validate_json(state.model_dump_json()).metrics_line
    assert back == IterationRecord(iteration=3, loss=None, eval={"a": {"accuracy": None}}, kl=0.5)
