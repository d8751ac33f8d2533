"""The paper's recipe: its job files, the data that it prepares, and one job from end to end on a tiny policy."""

import json
import os
import runpy
import subprocess
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import yaml
from tiny_math_policy import write_policy
from warm_python import warm_python

from gvm_api import yaml_format
from gvm_api.load import load_job
from gvm_api.spec import DataSpec, JobSpec
from gvm_tasks.prompts.rows import read_rows
from gvm_tasks.rewards.math import MathReward

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
PAPER = ROOT / "examples" / "paper"
FILES = sorted(path.relative_to(PAPER).as_posix() for path in PAPER.glob("*/*.yaml"))
ARMS = ("uniform", "gvm-paper")
SETS = ("math500", "minerva_math", "olympiad_bench", "aime24", "amc23")


@pytest.fixture(scope="module")
def prepare() -> dict[str, Any]:
    return runpy.run_path(str(PAPER / "prepare.py"))


def spec_of(file: str) -> JobSpec:
    return load_job(PAPER / file).spec


def test_the_committed_jobs_are_what_the_script_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["write_jobs.py", "--output-dir", str(tmp_path)])
    runpy.run_path(str(PAPER / "write_jobs.py"))["main"]()
    written = {path.relative_to(tmp_path).as_posix(): path.read_text() for path in tmp_path.glob("*/*.yaml")}
    assert written == {file: (PAPER / file).read_text() for file in FILES}
    assert len(FILES) == 2 * 2 * 3


def flat(value: Any, path: str = "") -> dict[str, Any]:
    if not isinstance(value, dict):
        return {path: value}
    return {key: leaf for name, part in value.items() for key, leaf in flat(part, f"{path}.{name}").items()}


def differences(a: str, b: str) -> set[str]:
    left, right = (flat(spec_of(file).model_dump(by_alias=True)) for file in (a, b))
    return {key.lstrip(".") for key in left.keys() | right.keys() if left.get(key) != right.get(key)}


@pytest.mark.parametrize("algorithm", ["raftpp", "grpo"])
@pytest.mark.parametrize("folder", ["1.5b", "7b"])
def test_the_jobs_to_compare_differ_in_nothing_but_allocation(folder: str, algorithm: str) -> None:
    baseline = f"{folder}/{algorithm}-uniform.yaml"
    for arm in ARMS:
        file = f"{folder}/{algorithm}-{arm}.yaml"
        differing_fields = {key for key in differences(baseline, file) if not key.startswith("allocation.")}
        assert differing_fields == set(), file
        spec = spec_of(file)
        assert spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt == 8192
        assert spec.pilot_reuse != "discard", file


@pytest.mark.parametrize("algorithm", ["raftpp", "grpo"])
def test_model_sizes_differ_only_in_model_evaluation_and_resource_settings(algorithm: str) -> None:
    for arm in (*(f"{algorithm}-{arm}" for arm in ARMS), f"reference-{algorithm}"):
        assert differences(f"1.5b/{arm}.yaml", f"7b/{arm}.yaml") == {
            *(f"{role}.resources.limits.{name}" for role in ("learner", "rollout") for name in ("cpu", "memory")),
            "model.path",
            "evaluation.datasets",
            "rollout.resources.requests.cpu",
            "rollout.resources.requests.memory",
            "learner.resources.requests.cpu",
            "learner.resources.requests.memory",
            "learner.zeroStage",
            "weightSync.timeoutSeconds",
            "storage.size",
        }


@pytest.mark.parametrize("file", FILES)
def test_a_job_has_the_reference_s_settings_and_the_five_sets_on_eight_gpus(file: str) -> None:
    spec = spec_of(file)
    assert (spec.dataset.max_prompt_tokens, spec.rollout.max_response_tokens) == (1024, 3072)
    assert (spec.learner.learning_rate, spec.learner.weight_decay) == (1e-6, 0.01)
    assert spec.learner.max_grad_norm == {"token_mean": 1.0, "prompt_mean": 0.25}[spec.algorithm.weights]
    assert (spec.algorithm.clip_low, spec.algorithm.clip_high, spec.algorithm.dual_clip) == (0.2, 0.2, 3.0)
    assert (spec.algorithm.kl_coefficient, spec.algorithm.max_iterations) == (0.001, 90)
    assert (spec.allocation.alpha, spec.allocation.beta) == (0.001, 2.0)
    protocol = (8, 0.7 if file.startswith("7b") else 1.0)  # section 4.2 of the paper
    assert [(d.name, d.samples, d.temperature) for d in spec.evaluation.datasets] == [(n, *protocol) for n in SETS]
    assert spec.rollout.replicas * spec.rollout.resources.num_gpus == spec.learner.resources.num_gpus == 4


