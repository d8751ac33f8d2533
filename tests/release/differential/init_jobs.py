"""The same `gvm init` command must keep the algorithm and the budget that it has had since release 0.6.0.

`python tests/release/differential/init_jobs.py`. It also checks that overrides which worked on such a job still do, and
that the settings in the changelog of 0.6.0 give the job of 0.5.0.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from compare import RELEASES, ROOT, python_path, unpacked
from typer.testing import CliRunner

from gvm_cli.job_argument import read_here
from gvm_cli.main import app

SINCE = "0.6.0"
ON_GPUS = "--model org/model --dataset sums.csv --gpus 8"
TINY = f"--model {ROOT / 'examples/arithmetic/policy'} --dataset"
COMMANDS = (
    ON_GPUS,
    f"{ON_GPUS} --algorithm raftpp",
    f"{ON_GPUS} --lora",
    "--model org/model --dataset many.csv --gpus 1",
    "--model org/model --dataset many.csv --gpus 2 --gpu H100",
    f"{TINY} sums.csv --gpus 0",
    f"{TINY} many.csv --gpus 0 --algorithm grpo",
    f"{TINY} many.csv --gpus 4 --gpu H100",
)
OVERRIDES = (
    "allocation.policy=uniform allocation.samplesPerPrompt=8",
    "allocation.policy=gvm",
    "algorithm.maxStaleness=0",
    "algorithm.maxStaleness=0 rollout.colocate=true",
    "algorithm.updatesPerIteration=4",
    "evaluation.datasets[0].samples=32",
    "rollout.maxResponseTokens=512",
)
BACK_TO_0_5_0 = (
    "algorithm.updatesPerIteration=4 algorithm.maxStaleness=0 learner.warmupSteps=null learner.maxGradNorm=null "
    "evaluation.everyIterations=5 evaluation.datasets[0].temperature=0 evaluation.datasets[0].samples=1 "
    "evaluation.datasets[0].passAt=[]"
)
"""With `--algorithm raftpp`."""
SECTIONS = ("algorithm", "allocation", "evaluation")
FIELDS = ("rollout.max_response_tokens", "learner.learning_rate", "learner.warmup_steps", "learner.max_grad_norm")


def main():
    versions = list(RELEASES)
    later = versions[versions.index(SINCE) :]
    cases = [(command, "") for command in COMMANDS] + [(each, sets) for each in COMMANDS[:2] for sets in OVERRIDES]
    *now, restored = jobs_of(ROOT, [*cases, (f"{ON_GPUS} --algorithm raftpp", BACK_TO_0_5_0)])
    pairs = [("0.5.0", (ON_GPUS, ""), jobs_of(unpacked(RELEASES["0.5.0"]), [(ON_GPUS, "")])[0], restored)]
    for version in later:
        earlier = jobs_of(unpacked(RELEASES[version]), cases)
        pairs += [(version, *each) for each in zip(cases, earlier, now, strict=True)]
    faults = [f"{version}, {' '.join(case)}: {fault}" for version, case, *jobs in pairs for fault in changes(*jobs)]
    faults += [f"{version}, {case[0]}: {job}" for version, case, job, _ in pairs if "error" in job and not case[1]]
    num_compared = sum("error" not in before for _, _, before, _ in pairs)
    print(f"init: {num_compared} jobs compared, {len(faults)} differences", *faults, sep="\n    ")
    if faults:
        raise SystemExit("gvm init no longer writes the jobs of an earlier release")


def changes(before, now):
    if "error" in before:
        return []
    if "error" in now:
        return [now["error"]]
    changed = [name for name in before if name in now and before[name] != now[name] and not is_intended(name, now)]
    return [f"{name} was {before[name]!r}, and is {now[name]!r}" for name in changed]


def is_intended(name, now):
    """Whether a changelog lists this change, which leaves the algorithm and the budget as they were."""
    return {
        "allocation.policy": now["allocation.policy"] == "gvm_auto",  # it samples as many prompts as gvm_select
        "allocation.measure_variance": True,  # only what a run reports
        "allocation.cost": now["algorithm.name"] == "grpo",  # it decided nothing there
        "learner.learning_rate": now["learner.learning_rate"] == 3e-5,  # for adapters on GPUs
        "learner.max_grad_norm": now["learner.max_grad_norm"] <= 1,  # TRL's limit, on the scale of each policy's loss
    }.get(name, False)


def jobs_of(source, cases):
    variables = {"PYTHONPATH": python_path(source), "HF_HUB_OFFLINE": "1"}
    with tempfile.TemporaryDirectory() as folder:
        for name, num_rows in (("sums.csv", 200), ("many.csv", 6000)):
            Path(folder, name).write_text("question,answer\n" + "".join(f"{n}+7=,{n + 7}\n" for n in range(num_rows)))
        Path(folder, "cases.json").write_text(json.dumps(cases))
        command = [sys.executable, Path(__file__).resolve(), "cases.json", "jobs.json"]
        subprocess.run(command, cwd=folder, env=os.environ | variables, check=True, timeout=900)
        return json.loads(Path(folder, "jobs.json").read_text())


def job(command, overrides):
    """The settings that the release in PYTHONPATH gives, including its defaults, or its error."""
    result = CliRunner().invoke(app, f"init --force {command}")
    if result.exit_code:
        return {"error": result.output}
    try:
        spec = read_here(Path("job.yaml"), overrides.split())[0].spec.model_dump(mode="json", by_alias=False)
    except ValueError as error:
        return {"error": str(error)}
    settings = dict(flattened(spec))
    return {name: value for name, value in settings.items() if name.startswith(SECTIONS) or name in FIELDS}


def flattened(value, path=""):
    if isinstance(value, dict) or (isinstance(value, list) and value and isinstance(value[0], dict)):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from flattened(item, f"{path}.{key}" if path else key)
    else:
        yield path, value


if __name__ == "__main__":
    if sys.argv[1:]:
        Path(sys.argv[2]).write_text(json.dumps([job(*case) for case in json.loads(Path(sys.argv[1]).read_text())]))
    else:
        main()
