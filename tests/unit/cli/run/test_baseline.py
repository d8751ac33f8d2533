"""The comparison of a finished run with the recorded results of another allocation policy."""

import contextlib
import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from cluster_in_memory import new_job
from tools.baseline import baseline as record_baseline

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.load import parse_job
from gvm_api.spec import GVMTrainingJob
from gvm_cli.records.run import Run
from gvm_cli.run.baseline import ANNOTATION, Baseline, Point, baseline_facts, by_content, differences

ROOT = Path(__file__).parents[4]
CURVE = [(0, 0.5), (100_000, 0.8), (200_000, 0.9)]
BASELINE = {
    "name": "uniform",
    "job": new_job()["spec"],
    "dataset": "heldout",
    "curve": [{"tokens": tokens, "accuracy": mean, "seeds": [mean + 0.01, mean - 0.01]} for tokens, mean in CURVE],
}


def job(annotations: dict[str, str] | None) -> GVMTrainingJob:
    manifest = new_job()
    if annotations is not None:
        manifest["metadata"]["annotations"] = annotations
    return GVMTrainingJob.model_validate(manifest)


def line(iteration: int, tokens: int, accuracy: float | None) -> IterationRecord:
    scores = None if accuracy is None else {"heldout": EvaluationScore(accuracy=accuracy)}
    return IterationRecord(iteration=iteration, tokens_total=tokens, eval=scores)


LINES = [line(0, 0, 0.5), line(1, 40_000, None), line(2, 80_000, 0.87), line(3, 120_000, 0.85)]


@pytest.fixture
def facts(tmp_path: Path) -> Any:
    def made(lines: list[IterationRecord], content: str = json.dumps(BASELINE)) -> dict[str, str]:
        file = tmp_path / "baseline.json"
        file.write_text(content)
        return baseline_facts(job({ANNOTATION: str(file)}), lines)

    return made


def test_last_evaluation_is_compared_with_a_baseline_point_of_at_least_as_many_tokens(facts: Any) -> None:
    assert facts(LINES) == {
        "for comparison": "this run: 0.850 after 120,000 tokens\n"
        "uniform: 0.900 after 200,000 tokens (recorded earlier; 2 seeds, 0.890 to 0.910)"
    }


def test_a_run_that_went_further_than_the_baseline_is_not_compared_with_it(facts: Any) -> None:
    assert facts([*LINES, line(4, 200_001, 0.95)]) == {}


def test_a_baseline_that_does_not_name_its_job_is_not_compared(facts: Any) -> None:
    (told,) = facts(LINES, json.dumps(BASELINE | {"job": None})).items()
    assert told[0] == "baseline"
    assert "does not say for which job it was recorded" in told[1]


def test_no_comparison_without_a_baseline_or_an_evaluation(facts: Any) -> None:
    assert baseline_facts(job(None), LINES) == {}
    assert baseline_facts(job({"other": "x"}), LINES) == {}
    assert facts([line(1, 40_000, None)]) == facts(LINES[:2]) == {}


@pytest.mark.parametrize("content", ["{}", "no json", json.dumps(BASELINE | {"curve": []})])
def test_unusable_baseline_file_is_reported_without_raising(facts: Any, content: str) -> None:
    assert "cannot be read" in facts(LINES, content)["baseline"]


def test_binary_baseline_file_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "baseline.json"
    file.write_bytes(b"\xff\xfe{")
    assert "cannot be read (Invalid JSON" in baseline_facts(job({ANNOTATION: str(file)}), LINES)["baseline"]


@pytest.mark.parametrize("annotations", [{ANNOTATION: 3}, {ANNOTATION: ["a.json"]}, [ANNOTATION]])
def test_malformed_annotation_does_not_fail_a_finished_run(annotations: Any) -> None:
    facts = baseline_facts(job(annotations), LINES)
    assert "cannot be read" in facts.get("baseline", "cannot be read")


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    missing = tmp_path / "none.json"
    told = baseline_facts(job({ANNOTATION: str(missing)}), LINES)["baseline"]
    assert told.startswith(f"{missing} cannot be read (No such file or directory); correct the annotation")


