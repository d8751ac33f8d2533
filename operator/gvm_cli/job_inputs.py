"""Checks what a job names and this machine has: its reward function."""

import os
import subprocess
import sys

from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.mirror import is_credential
from gvm_api.user_code import code_folder


def learner_variables(job: GVMTrainingJob) -> dict[str, str]:
    """This process's variables, with those that the job gives its learner."""
    variables = {entry["name"]: str(entry["value"]) for entry in job.spec.learner.env if "value" in entry}
    paths = map(str, filter(None, [code_folder(job), variables.get("PYTHONPATH"), os.environ.get("PYTHONPATH")]))
    return variables | dict(os.environ) | {"PYTHONPATH": os.pathsep.join(paths)}


def check_reward(job: GVMTrainingJob) -> None:
    """Import the user's reward functions, in a process of its own, because they may load a lot or never end.

    Raises:
        ValueError: one cannot be imported, or has no signature that we know.
    """
    reward, learner = job.spec.reward, job.spec.learner
    if all(part.type != "python" for part in reward.resolved_parts):
        return
    environment = dict.fromkeys(reward.header_variables, "in a Secret") | learner_variables(job)
    if job.spec.storage.mirror:
        environment = {name: value for name, value in environment.items() if not is_credential(name)}
    settings = reward.model_copy(update={"workers": 1}).model_dump_json()
    command = [sys.executable, "-m", "gvm_cli.main", "score", "--settings", settings]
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
