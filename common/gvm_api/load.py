"""Reads a job file into a GVMTrainingJob, and describes problems in one line each: field, value and fix."""

import copy
import difflib
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ValidationError
from pydantic.alias_generators import to_camel

from gvm_api import limits, yaml_format
from gvm_api.base import IS_RECORDED, Manifest, section_of
from gvm_api.errors import InvalidJobError as InvalidJobError
from gvm_api.errors import RetiredError, SpecError, SpecProblem
from gvm_api.job_file.missing_features import answer_to, answer_within
from gvm_api.job_file.overrides import apply_overrides, override_warnings, with_larger_micro_batch
from gvm_api.job_file.unused_fields import unused_fields
from gvm_api.job_file.written_out import as_it_was_written
from gvm_api.migrations import filled_in, new_jobs
from gvm_api.migrations import jobs as recorded
from gvm_api.migrations.continuing import continuing, limitations
from gvm_api.migrations.retired import found_at
from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob, defaults
from gvm_api.text import decode

_MAX_VALUE, _MAX_LINE = 80, 400
_NOT_A_SECTION = ("model_type", "dict_type", "tuple_type")
"""Types of pydantic's errors for a value that is not an object or a list."""


def load_job(path: Path, *, is_recorded: bool = False, skips_unknown: bool = False) -> GVMTrainingJob:
    """Read and validate a job file (YAML or JSON, one document).

    Args:
        is_recorded: whether a run stored it. It is then migrated, keeps the meaning that it had, and
            rules about several fields, which may be newer, do not apply.
        skips_unknown: whether to ignore fields that only a later release knows.

    Raises:
        InvalidJobError: the file cannot be read or parsed, or it is not a valid GVMTrainingJob.
    """
    return parse_job(_text(path), source=str(path), is_recorded=is_recorded, skips_unknown=skips_unknown)


def parse_job(text: str, *, source: str, is_recorded: bool = False, skips_unknown: bool = False) -> GVMTrainingJob:
    """`load_job` for the text of a job file; `source` is its name in messages."""
    manifest = _manifest(text, source=source, is_recorded=is_recorded)
    if not is_recorded:
        return validate_job(manifest)
    try:
        job = validate_job(recorded.upgraded_job(manifest), is_recorded=True, skips_unknown=skips_unknown)
    except InvalidJobError as error:  # whoever reads a run did not name its job file
        raise InvalidJobError([SpecProblem(source, each.finding, each.fix) for each in error.errors]) from error
    return as_it_was_written(job)


def load_with_warnings(
    path: Path, overrides: Sequence[str] = (), *, started: GVMTrainingJob | None = None
) -> tuple[GVMTrainingJob, list[SpecProblem]]:
    """The job in a file that a user wrote, with the changes of `--set`, and its `job_warnings`.

    With `started`, the file continues the run which has recorded that job, so it may have retired fields and values.
    Raises like `load_job`.
    """
    manifest = _manifest(_text(path), source=str(path), is_recorded=False)
    limited = [] if started is None else list(limitations(manifest))
    manifest = with_overrides(manifest if started is None else continuing(manifest, started), overrides)
    manifest, raised = with_larger_micro_batch(manifest, overrides)
    job = validate_job(manifest)
    return job, [*override_warnings(overrides), *limited, *raised, *job_warnings(job, manifest)]


def recorded_manifest(path: Path) -> dict[str, Any]:
    """A job that a run stored, as its release wrote it. Empty if the file cannot be read, which `load_job` explains."""
    try:
        return _manifest(_text(path), source=str(path), is_recorded=True)
    except InvalidJobError:
        return {}


def with_overrides(manifest: dict[str, Any], overrides: Sequence[str]) -> dict[str, Any]:
    """The manifest with the changes of `--set`. Raises InvalidJobError if one cannot be applied."""
    try:
        return apply_overrides(manifest, overrides)
    except ValueError as error:
        raise _invalid("", one_line(str(error))) from error


def _invalid(field: str, reason: str, fix: str = "") -> InvalidJobError:
    return InvalidJobError([SpecProblem(field, reason, fix)])


def _text(path: Path) -> str:
    fix = "give the path of a job file"
    try:
        with path.open("rb") as file:
            content = file.read(limits.MAX_JOB_BYTES + 1)
    except OSError as error:
        raise _invalid(str(path), f"cannot be read ({error})", fix) from error
    if len(content) > limits.MAX_JOB_BYTES:
        line = 1 + content.count(b"\n", 0, limits.MAX_JOB_BYTES)
        raise _invalid(str(path), f"is larger than {limits.MAX_JOB_BYTES} bytes at line {line}", fix)
    try:
        return decode(content)
    except SpecError as error:
        raise InvalidJobError([SpecError.wrapping(error, field=str(path)).problem]) from error


