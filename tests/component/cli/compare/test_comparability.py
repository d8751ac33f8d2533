"""Which runs are comparable. Each difference gets one line with both runs, both values and the fix."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from cluster_in_memory import new_job
from job_cases import ROOT

from gvm_api.load import load_with_warnings
from gvm_api.status import JobStatus
from gvm_cli.compare import settings
from gvm_cli.compare.comparability import caveats, check_comparable, sweep_remarks
from gvm_cli.compare.differences import token_excess, token_means
from gvm_cli.compare.groups import Group, read_groups
from gvm_cli.compare.tables import remarks
from gvm_cli.records.run import Run
from gvm_runs.inputs import ModelInput, RunInputs


def write_run(
    run_dir: Path,
    *,
    policy: str = "gvm",
    seed: int = 0,
    tokens: int = 1000,
    num_iterations: int = 4,
    line: dict[str, Any] | None = None,
    **changes: dict[str, Any],
) -> Path:
    """A run that spent so many tokens an iteration; `line` changes its every line, `changes` its spec."""
    spec: dict[str, Any] = {
        "model": {"path": "base"},
        "dataset": {"path": "train.jsonl"},
        "algorithm": {"name": "raftpp", "seed": seed, "maxIterations": num_iterations, "updatesPerIteration": 4},
        "learner": {"learningRate": 1e-6},
        "allocation": {"policy": policy, "samplesPerPrompt": 8},
    }
    for part, values in changes.items():
        spec[part] = {**spec.get(part, {}), **values}
    lines: list[dict[str, Any]] = [{"iteration": 0, "step": 0, "eval": {"held-out": {"accuracy": 0.1}}}]
    lines += [
        {
            "iteration": i,
            "step": 4 * i,
            "learning_rate": 1e-6,
            "tokens_total": tokens * i,
            "eval": {"held-out": {"accuracy": 0.1 * i}},
            **(line or {}),
        }
        for i in range(1, num_iterations + 1)
    ]
    run_dir.mkdir(parents=True)
    (run_dir / "job.yaml").write_text(yaml.safe_dump(new_job("sums", **spec)))
    (run_dir / "status.json").write_text(JobStatus(phase="Succeeded").model_dump_json())
    (run_dir / "metrics.jsonl").write_text("".join(json.dumps(each) + "\n" for each in lines))
    return run_dir


def problems(*given: Path | str, **options: float) -> list[str]:
    try:
        check_comparable(read_groups(list(map(str, given))), **options)
    except ValueError as error:
        return [line for line in str(error).splitlines() if not line.endswith("add --allow-differences")]
    return []


def test_runs_whose_evaluation_file_was_edited_in_between_are_not_compared(tmp_path: Path) -> None:
    a, b, c = (
        write_run(tmp_path / name, policy=policy, line={"eval": {"held-out": {"accuracy": 0.5, "fingerprint": rows}}})
        for name, policy, rows in [("a", "uniform", "old-s"), ("b", "gvm", "old-s"), ("c", "gvm", "new-s")]
    )
    assert problems(a, b) == []
    (problem,) = problems(a, c)
    assert f"held-out has other rows in {c} than in {a}" in problem


@pytest.mark.parametrize(
    ("weights", "prompts", "changes", "difference"),
    [
        ("old", "old", {}, None),
        ("new", "old", {}, "spec.model.path: 'base' had other weights"),
        ("old", "new", {}, "spec.dataset.path: 'train.jsonl' had other prompts"),
        ("new", "new", {"model": {"path": "larger"}}, None),
        ("old", "new", {"dataset": {"limit": 9000}}, None),
    ],
)
def test_only_a_sweep_may_have_other_models_and_prompts(tmp_path: Path, weights, prompts, changes, difference) -> None:
    a, b = write_run(tmp_path / "a"), write_run(tmp_path / "b", seed=1, **changes)
    for run, fingerprint, training in ((a, "old", "old"), (b, weights, prompts)):
        model = ModelInput(path="base", base="base", is_on_hub=False, is_pinned=False, weights=fingerprint)
        RunInputs(working_directory="/", run_directory="run", model=model, training=training).write(run)
    expected = [f"{difference} in {b} than in {a}"] if difference else []
    assert [problem.partition(";")[0] for problem in problems(a, b)] == expected


def test_runs_that_differ_in_allocation_seed_length_and_machines_compare(tmp_path: Path) -> None:
    assert not problems(
        write_run(tmp_path / "u", policy="uniform", rollout={"replicas": 4}, reward={"workers": 1}),
        write_run(tmp_path / "g", seed=7, num_iterations=6, learner={"microBatchTokens": 8192}, reward={"workers": 16}),
        write_run(tmp_path / "g2", seed=8, learner={"microBatchTokens": 8192}),
    )


def test_difference_shared_by_several_runs_is_reported_once(tmp_path: Path) -> None:
    first = write_run(tmp_path / "u", policy="uniform")
    other, another = (write_run(tmp_path / f"g{i}", seed=i, learner={"learningRate": 1e-4}) for i in range(2))
    [line] = problems(first, other, another)
    assert f"1e-06 in {first} but 0.0001 in {other}, {another}; " in line


@pytest.mark.parametrize(
    ("changes", "line"),
    [
        ({"algorithm": {"updatesPerIteration": 1}}, "spec.algorithm.updatesPerIteration: 4 in {a} but 1 in {b}; "),
        ({"algorithm": {"klCoefficient": 0.1}}, "spec.algorithm.klCoefficient: 0.0 in {a} but 0.1 in {b}; the KL "),
        ({"algorithm": {"name": "grpo"}}, "spec.algorithm.name: 'raftpp' in {a} but 'grpo' in {b}; "),
        ({"learner": {"learningRate": 1e-4}}, "spec.learner.learningRate: 1e-06 in {a} but 0.0001 in {b}; a higher "),
        ({"learner": {"warmupSteps": 9}}, "spec.learner.warmupSteps: 0 in {a} but 9 in {b}; "),
        ({"model": {"path": "other"}}, "spec.model.path: 'base' in {a} but 'other' in {b}; the initial models "),
        ({"model": {"revision": "v2"}}, "spec.model.revision: None in {a} but 'v2' in {b}; "),
        ({"dataset": {"path": "b.jsonl"}}, "spec.dataset.path: 'train.jsonl' in {a} but 'b.jsonl' in {b}; "),
        ({"reward": {"acceptThreshold": 0.5}}, "spec.reward.acceptThreshold: 1.0 in {a} but 0.5 in {b}; "),
        (
            {"learner": {"deepspeed": {"zero_optimization": {"stage": 2}}}},
            "spec.learner.deepspeed.zero_optimization.stage: None in {a} but 2 in {b}; ",
        ),
        (
            {"rollout": {"engineArgs": {"quantization": "fp8"}}},
            "spec.rollout.engineArgs.quantization: None in {a} but 'fp8' in {b}; ",
        ),
        ({"rollout": {"maxResponseTokens": 9}}, "spec.rollout.maxResponseTokens: 3072 in {a} but 9 in {b}; "),
    ],
)
def test_jobs_that_differ_in_more_are_refused(tmp_path: Path, changes: dict[str, dict[str, Any]], line: str) -> None:
    a, b = write_run(tmp_path / "a", policy="uniform"), write_run(tmp_path / "b", **changes)
    (problem,) = problems(a, b)
    assert problem.startswith(line.format(a=a, b=b))
    assert "repeat one run with the other's" in problem


WIDE = {"algorithm": {"promptsPerIteration": 1024}, "allocation": {"samplesPerPrompt": 0.5}}


def test_a_budget_may_be_spread_over_other_numbers_of_prompts(tmp_path: Path) -> None:
    narrow = {"algorithm": {"promptsPerIteration": 512}, "allocation": {"samplesPerPrompt": 1}}
    uniform = write_run(tmp_path / "u", policy="uniform", **narrow)
    assert not problems(uniform, write_run(tmp_path / "g", **WIDE))
    thirds = {"algorithm": {"promptsPerIteration": 171}, "allocation": {"samplesPerPrompt": 3}}
    assert not problems(uniform, write_run(tmp_path / "t", **thirds)), "513 samples are as near as whole prompts come"
    replay = {**WIDE, "algorithm": {"promptsPerIteration": 1024, "replay": {"responsesPerIteration": 0}}}
    assert not problems(uniform, write_run(tmp_path / "r", **replay))


def test_unequal_budgets_of_an_iteration_are_refused(tmp_path: Path) -> None:
    u = write_run(
        tmp_path / "u",
        policy="uniform",
        algorithm={"promptsPerIteration": 512},
        allocation={"samplesPerPrompt": 2},
    )
    assert not problems(u, write_run(tmp_path / "equal", **WIDE)), "the generated tokens are equal, and count"
    g = write_run(tmp_path / "g", tokens=2000, **WIDE)
    assert problems(u, g) == [
        f"spec.allocation: 1,024 samples per iteration in {u} (promptsPerIteration 512 × samplesPerPrompt 2) but 512 "
        f"in {g} (promptsPerIteration 1024 × samplesPerPrompt 0.5); more samples are not a better allocation; repeat "
        "one run with a promptsPerIteration that makes them equal"
    ]


def test_runs_that_are_averaged_consider_as_many_prompts(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", algorithm={"promptsPerIteration": 512}, allocation={"samplesPerPrompt": 1})
    b = write_run(tmp_path / "b", seed=1, **WIDE)
    mismatches = problems(f"one={a}", f"one={b}")
    assert [text.split(":")[0] for text in mismatches] == [
        "spec.algorithm.promptsPerIteration",
        "spec.allocation.samplesPerPrompt",
    ]
    assert not problems(a, b)


def test_every_difference_has_a_line(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform")
    b = write_run(tmp_path / "b", learner={"learningRate": 1e-4}, algorithm={"klCoefficient": 0.1}, tokens=9000)
    assert [text.split(":")[0] for text in problems(a, b)] == [
        "spec.algorithm.klCoefficient",
        "spec.learner.learningRate",
    ]


def test_runs_with_different_recorded_learning_rates_are_refused(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform")
    b = write_run(tmp_path / "b", line={"learning_rate": 2e-6})
    (problem,) = problems(a, b)
    assert problem.startswith(f"learning rate at step 4: 1e-06 in {a} but 2e-06 in {b}; see learner.deepspeed")
    for nothing in (0.0, None):  # no prompt gave a gradient; not recorded
        assert not problems(a, write_run(tmp_path / f"c-{nothing}", line={"learning_rate": nothing}))


def test_runs_with_more_optimiser_steps_are_refused(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform", num_iterations=5)
    b = write_run(tmp_path / "b", line={"step": 32})
    (problem,) = problems(a, b)
    assert problem.startswith(
        f"optimiser steps at iteration 4: 32 in {b}, whose job asks for 16; more updates are not a"
    )


def rewrite(run_dir: Path, key: str, values: dict[int, Any]) -> Path:
    """Give some iterations' lines another value."""
    file = run_dir / "metrics.jsonl"
    lines = [json.loads(text) for text in file.read_text().splitlines()]
    for line in lines:
        line[key] = values.get(line["iteration"], line.get(key))
    file.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return run_dir