def example(folder: str = "examples/arithmetic", *changes: tuple[str, str]) -> GVMTrainingJob:
    text = (ROOT / "examples/arithmetic.yaml").read_text().replace("examples/arithmetic/", f"{folder}/")
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    return parse_job(text, source="arithmetic.yaml")


def test_the_arithmetic_example_names_a_baseline_that_can_be_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """If not, record it again, see tools/baseline.py."""
    monkeypatch.chdir(ROOT)
    baseline = Baseline.model_validate_json(Path("examples/arithmetic/uniform.json").read_text())
    assert differences(baseline.job, by_content(example().spec)) == []
    assert baseline.curve[0].accuracy < 0.6 < baseline.curve[-1].accuracy
    assert "plain groups with the same batch" in baseline_facts(example(), LINES)["for comparison"]


@pytest.mark.parametrize(
    ("old", "new", "is_compared"),
    [
        ("maxIterations: 20", "maxIterations: 3\n    seed: 7", True),
        ("  name: arithmetic", "  name: mine", True),
        ("policy: gvm_auto", "policy: gvm_select", False),
        ("policy: gvm_auto", "policy: gvm_auto\n    samplesPerPrompt: 0.25", False),
        ("maxIterations: 20", "maxIterations: 20\n    promptsPerIteration: 512", False),
        ("maxIterations: 20", "maxIterations: 20\n    replay: {responsesPerIteration: 64}", False),
        ("learningRate: 1.0e-4", "learningRate: 4.0e-4", False),
        ("arithmetic/policy", "arithmetic/stronger_policy", False),
        ("eval.jsonl", "tune.jsonl", False),
        ("temperature: 1.0", "temperature: 0.5", False),
    ],
)
def test_a_changed_example_is_compared_only_if_it_is_still_that_job(
    monkeypatch: pytest.MonkeyPatch, old: str, new: str, is_compared: bool
) -> None:
    monkeypatch.chdir(ROOT)
    assert list(baseline_facts(example("examples/arithmetic", (old, new)), LINES)) == ["for comparison"] * is_compared


def test_the_example_is_known_by_its_content_in_another_folder(tmp_path: Path) -> None:
    folder = shutil.copytree(ROOT / "examples/arithmetic", tmp_path / "own", ignore=shutil.ignore_patterns("strong*"))
    assert list(baseline_facts(example(str(folder)), LINES)) == ["for comparison"]
    with (folder / "train.jsonl").open("a") as file:
        file.write('{"id": "mine", "prompt": "1+1=", "answer": "2"}\n')
    assert baseline_facts(example(str(folder)), LINES) == {}


@pytest.mark.parametrize(
    ("prompts", "replayed", "fault"), [(16, 0, None), (64, 0, r"\(512, 0\)"), (16, 256, r"\(128, 256\)")]
)
def test_only_runs_with_the_same_batch_and_replay_become_a_baseline(prompts: int, replayed: int, fault: str) -> None:
    uniform = example(
        "examples/arithmetic",
        ("policy: gvm_auto", "policy: uniform\n    samplesPerPrompt: 8"),
        (
            "baseline: weighted",
            f"promptsPerIteration: {prompts}\n    replay: {{responsesPerIteration: {replayed}}}",
        ),
    )
    runs = [
        Run(directory=Path("run"), job=uniform, status=None, lines=lines, plans=(), num_unreadable=0)
        for lines in (tuple(LINES), (LINES[0], line(3, 100_000, 0.75)))
    ]
    with pytest.raises(ValueError, match=fault) if fault else contextlib.nullcontext():
        assert record_baseline(example().spec, runs).curve[1:] == (
            Point(tokens=110_000, accuracy=0.8, seeds=(0.85, 0.75)),
        )