def _manifest(text: str, *, source: str, is_recorded: bool) -> dict[str, Any]:
    try:  # a run records the defaults too
        documents = yaml_format.load_all(text, max_values=limits.MAX_JOB_VALUES * (2 if is_recorded else 1))
    except ValueError as error:
        raise _invalid("", one_line(f"{source}: {error}")) from error
    if len(documents) == 1 and isinstance(documents[0], dict):
        return documents[0]
    fault = f"a {type(documents[0]).__name__}" if len(documents) == 1 else f"{len(documents)} documents"
    raise _invalid(source, f"contains {fault}", f"write exactly one object of kind {KIND}, apiVersion {API_VERSION}")


def validate_job(manifest: dict[str, Any], *, is_recorded: bool = False, skips_unknown: bool = False) -> GVMTrainingJob:
    """Validate a manifest that is already parsed. As strict as the API server: "8" is not an integer.

    If it `is_recorded`, retired fields and values are converted. Otherwise, the arguments are as for `load_job`.

    Raises:
        InvalidJobError: it is not a valid GVMTrainingJob.
    """
    if not is_recorded and (excess := limits.excess(manifest)):
        raise _invalid("", one_line(excess))
    if is_recorded:
        manifest = recorded.upgraded_manifest(manifest)
    elif retired := new_jobs.refusals(manifest.get("spec")):
        raise RetiredError([error.problem for error in retired])
    elif "spec" in manifest:
        manifest = manifest | {"spec": _without_derived_nulls(new_jobs.without_retired(manifest["spec"]))}
    manifest = _with_suspend_alias(filled_in.without_dual_clip(manifest))
    try:
        return GVMTrainingJob.model_validate_json(
            json.dumps(manifest), strict=True, by_alias=True, by_name=False, context={IS_RECORDED: is_recorded}
        )
    except ValidationError as error:
        faults = error.errors(include_url=False)
        if (corrected := _corrected(manifest, faults, skips_unknown=skips_unknown)) is not None:
            return validate_job(corrected, is_recorded=is_recorded, skips_unknown=skips_unknown)
        raise InvalidJobError(list(_describe(manifest, faults))) from error


def stored_job(resource: Mapping[str, Any], *, skips_unknown: bool = True) -> GVMTrainingJob:
    """The job in a resource from the API server, which any release may have accepted. Raises like `validate_job`."""
    kept = ("name", "namespace", "labels", "annotations")
    metadata = {key: value for key, value in resource["metadata"].items() if key in kept}
    manifest = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": resource["spec"]}
    return validate_job(manifest, is_recorded=True, skips_unknown=skips_unknown)


def _with_suspend_alias(manifest: dict[str, Any]) -> dict[str, Any]:
    """`runPolicy.suspend`, as Kubeflow's jobs spell it, also suspends a job."""
    if not isinstance(found_at(manifest, "spec.runPolicy.suspend"), bool):
        return manifest
    spec = copy.deepcopy(manifest["spec"])
    if spec["runPolicy"].pop("suspend"):
        spec["suspend"] = True
    return manifest | {"spec": spec}


def _without_derived_nulls(spec: Any) -> Any:
    """As for the API server, null leaves a field to its default. The spec is changed in place.

    The nulls of automatic fields stay, because they also replace what a run has recorded.
    """
    for section, name in (path.split(".") for path in defaults.DERIVED if path not in defaults.AUTOMATIC):
        if isinstance(fields := found_at(spec, section), dict) and fields.get(name) is None:
            fields.pop(name, None)
    return spec


def _corrected(manifest: Manifest, faults: Sequence[Mapping[str, Any]], *, skips_unknown: bool) -> Manifest | None:
    """A copy of the manifest without those faults that need no user. None if it has no such fault."""
    corrected, has_changed = copy.deepcopy(manifest), False
    for fault in faults:
        is_skipped = (skips_unknown and fault["type"] == "extra_forbidden") or _is_empty_section(fault)
        if is_skipped or _is_whole_number(fault):
            *parents, name = _existing_prefix(manifest, fault["loc"])
            part: Any = corrected
            for key in parents:
                part = part[key]
            if is_skipped:
                part.pop(name, None)
            else:
                part[name] = int(fault["input"])
            has_changed = True
    return corrected if has_changed else None


def _is_whole_number(fault: Mapping[str, Any]) -> bool:
    """Helm writes the integer 2592000 as 2.592e+06, which the API server accepts."""
    number = fault["input"]
    return fault["type"] == "int_type" and isinstance(number, float) and number.is_integer() and abs(number) <= 2**53


