"""The settings in which runs differ, and names made of them. Pure."""

import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePath

from gvm_api.job_file import changes
from gvm_api.job_file.copies import salt_of
from gvm_api.job_models import JobModel
from gvm_api.spec.affects import Affects
from gvm_api.spec.job import MODEL_PATHS
from gvm_cli.records.run import Run

Settings = Mapping[str, object]
"""Values by their path in the spec."""

POLICY = "allocation.policy"
_SEED = "algorithm.seed"
_ALLOCATION = ("allocation.", "algorithm.promptsPerIteration", "algorithm.replay.", "algorithm.baseline")
"""How the budget is spent. The number of prompts that share it, replay and the baseline are part of that."""
SCORING = ("reward.", "evaluation.datasets")
"""What defines accuracy."""
PROMPTS = ("dataset.", "model.", "environment.", "evaluation.datasets")
"""What can decide which rows are trained on."""
_MOST_NAMED, _LONGEST_NAME, _LONGEST_VALUE = 3, 56, 32


def training(run: Run) -> Settings:
    """All that affects what is learned or measured, except the allocation. Seed, length and machines do not."""
    return {key: value for key, value in experiment(run).items() if not key.startswith(_ALLOCATION)}


def part(run: Run, prefixes: tuple[str, ...]) -> Settings:
    """The settings of `experiment` whose paths begin with one of these."""
    return {key: value for key, value in experiment(run).items() if key.startswith(prefixes)}


def experiment(run: Run) -> Settings:
    """The allocation and `training`. Runs that agree in these repeat one experiment."""
    settings = _settings(run)
    last = {key: value for key, affects, value in settings if affects in changes.RESULTS and key != _SEED}
    return last | _changed_in_mid_run(run)


def all_but_seed(run: Run) -> Settings:
    """All settings except the seed, including length and machines."""
    return {key: value for key, _, value in _settings(run) if key != _SEED} | _changed_in_mid_run(run)


def _settings(run: Run) -> Iterator[tuple[str, Affects, object]]:
    """Each run has its own copy of another job's model, so its name and its weights are compared instead."""
    salt = salt_of(run.job.spec.model_dump(mode="json", include={"dataset", "reward"}))
    for key, affects, value in changes.settings(run.job.spec, salt=salt):
        if key == "algorithm.samplesPerIteration":  # it only restates promptsPerIteration × samplesPerPrompt
            continue
        source = JobModel.copied_to(value) if f"spec.{key}" in MODEL_PATHS else None
        model = run.inputs.models.get(f"spec.{key}") if run.inputs else None
        weights = f" ({(model.adapter or model.weights)[:6]})" if model else ""
        yield key, affects, value if source is None else source.uri + weights


def _changed_in_mid_run(run: Run) -> dict[str, str]:
    """The course of each such setting, as in "raftpp → grpo after 3", which sets the run apart from unchanged ones."""
    courses: dict[str, str] = {}
    for switch in run.switches:
        for change in switch.changes:
            key = change.field.removeprefix("spec.")
            before, now = (changes.as_in_job(value, quotes=False) for value in (change.before, change.now))
            courses[key] = f"{courses.get(key, before)} → {now} after {switch.after.last_iteration}"
    return courses


def identity(settings: Settings) -> str:
    """A key that is equal for equal settings."""
    return json.dumps(settings, sort_keys=True)


def differing(variants: Sequence[Settings]) -> list[str]:
    """The paths whose values are not the same in all variants."""
    keys = sorted({key for settings in variants for key in settings})
    return [key for key in keys if any(settings.get(key) != variants[0].get(key) for settings in variants)]


def names(variants: Sequence[Settings]) -> list[str]:
    """A unique name for each of these different settings: the policy, and what differs within a policy.

    Example:
        ["uniform", "gvm learningRate=1e-05", "gvm learningRate=0.0001"]
    """
    has_one_policy = POLICY not in differing(variants)
    labels, seen = [], Counter[str]()
    for settings in variants:
        peers = [peer for peer in variants if peer[POLICY] == settings[POLICY]]
        parts = _parts(settings, _worth_naming(peers), peers)
        name = " ".join(parts if parts and has_one_policy else [str(settings[POLICY]), *parts])
        seen[name] += 1
        labels.append(name if seen[name] == 1 else f"{name} ({seen[name]})")
    return labels


def _parts(settings: Settings, keys: Sequence[str], peers: Sequence[Settings]) -> list[str]:
    return [f"{_short(key, keys)}={_short_value(settings.get(key), [peer.get(key) for peer in peers])}" for key in keys]


def _short_value(value: object, values: Sequence[object]) -> str:
    """The value as text. A path is cut to its last part, if that tells it from the other `values`."""
    is_enough = len({PurePath(str(each)).name for each in values}) == len(set(map(str, values)))
    is_path = isinstance(value, str) and "://" not in value
    return value_text(PurePath(str(value)).name or value if is_path and is_enough else value)


def _worth_naming(variants: Sequence[Settings]) -> list[str]:
    """All paths that differ, or if they are many or long, enough of them to tell the settings apart."""
    keys = differing(variants)
    is_short = all(len(" ".join(_parts(settings, keys, variants))) <= _LONGEST_NAME for settings in variants)
    if len(keys) <= _MOST_NAMED and is_short:
        return keys

    def num_distinct(chosen: Sequence[str]) -> int:
        return len({identity({key: settings.get(key) for key in chosen}) for settings in variants})

    kept: list[str] = []
    for key in sorted(keys, key=len):
        if num_distinct([*kept, key]) > num_distinct(kept):
            kept.append(key)
    return kept


def _short(key: str, keys: Sequence[str]) -> str:
    """The last part of a path, if that says enough."""
    last = key.rpartition(".")[2]
    is_vague = last in ("name", "path", "type") or sum(other.endswith(f".{last}") for other in keys) > 1
    return key if is_vague or key.startswith("sft.") else last


def value_text(value: object) -> str:
    """A value on one short line. Paths differ at their end, so that is kept."""
    text = value if isinstance(value, str) and value.isprintable() else json.dumps(value, separators=(",", ":"))
    return text if len(text) <= _LONGEST_VALUE else f"…{text[1 - _LONGEST_VALUE :]}"
