"""Checks what a job names and this machine has: its reward function."""

import os
import subprocess
import sys

from gvm_api.spec import GVMTrainingJob


def check_reward(job: GVMTrainingJob) -> None:
    """Import the user's reward function, in a process of its own, because it may load a lot or never end.

    Raises:
        ValueError: it cannot be imported, or cannot be called as function(completion, answer).
    """
    reward, learner = job.spec.reward, job.spec.learner
    if reward.type != "python":
        return
    variables = {entry["name"]: str(entry["value"]) for entry in learner.env if "value" in entry}
    paths = filter(None, [variables.get("PYTHONPATH"), os.environ.get("PYTHONPATH")])
    environment = variables | dict(os.environ) | {"PYTHONPATH": os.pathsep.join(paths)}
    command = [sys.executable, "-m", "gvm_cli.main", "score", "--reward", "python", "--function", str(reward.function)]
    try:
        done = subprocess.run(
            command,
            input="",
            env=environment,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=60,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return  # the learner has more time
    *_, said = ["", *done.stderr.strip().splitlines()]
    if learner.env and "cannot be imported" in said:
        return  # it may need a variable, or a folder, that only the learner has
    if said.startswith("gvm: reward."):  # otherwise the learner is not installed here
        raise ValueError(f"spec.{said.removeprefix('gvm: ')}")