def _is_empty_section(fault: Mapping[str, Any]) -> bool:
    """A section whose lines are all commented out is null in YAML. As for the API server, it counts as unset."""
    if fault["type"] not in _NOT_A_SECTION or fault["input"] is not None:
        return False
    fields = _model_at(GVMTrainingJob, fault["loc"][:-1]).model_fields.values()
    return any(field.alias == fault["loc"][-1] and not field.is_required() for field in fields)


def job_warnings(
    job: GVMTrainingJob, manifest: dict[str, Any], *, written: dict[str, Any] | None = None
) -> list[SpecProblem]:
    """One line for each field in the manifest of a valid job that has no effect.

    `written` is the spec that its author wrote, if the manifest is a stored one with all defaults.
    """
    return [*new_jobs.leftovers(manifest, written), *unused_fields(job.spec, written or manifest["spec"])]


def _describe(manifest: Any, faults: Sequence[Mapping[str, Any]]) -> Iterator[SpecProblem]:
    """One line for each problem.

    For a union, pydantic reports each member that did not fit; these become one line. A problem inside a list or an
    object explains the problem with the whole, which is left out.
    """
    by_place: dict[tuple[str | int, ...], list[dict[str, Any]]] = {}
    for fault in faults:
        place = fault["loc"] if fault["type"] == "missing" else _existing_prefix(manifest, fault["loc"])
        by_place.setdefault(place, []).append({**fault, "loc": place})
    explained = {place[:depth] for place in by_place for depth in range(len(place))}
    for same_place in (faults for place, faults in by_place.items() if place not in explained):
        messages = dict.fromkeys(fault["msg"] for fault in same_place)
        yield spec_error(GVMTrainingJob, {**same_place[0], "msg": " or ".join(messages)}).problem


def _existing_prefix(value: Any, location: Sequence[str | int]) -> tuple[str | int, ...]:
    """The part of a location that exists in the input. The rest is pydantic's name for a member of a union."""
    for depth, part in enumerate(location):
        try:
            value = value[part]
        except LookupError, TypeError:
            return tuple(location[:depth])
    return tuple(location)


def spec_error(model: type[BaseModel], error: Mapping[str, Any]) -> SpecError:
    """A pydantic error with the field's full path, short enough for one line."""
    location: tuple[str | int, ...] = error["loc"]
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
    kind, value = error["type"], _format_value(error.get("input"))
    if kind == "extra_forbidden":
        reason, fix = f"unknown field (value {value})", suggestion(model, location, error.get("input"))
    elif kind == "missing":
        reason, fix = "is missing", f"add {location[-1]}"
    elif kind != "value_error":
        reason, fix = f"{value} is not valid", error["msg"][0].lower() + error["msg"][1:]
    elif isinstance(cause := error["ctx"]["error"], SpecError):
        path, reason, fix = f"{path}.{cause.field}", cause.reason, cause.fix
    else:
        reason, fix = str(cause), ""
    path, reason = one_line(path.strip("."), _MAX_VALUE), one_line(reason, _MAX_LINE // 2)
    return SpecError(path, reason, one_line(fix, _MAX_LINE - len(f"{path}: {reason}; ")))


def _format_value(value: Any) -> str:
    if isinstance(value, list | dict) and len(value) > _MAX_VALUE:  # the text would be shortened anyway
        return f"a value with {len(value)} entries"
    return one_line(repr(value), _MAX_VALUE)


def one_line(text: str, limit: int = _MAX_LINE) -> str:
    """The text in one line of at most `limit` characters, shortened in the middle."""
    line = " ".join(text.split())
    return line if len(line) <= limit else f"{line[: limit // 2 - 2]} … {line[-(limit // 2 - 1) :]}"


def suggestion(model: type[BaseModel], location: Sequence[str | int], value: Any = None) -> str:
    """What to do about the unknown key at this location: use what replaces it, the nearest field, or one of a list."""
    section, name = _model_at(model, location[:-1]), str(location[-1])
    field_names = _fields(section)
    if to_camel(name) in field_names:
        return f"did you mean {to_camel(name)!r}?"
    if answer := answer_to(name):
        return answer
    subsections = {field.alias: section_of(field) for field in section.model_fields.values()}
    deeper = [
        f"{alias}.{name}" for alias, subsection in subsections.items() if subsection and name in _fields(subsection)
    ]
    close = deeper if len(deeper) == 1 else difflib.get_close_matches(name, field_names, n=1)
    if close:
        return f"did you mean {close[0]!r}?"
    return answer_within(value) or f"remove it, or use one of: {', '.join(sorted(field_names))}"


def _fields(model: type[BaseModel]) -> list[str]:
    return [field.alias or name for name, field in model.model_fields.items()]


def _model_at(model: type[BaseModel], location: Sequence[str | int]) -> type[BaseModel]:
    for part in location:
        field = next((f for f in model.model_fields.values() if f.alias == part), None)  # None for an index
        model = (field and section_of(field)) or model
    return model