@pytest.mark.parametrize("algorithm", ["raftpp", "grpo"])
def test_the_reference_s_own_job_has_a_pilot_of_eight_that_is_not_trained_on(algorithm: str) -> None:
    spec = spec_of(f"1.5b/reference-{algorithm}.yaml")
    assert (spec.allocation.parity, spec.pilot_reuse, spec.allocation.pilot_samples) == ("reference", "discard", 8)
    assert 1024 * spec.allocation.samples_per_prompt / spec.algorithm.updates_per_iteration == 256
    assert spec.algorithm.weights == "token_mean"


def test_jobs_mount_the_prepared_data_claim_at_the_expected_path() -> None:
    claim, job = yaml_format.load_all((PAPER / "data.yaml").read_text())
    pod = job["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
    assert pod["volumes"][0]["persistentVolumeClaim"]["claimName"] == claim["metadata"]["name"]
    for file in FILES:
        learner = spec_of(file).learner
        (volume,), (mount,) = learner.volumes, learner.volume_mounts
        assert volume["persistentVolumeClaim"]["claimName"] == claim["metadata"]["name"]
        assert mount["mountPath"] == mounts["data"] == "/opt/gvm/data", "the images' folder, and data/paper below"


PLAIN = [{"problem": "Compute $2+3$.", "answer": "5"}, {"problem": "Compute  $2+3$. ", "answer": "5"}]
NUMINA = {
    "solution": "…",
    "problem_type": "Algebra",
    "question_type": "math-word-problem",
    "problem_is_valid": "Yes",
    "solution_is_valid": "Yes",
    "source": "olympiads",
    "synthetic": False,
}
NUMINA_ROWS: list[dict[str, Any]] = [
    {**NUMINA, "problem": "Find x if $x+1=3$.", "answer": "2"},
    {**NUMINA, "problem": "Show that 2 is prime.", "answer": "2"},
    {**NUMINA, "problem": "Is 2 prime?", "answer": "proof"},
    {**NUMINA, "problem": "What is odd?", "answer": "notfound"},
    {**NUMINA, "problem": "Which? (A) 1 (B) 2", "answer": "B"},
    {**NUMINA, "problem": "Which of these?", "answer": "2", "question_type": "MCQ"},
    {**NUMINA, "problem": "2 = 3. Why?", "answer": "2", "problem_is_valid": "Problem not solved"},
    {**NUMINA, "problem": "How far is it?", "answer": "3"},
]
# In the columns of the authors' files, with what is special about each.
EVALUATION: dict[str, list[dict[str, Any]]] = {
    "math500": [{"problem": "Polar?", "solution": "…", "answer": r"\left( 3, \frac{\pi}{2} \right)", "unique_id": "a"}],
    "minerva_math": [{"problem": "Luminosity?", "answer": r"So $L \simeq \boxed{4.5e33}$ ergs.", "type": "8.282J"}],
    "olympiad_bench": [{"problem": "Angles?", "solution": ["…"], "answer": ["$69$,$84$"], "unit": None}],
    "aime24": [{"id": 60, "problem": "Minutes?", "answer": "025", "url": "…"}],
    "amc23": [{"id": 0, "problem": "How  far is it?", "answer": 27.0, "question": "…"}],
}


def write_lines(file: Path, rows: list[dict[str, Any]]) -> None:
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))


