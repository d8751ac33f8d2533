r"""`--set FIELD=VALUE`: changes to a job's manifest before it is validated. Pure.

A path starts below `spec`, unless it starts with `metadata`. An entry of a list is named by its index or its name, and
a dot in a key is escaped. A value is YAML, except that text fields take it literally. `null` unsets a field.

Example:
    algorithm.maxIterations=40
    evaluation.datasets[0].limit=100 or evaluation.datasets.test.limit=100
    learner.resources.limits.nvidia\.com/gpu=2
"""

import re
from collections.abc import Iterator, Sequence
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import BaseModel

from gvm_api import limits, yaml_format
from gvm_api.errors import SpecProblem
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.defaults import AUTOMATIC

_KEY = r"(?:\\\.|[^.\[\]\s])+"
_PATH = re.compile(rf"{_KEY}(?:\.{_KEY}|\[[0-9]{{1,6}}\])*")
_SECTIONS = "|".join(["spec", "metadata", *(str(field.alias) for field in JobSpec.model_fields.values())])
_SECOND_CHANGE = re.compile(rf",\s*((?:{_SECTIONS})(?:\.[^\s,=]+)?=[^,]*)")
_ESCAPE = re.compile(r"\\n(?!(abla|e[gq]?|ewline|mid|ot(in)?|u)\b)|\\t(?![a-z])")  # but not LaTeX's \neq or \text


def override_warnings(overrides: Sequence[str]) -> Iterator[SpecProblem]:
    """Warn about values that are taken literally, but look like Helm's list of changes or like an escape."""
    for override in overrides:
        path, _, text = override.partition("=")
        if second := _SECOND_CHANGE.search(text):
            yield SpecProblem(
                f"--set {path}", f"{second[1]!r} is part of this value; give each change a --set of its own"
            )
        if text == "None":
            yield SpecProblem(f"--set {path}", "None is taken as text; write null to unset the field")
        if escape := next(filter(None, map(_ESCAPE.search, _texts(path, text))), None):
            fix = f"write [\"{escape[0]}\"] in a list, or $'{escape[0]}' in the shell for a text field"
            reason = f"{escape[0]} stays a backslash and a letter; for the character itself, {fix}"
            yield SpecProblem(f"--set {path}", reason)


def _texts(path: str, text: str) -> list[str]:
    """The parts of a value in which escapes are not interpreted. YAML only does that in double quotes."""
    if path.endswith(("pattern", "chatTemplate")):  # regular expressions and Jinja interpret them
        return []
    return re.split(r'"(?:\\.|[^"\\])*"', text) if text.startswith(("[", "{")) else [text]


def with_larger_micro_batch(
    manifest: dict[str, Any], overrides: Sequence[str]
) -> tuple[dict[str, Any], list[SpecProblem]]:
    """The manifest with a micro-batch that holds the sequences that `--set` has lengthened, and a warning about that.

    `gvm init` sizes the micro-batch for the machine, so a script that changes the lengths cannot know it.
    """
    changed = {override.partition("=")[0].rpartition(".")[2] for override in overrides}
    if "microBatchTokens" in changed or not changed & {"maxPromptTokens", "maxResponseTokens"}:
        return manifest, []
    try:
        spec = manifest["spec"]
        sizes = spec["dataset"]["maxPromptTokens"], spec["rollout"]["maxResponseTokens"]
        if (longest := sum(sizes)) <= spec["learner"]["microBatchTokens"]:
            return manifest, []
    except KeyError, TypeError:  # validation knows the defaults, and names wrong values
        return manifest, []
    warning = SpecProblem(
        "--set", f"learner.microBatchTokens is raised to {longest}, the longest sequence, which takes more memory"
    )
    return apply_overrides(manifest, [f"learner.microBatchTokens={longest}"]), [warning]


