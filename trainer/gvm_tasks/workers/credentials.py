"""Keeps credentials and the addresses of the job's servers out of users' code, and out of its output."""

import os
import re
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from pathlib import Path

import psutil

from gvm_api import env
from gvm_api.job_file.changes import settings
from gvm_api.job_file.copies import is_argument, texts_in
from gvm_api.keys import SHORTEST_KEY, is_key_name, known_keys, without_joined_keys, without_keys, without_known_keys
from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_api.spec.mirror import SECRETS, is_credential
from gvm_api.spec.teacher import TEACHER_API_KEY

_OWN_KEYS = (env.ALLOCATOR_TOKEN, TEACHER_API_KEY, "WANDB_API_KEY", "MLFLOW_TRACKING_TOKEN", "MLFLOW_TRACKING_PASSWORD")
_ALWAYS = (
    *(*_OWN_KEYS, env.ALLOCATOR_URL, env.ROLLOUT_URLS),
    *(env.WEIGHTS_HOST, env.WEIGHTS_PORT, env.RENDEZVOUS_HOST, env.RENDEZVOUS_PORT),
    *("WANDB_IDENTITY_TOKEN_FILE", "MLFLOW_TRACKING_USERNAME", "MLFLOW_TRACKING_URI"),
)
OF_THE_HUB = ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN")
"""Rewards get these, to load models. Tools and agents do not, because they act on what the policy writes."""
_DECLARED_KEY = re.compile(r"(^|_)((API|ACCESS|AUTH)_?(KEY|TOKEN)|PASSWORD)$")
"""How services name their credentials. Nothing else tells the learner what `envFrom` or a shell has passed to it."""
MASK = "***"
_ESCAPE = re.compile(r"(%[23][0-9A-Fa-f]|\\[nrt])")
"""A separator in a quoted URL or in a `repr`. It ends with a letter or digit, and so hides where a key begins."""


def job_variables(spec: JobSpec) -> tuple[str, ...]:
    """The variables that this job's judges and mirror use. Without a mirror, cloud keys belong to the user's code."""
    return (*spec.reward.header_variables, *(filter(is_credential, os.environ) if spec.storage.mirror else ()))


def environment(hidden: Collection[str] = ()) -> dict[str, str]:
    """This process's variables, without the job's token and addresses, the trackers' keys and those in `hidden`."""
    return {name: value for name, value in os.environ.items() if name not in (*_ALWAYS, *hidden)}


def keys(spec: JobSpec) -> dict[str, str]:
    """The texts that are known to be keys, each with its variable or field. A policy reads all others unchanged."""
    from_secrets = (entry["name"] for entry in spec.learner.env if "secretKeyRef" in (entry.get("valueFrom") or ()))
    names = {*_OWN_KEYS, *OF_THE_HUB, *SECRETS, *spec.reward.header_variables, *from_secrets}
    found = [(key, field) for field, _, value in settings(spec) for text in texts_in(value) for key in known_keys(text)]
    for name, value in _variables():
        is_key = name in names or _DECLARED_KEY.search(name)
        found += [(key, name) for key in ([value] if is_key else known_keys(value))]
    return {key.strip(): place for key, place in found if len(key.strip()) >= SHORTEST_KEY}


def secrets() -> set[str]:
    """The texts that may be keys, which no message or log shows."""
    named = (value for name, value in _variables() if _may_hold_key(name))
    found = (*named, *_secrets_of_job(os.environ.get(env.JOB_FILE)))
    return {value.strip() for value in found if len(value.strip()) >= SHORTEST_KEY}


_may_hold_key = cache(is_key_name)  # asked for each message


@cache
def _secrets_of_job(file: str | None) -> list[str]:
    """The job's keys, the values of its variables, and the texts among its arguments."""
    if not (file and Path(file).is_file()):
        return []
    spec = load_job(Path(file), is_recorded=True, skips_unknown=True).spec
    names = {entry["name"] for entry in spec.learner.env}
    arguments = [value for field, _, value in settings(spec) if is_argument(f"spec.{field}")]
    return [*keys(spec), *texts_in(arguments), *(value for name, value in _variables() if name in names)]


def _variables() -> Iterator[tuple[str, str]]:
    """Also those that this process has removed since it started, because /proc still shows them."""
    yield from _initial_environment().items()
    yield from os.environ.items()


@cache
def _initial_environment() -> dict[str, str]:
    return dict(psutil.Process().environ())


def redacted(text: str, values: Iterable[str]) -> str:
    """The text with *** for each of the values."""
    for value in sorted(filter(None, map(str.strip, values)), key=len, reverse=True):
        text = text.replace(value, MASK)
    return text


def safe_to_record(text: str, hidden: Iterable[str] | None = None) -> str:
    """A message or an exception without the `secrets`, and without whatever else looks like a key.

    Users' code may have read a key from a file, so that only its form gives it away. A caller with many texts passes
    the secrets as `hidden`.
    """
    without_secrets = redacted(text, secrets() if hidden is None else hidden)
    return known_keys_masked(without_keys(without_secrets, MASK))


def known_keys_masked(text: str) -> str:
    """An exception's text with *** for each key of a well-known form."""
    masked = without_joined_keys(without_known_keys(text, MASK), MASK)
    pieces = _ESCAPE.split(masked)
    return "".join(without_known_keys(piece, MASK) for piece in pieces)