def test_updates_without_a_gradient_may_be_skipped(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform", num_iterations=10)
    b = rewrite(write_run(tmp_path / "b", num_iterations=10), "step", {9: 35, 10: 38})
    assert not problems(a, b)
    (problem,) = problems(a, rewrite(b, "step", {10: 37}))
    assert problem.startswith(f"optimiser steps at iteration 10: 37 in {b} but 40 in {a}, more than 5% apart; ")


def test_learning_rates_are_compared_at_equal_steps(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform", num_iterations=30)
    b = write_run(tmp_path / "b", num_iterations=30)
    rewrite(a, "learning_rate", {i: 1e-7 * 4 * i for i in range(1, 31)})
    # Its first update was skipped: a step less at every iteration, on the same schedule of 1e-7 a step.
    rewrite(b, "step", {i: 4 * i - 1 for i in range(1, 31)})
    rewrite(b, "learning_rate", {i: 1e-7 * (4 * i - 1) for i in range(1, 31)})
    assert not problems(a, b)
    rewrite(b, "learning_rate", {i: 2e-7 * (4 * i - 1) for i in range(1, 31)})
    (problem,) = problems(a, b)
    assert problem.startswith(f"learning rate at step 4: 4e-07 in {a} but 6e-07 to 1.4e-06 in {b}; see")


def test_runs_that_were_evaluated_at_other_iterations_are_refused(tmp_path: Path) -> None:
    a = rewrite(write_run(tmp_path / "a", policy="uniform"), "eval", {2: None})
    b = write_run(tmp_path / "b", num_iterations=6)
    (problem,) = problems(a, b)
    assert problem.startswith(
        f"evaluation at iteration 2: in {b} but not in {a}; more evaluations find a higher maximum"
    )
    rewrite(b, "eval", {2: None, 4: None})
    assert not problems(a, b), "the end of the shorter run is evaluated whether it is due or not"


def test_groups_that_spent_more_tokens_are_refused_unless_that_is_tolerated(tmp_path: Path) -> None:
    a = [write_run(tmp_path / f"u-{seed}", policy="uniform", seed=seed, tokens=900 + 200 * seed) for seed in (0, 1)]
    b = [write_run(tmp_path / f"g-{seed}", seed=seed, tokens=1180 + 20 * seed) for seed in (0, 1)]
    (problem,) = problems(*a, *b)
    assert problem.startswith(
        f"generated tokens at iteration 4: 4,000 for uniform ({a[0]}, {a[1]}) but 4,760 for gvm "
        f"({b[0]}, {b[1]}), 19% more while --token-tolerance allows 10%"
    )
    assert problem.endswith("--token-tolerance 0.19")
    assert not problems(*a, *b, token_tolerance=0.19)
    assert problems(*b, *a) == [problem], "in whatever order"
    groups = read_groups(list(map(str, (*a, *b))))
    assert token_means(groups) == [4000, 4760]
    assert token_excess(groups) == pytest.approx(0.19)


def test_token_check_compares_the_largest_and_smallest_group_in_any_order(tmp_path: Path) -> None:
    few, middle, many = (
        f"{label}={write_run(tmp_path / label, tokens=tokens)}"
        for label, tokens in (("few", 1000), ("middle", 1080), ("many", 1160))
    )
    (problem,) = problems(middle, many, few)
    assert "4,000 for few" in problem
    assert "4,640 for many" in problem
    assert problems(few, middle, many) == [problem]


def test_tokens_are_compared_where_the_shortest_run_ends(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a", policy="uniform", num_iterations=9)
    assert not problems(a, write_run(tmp_path / "b", num_iterations=3, tokens=1050))


def test_runs_in_a_group_need_the_same_allocation_and_distinct_seeds(tmp_path: Path) -> None:
    a = write_run(tmp_path / "a")
    b = write_run(tmp_path / "b", seed=1, allocation={"exploration": 0.2})
    (problem,) = problems(f"gvm={a}", f"gvm={b}")
    assert problem == (
        f"spec.allocation.exploration: 0.1 in {a} but 0.2 in {b}; runs of gvm are averaged, so leave out the "
        f"label, or give one its own: LABEL={b}"
    )
    assert not problems(a, f"two={b}")
    (problem,) = problems(a, write_run(tmp_path / "c"))
    assert "are both in group gvm and have seed 0; use a different seed for each run" in problem
    assert "give at least two" in problems(a)[0]


def labels(groups: tuple[Group, ...]) -> dict[str, list[str]]:
    return {group.label: [run.directory.name for run in group.runs] for group in groups}


def test_runs_belong_to_their_policy_or_to_the_label_before_them(tmp_path: Path) -> None:
    for name, policy in (("a-0", "gvm"), ("a-1", "gvm"), ("b-0", "uniform"), ("c=1", "uniform")):
        write_run(tmp_path / name, policy=policy)
    (tmp_path / "a-0.yaml").write_text("the job file beside a run")
    given = [str(tmp_path / name) for name in ("a-0", "a-0.yaml", "b-0", "c=1")]
    assert labels(read_groups(given)) == {"gvm": ["a-0"], "uniform": ["b-0", "c=1"]}
    assert labels(read_groups([f"new={tmp_path}/a-*", f"old={tmp_path}/b-0"])) == {
        "new": ["a-0", "a-1"],
        "old": ["b-0"],
    }


def test_invalid_run_directory_or_label_is_refused(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "a")
    for given, problem in (
        ("nowhere", r"nowhere: is not a run directory"),
        (f"new={tmp_path}/x-*", r"directory .*x-\* does not exist; give a run directory"),
        (f"_a={run_dir}", r"'_a' is not a label; write letters, digits"),
        (f"<b>={run_dir}", r"'<b>' is not a label"),
    ):
        with pytest.raises(ValueError, match=problem):
            read_groups([given])


def test_groups_that_are_compared_anyway_get_one_caveat_with_each_difference_once(tmp_path: Path) -> None:
    other = {"learner": {"learningRate": 0.5}, "allocation": {"samplesPerPrompt": 16}}
    for seed in range(2):
        write_run(tmp_path / f"g{seed}", seed=seed)
        write_run(tmp_path / f"u{seed}", policy="uniform", seed=seed, tokens=2000, line=None, **other)
    (caveat,) = caveats(read_groups(sorted(map(str, tmp_path.iterdir()))))
    rate, budget = caveat.split("; ")
    assert rate.startswith("Not like for like: spec.learner.learningRate: ")
    assert rate.endswith(f" but 0.5 in {tmp_path / 'u0'}")
    assert budget.startswith("spec.allocation: ")


def test_runs_with_different_jobs_are_never_averaged(tmp_path: Path) -> None:
    write_run(tmp_path / "g0")
    write_run(tmp_path / "g1", seed=1, learner={"learningRate": 0.5})
    write_run(tmp_path / "u0", policy="uniform")
    with pytest.raises(ValueError, match=r"spec\.learner\.learningRate"):
        caveats(read_groups([f"g={tmp_path}/g*", str(tmp_path / "u0")]))


def test_baseline_may_differ_between_groups_with_a_remark_but_not_within_a_group(tmp_path: Path) -> None:
    groups = write_run(tmp_path / "u", policy="uniform", algorithm={"name": "grpo"})
    fitted = write_run(tmp_path / "g", algorithm={"name": "grpo", "baseline": "weighted"})
    assert problems(groups, fitted) == []
    assert "baseline: uniform group, gvm weighted" in " ".join(remarks(read_groups([str(groups), str(fitted)]), 0.1))
    (problem,) = problems(f"g={fitted}", f"g={write_run(tmp_path / 'g1', seed=1, algorithm={'name': 'grpo'})}")
    assert problem.startswith("spec.algorithm.baseline: 'weighted' in ")


def rate(folder: Path, value: float, seed: int = 0, policy: str = "gvm", tokens: int = 1000) -> str:
    changes: dict[str, Any] = {"learner": {"learningRate": value}, "line": {"learning_rate": value}}
    return str(write_run(folder / f"{policy}-{value}-{seed}", policy=policy, seed=seed, tokens=tokens, **changes))


def test_a_sweep_needs_neither_labels_nor_flags(tmp_path: Path) -> None:
    runs = [rate(tmp_path, 1e-5), rate(tmp_path, 1e-4, tokens=2000), rate(tmp_path, 1e-5, seed=1)]
    assert labels(read_groups(runs)) == {
        "learningRate=1e-05": ["gvm-1e-05-0", "gvm-1e-05-1"],
        "learningRate=0.0001": ["gvm-0.0001-0"],
    }
    assert problems(*runs) == sweep_remarks(read_groups(runs)) == []
    assert sweep_remarks(read_groups([f"lo={runs[0]}", f"hi={runs[1]}"])) == [
        "The groups differ in spec.learner.learningRate: 1e-05 in lo, 0.0001 in hi."
    ]


def test_policies_in_a_sweep_are_compared_only_at_equal_settings_and_tokens(tmp_path: Path) -> None:
    gvm = [rate(tmp_path, 1e-5), rate(tmp_path, 1e-4)]
    uniform = rate(tmp_path, 1e-5, policy="uniform")
    assert list(labels(read_groups([*gvm, uniform]))) == [
        "gvm learningRate=1e-05",
        "gvm learningRate=0.0001",
        "uniform",
    ]
    assert not problems(*gvm, uniform)
    (problem,) = problems(*gvm, uniform, rate(tmp_path, 1e-4, policy="uniform", tokens=500))
    assert problem.startswith("generated tokens at iteration 4: 2,000 for uniform learningRate=0.0001")
    with pytest.raises(ValueError, match=r"(?s)not a better allocation.*add --allow-differences$"):
        check_comparable(read_groups([*gvm, rate(tmp_path, 1e-6, policy="uniform")]))


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"allocation": {"samplesPerPrompt": 4}}, "samplesPerPrompt=4"),
        ({"algorithm": {"name": "grpo"}}, "algorithm.name=grpo"),
        ({"rollout": {"replicas": 2}}, "replicas=2"),
        ({"model": {"path": "/a" * 40 + "/last"}}, "model.path=last"),
    ],
)
def test_differing_setting_appears_in_the_group_label(tmp_path: Path, changes: dict[str, Any], name: str) -> None:
    runs = [str(write_run(tmp_path / "a")), str(write_run(tmp_path / "b", tokens=500, **changes))]
    assert name in read_groups(runs)[1].label
    assert not problems(*runs)