def apply_overrides(manifest: dict[str, Any], overrides: Sequence[str]) -> dict[str, Any]:
    """A copy of the manifest with these changes, in their order.

    Raises:
        ValueError: one is malformed, or its path leads nowhere. Unknown fields and wrong values are left to validation.
    """
    for override in overrides:
        path, has_value, text = override.partition("=")
        try:
            keys = [key.replace("\\.", ".") for key in re.findall(_KEY, path)]
            if not has_value or not _PATH.fullmatch(path) or len(keys) > limits.MAX_DEPTH:
                raise ValueError("is not FIELD=VALUE; write, for example, algorithm.maxIterations=40")
            keys = keys if keys[0] in ("metadata", "spec") else ["spec", *keys]
            manifest = _with_value(manifest, keys, text, _alternatives(GVMTrainingJob), path="")
        except ValueError as error:
            raise ValueError(f"--set {override}: {error}") from error
    return manifest


def _with_value(part: Any, keys: Sequence[str], text: str, types: Sequence[Any], *, path: str) -> Any:
    """`part`, which has one of `types`, with the value at `keys`. Copied, because a YAML alias may share it."""
    if not keys:
        return _value(text, types)
    key, *rest = keys
    if path in ("metadata.labels", "metadata.annotations"):  # the models do not describe them
        types = [dict[str, str]]
    inner, below = [option for kind in types for option in _inner(kind, key)], f"{path}.{key}".lstrip(".")
    # In these fields, null differs from leaving them out, which keeps a resumed run's value.
    keeps_null = ".".join([below, *rest]).removeprefix("spec.") in AUTOMATIC
    if part is None:
        if text == "null" and not keeps_null:  # a section that is only created for this would switch its feature on
            return None
        part = [] if any(get_origin(kind) is tuple for kind in types) else {}
    if isinstance(part, list):
        at = _index(part, key, path)
        entry = _with_value(part[at] if at < len(part) else None, rest, text, inner, path=below)
        return [*part[:at], *([] if entry is None else [entry]), *part[at + 1 :]]
    if not isinstance(part, dict):
        raise ValueError(f"{path} is {part!r}, which has no field {key}; set {path} itself")
    value = _with_value(part.get(key), rest, text, inner, path=below)
    is_known = key in part or inner  # an unknown field stays, so that validation names it
    if value is None and is_known and not keeps_null:
        return {name: child for name, child in part.items() if name != key}
    return {**part, key: value}


def _index(entries: Sequence[Any], key: str, path: str) -> int:
    names = [entry.get("name") if isinstance(entry, dict) else None for entry in entries]
    if key.isdecimal() and int(key) <= len(entries):  # the last adds an entry
        return int(key)
    if key in names:
        return names.index(key)
    named = "".join(f", or {name}" for name in names if name)
    raise ValueError(f"{path} is a list without an entry {key}; use an index up to [{len(entries)}]{named}")


def _value(text: str, types: Sequence[Any]) -> Any:
    if text == "null":
        return None
    if types and all(kind is str for kind in types):
        return text
    try:
        (value,) = yaml_format.load_all(text) or [text]
    except ValueError as error:
        raise ValueError(
            f"the value is not YAML ({error}); write a list as [a, b] and an object as {{a: 1}}, and quote text with "
            "signs in it, as in ['###']"
        ) from error
    if isinstance(value, list) and re.search(r"^[^{'\"]*:\s*[,\]]", text):
        raise ValueError("YAML takes text before a colon for a key; quote it, as in ['Question:']")
    is_plain_text = isinstance(value, str) and not text.startswith(("'", '"'))
    return text if is_plain_text else value  # YAML would drop what follows a #


def _inner(kind: Any, key: str) -> list[Any]:
    """The types that an entry or a field may have. Empty if there is no such field."""
    if isinstance(kind, type) and issubclass(kind, BaseModel):
        fields = [field for field in kind.model_fields.values() if field.alias == key]
        return _alternatives(fields[0].annotation) if fields else []
    if get_origin(kind) in (tuple, dict):
        return _alternatives(get_args(kind)[get_origin(kind) is dict])
    return [Any] if kind is Any else []


def _alternatives(annotation: Any) -> list[Any]:
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _alternatives(arguments[0])
    if origin in (Union, UnionType):
        return [member for argument in arguments for member in _alternatives(argument)]
    if origin is Literal:
        return [type(argument) for argument in arguments]
    return [] if annotation is NoneType else [annotation]
