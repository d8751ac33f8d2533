"""Keeps credentials and the addresses of the job's servers out of users' code, and out of its output."""

import os
from collections.abc import Collection, Iterable
from functools import cache
from pathlib import Path

import psutil

from gvm_api import env, limits, yaml_format
from gvm_api.keys import is_key_name, keys_in
from gvm_api.spec import JobSpec
from gvm_api.spec.mirror import is_credential
from gvm_api.spec.teacher import TEACHER_API_KEY

_ALWAYS = (
    *(env.ALLOCATOR_TOKEN, env.ALLOCATOR_URL, env.ROLLOUT_URLS, TEACHER_API_KEY),
    *(env.WEIGHTS_HOST, env.WEIGHTS_PORT, env.RENDEZVOUS_HOST, env.RENDEZVOUS_PORT),
    *(f"WANDB_{name}" for name in ("API_KEY", "IDENTITY_TOKEN_FILE")),
    *(f"MLFLOW_TRACKING_{name}" for name in ("TOKEN", "USERNAME", "PASSWORD", "URI")),
)
OF_THE_HUB = ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN")
"""Rewards get these, to load models. Tools and agents do not, because they act on what the policy writes."""
_SHORTEST_SECRET = 8  # characters; shorter values, such as "true", occur in ordinary text


def job_variables(spec: JobSpec) -> tuple[str, ...]:
    """The variables that this job's judges and mirror use. Without a mirror, cloud keys belong to the user's code."""
    return (*spec.reward.header_variables, *(filter(is_credential, os.environ) if spec.storage.mirror else ()))


def environment(hidden: Collection[str] = ()) -> dict[str, str]:
    """This process's variables, without the job's token and addresses, the trackers' keys and those in `hidden`."""
    return {name: value for name, value in os.environ.items() if name not in (*_ALWAYS, *hidden)}


def secrets(also: Collection[str] = ()) -> dict[str, str]:
    """The name for each value of the variables that are named like keys, or are in `also`, and for the job's keys.

    That includes variables which this process has removed since it started, because /proc still shows them.
    """
    variables = (*_initial_environment().items(), *os.environ.items())
    found = [(name, value) for name, value in variables if _holds_key(name) or name in also]
    written = [("a key in the job", key) for key in _keys_of_job(os.environ.get(env.JOB_FILE))]
    return {value.strip(): name for name, value in (*written, *found) if len(value.strip()) >= _SHORTEST_SECRET}


_holds_key = cache(is_key_name)  # asked for each result of a tool


@cache
def _keys_of_job(file: str | None) -> list[str]:
    text = Path(file).read_text(encoding="utf-8") if file and Path(file).is_file() else ""
    return keys_in(yaml_format.load_all(text, max_values=2 * limits.MAX_JOB_VALUES))


@cache
def _initial_environment() -> dict[str, str]:
    return dict(psutil.Process().environ())


def redacted(text: str, values: Iterable[str]) -> str:
    """The text with *** for each of the values."""
    for value in sorted(filter(None, map(str.strip, values)), key=len, reverse=True):
        text = text.replace(value, "***")
    return text