def test_groups_that_differ_in_several_paths_have_short_names(tmp_path: Path) -> None:
    def run(name: str, rate: float) -> str:
        paths = {"model": {"path": f"/models/{name}/final"}, "dataset": {"path": f"/data/tasks/of-{name}-v2.jsonl"}}
        return str(write_run(tmp_path / name, learner={"learningRate": rate}, **paths))

    labels = [group.label for group in read_groups([run("base", 1e-5), run("tuned", 1e-4)])]
    assert labels == ["model.path=/models/base/final", "model.path=/models/tuned/final"]


def test_a_sweep_keeps_the_definition_of_accuracy(tmp_path: Path) -> None:
    (problem,) = problems(write_run(tmp_path / "a"), write_run(tmp_path / "b", reward={"acceptThreshold": 0.5}))
    assert problem.startswith("spec.reward.acceptThreshold: 1.0 in ")


def test_the_laptop_tutorial_s_baseline_differs_only_in_its_allocation() -> None:
    overrides = re.findall(r"--set (\S+)", (ROOT / "docs/tutorials/laptop.md").read_text())
    jobs = [load_with_warnings(ROOT / "examples/first.yaml", changes)[0] for changes in ((), overrides)]
    runs = [Run(directory=Path(), job=job, status=None, lines=(), num_unreadable=0) for job in jobs]
    assert settings.differing(list(map(settings.training, runs))) == []
    assert "allocation.policy" in settings.differing(list(map(settings.experiment, runs)))