@pytest.mark.parametrize(
    ("source", "problems", "dropped"),
    [
        (PLAIN, ["Compute $2+3$."], {"twice": 1}),
        (
            NUMINA_ROWS,
            ["Find x if $x+1=3$."],
            {
                "proof": 1,
                "no problem or no answer": 2,
                "multiple choice": 2,
                "marked as not valid": 1,
                "in an evaluation set": 1,
            },
        ),
    ],
)
def test_prompts_without_a_checkable_answer_are_dropped_and_counted(
    prepare: dict[str, Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    source: list[dict[str, Any]],
    problems: list[str],
    dropped: dict[str, int],
) -> None:
    for name, rows in EVALUATION.items():
        write_lines(tmp_path / f"{name}.jsonl", rows)
    write_lines(tmp_path / "source.jsonl", source)
    out = tmp_path / "out"
    arguments = ["--source", str(tmp_path / "source.jsonl"), "--evaluation", str(tmp_path), "--output-dir", str(out)]
    monkeypatch.setattr("sys.argv", ["prepare.py", *arguments])
    prepare["main"]()
    rows = read_rows(DataSpec(path=str(out / "train.jsonl")), field="spec.dataset").rows
    assert [row["problem"] for row in rows] == problems
    said = Counter({line.split("(")[1][:-1]: int(line.split()[1]) for line in capsys.readouterr().out.splitlines()[6:]})
    assert said == dropped
    answers = [read_rows(DataSpec(path=str(out / f"{name}.jsonl")), field="x").rows[0]["answer"] for name in SETS]
    assert answers == [r"\left( 3, \frac{\pi}{2} \right)", "4.5e33", "$69$,$84$", "025", "27.0"]
    given = [r"(3,\pi/2)", r"4.5 \times 10^{33}", "84, 69", "25", "27"]
    judged = [MathReward()(rf"It is $\boxed{{{text}}}$.", answer) for text, answer in zip(given, answers, strict=True)]
    assert judged == [1] * 5


def test_the_paper_s_two_stages_run_from_end_to_end_on_a_tiny_policy(tmp_path: Path) -> None:
    """One iteration in one process, no vLLM: the job file as it is, but for the model, the data and the sizes."""
    file = PAPER / "1.5b/raftpp-gvm-paper.yaml"
    pairs = [(a, b) for a in range(8) for b in range(8) if 0 <= a - b <= 3]
    rows = [
        {"id": str(number), "problem": f"Compute ${a}-{b}$.", "answer": str(a - b)}
        for number, (a, b) in enumerate(pairs)
    ]
    write_lines(tmp_path / "train.jsonl", rows)
    job = yaml.safe_load(file.read_text())
    data = job["spec"]["dataset"]
    user = [data["promptTemplate"].replace("{prompt}", row["problem"]) for row in rows]
    system = {"role": "system", "content": data["systemPrompt"]}
    write_policy(tmp_path / "policy", [[system, {"role": "user", "content": text}] for text in user])
    few = {"path": str(tmp_path / "train.jsonl"), "limit": 4}
    held_out = [each | few for each in job["spec"]["evaluation"]["datasets"]]
    settings = {
        "model": {"path": str(tmp_path / "policy"), "dtype": "float32"},
        "dataset.path": str(tmp_path / "train.jsonl"),
        "evaluation.datasets": held_out,
        "algorithm.promptsPerIteration": 8,
        "algorithm.maxIterations": 1,
        "rollout.maxResponseTokens": 24,
        "reward.workers": 1,
    }
    changes = [part for key, value in settings.items() for part in ("--set", f"{key}={json.dumps(value)}")]
    run_dir = tmp_path / "run"
    done = subprocess.run(
        [*warm_python(), "-m", "benchmarks.lab", str(file), "--run-dir", str(run_dir), *changes],
        cwd=ROOT,
        env={**os.environ, "OMP_NUM_THREADS": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-3000:]
    before, line = (json.loads(text) for text in (run_dir / "metrics.jsonl").read_text().splitlines())
    assert (line["step"], line["num_samples_pilot"], line["num_samples_main"]) == (4, 32, 32)
    assert 0.1 < line["accept_rate"] < 0.5, "one digit of four is right"
    assert list(before["eval"]) == list(line["eval"]) == list(SETS)
    assert 0.1 < before["eval"]["amc23"]["accuracy"] < 0.5
    assert (run_dir / "checkpoints" / "final" / "model.safetensors").exists()
    sample = json.loads((run_dir / "latest_samples.json").read_text())["samples"][0]
    assert sample["prompt"] == (
        "<|im_start|>system\nPlease reason step by step, and put your final answer within \\boxed{}.<|im_end|>\n"
        f"<|im_start|>user\n{user[int(sample['prompt_id'])]}<|im_end|>\n<|im_start|>assistant\n"
    )
    assert user[0].endswith("$. Let's think step by step and output the final answer within \\boxed{}.")
