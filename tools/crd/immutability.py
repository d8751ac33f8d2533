"""CEL rules that limit changes to a job after its start, by what each field declares that it affects.

The API server can only compare an edit with the stored spec. It does not know the run's values, so it refuses an edit
only if that certainly changes one: both specs state the field, or leaving it out means "none". Any other field keeps
the run's value while it is unset, and may come and go. Each comparison treats both specs alike, so that an edit and its
reversal get the same answer.

`acceptance` compares every spec with the run's values. While it finds that the stored spec differs from them, these
rules rest, because they would refuse the way back.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from gvm_api import names
from gvm_api.base import section_of
from gvm_api.job_file import changes
from gvm_api.spec import JobSpec, PodSpec
from gvm_api.spec.affects import Affects, declared_effect
from gvm_api.spec.defaults import DERIVED
from tools.crd.defaults import of_the_models, or_else, stand_ins
from tools.crd.structural import at

_CONTROLLER = "spec.managedBy"
"""The operator cannot refuse a change to this field, because it would no longer look at the job."""


class Validation(NamedTuple):
    """A CEL expression over `self` (and `oldSelf`), and the message if it is false."""

    rule: str
    message: str


def fields(model: type[BaseModel] = JobSpec, path: str = "spec") -> Iterator[tuple[str, Affects]]:
    """Each field with a declaration, e.g. spec.reward.parts[].url, and what it affects.

    Raises:
        TypeError: a field has none.
    """
    for field in model.model_fields.values():
        if affects := declared_effect(field):
            yield f"{path}.{field.alias}", affects
        elif section := section_of(field):
            yield from fields(section, f"{path}.{field.alias}{'[]' if field.default == () else ''}")
        else:
            raise TypeError(f"{path}.{field.alias} does not declare what it affects; see gvm_api.spec.affects")


def rules() -> Iterator[Validation]:
    """Rules that reject changes after the start, except to the fields that the operator can change."""
    effects = dict(fields())
    for section in dict.fromkeys(path.rpartition(".")[0] for path in effects if "[]" not in path):
        if _is_optional(section):
            stays = _in_its_sections(section, f"has(self.{section}) == has(oldSelf.{section})")
            yield _after_the_start(stays, section, changes.START_ANEW)
    groups: dict[str, list[str]] = {}
    for path, name in rule_names().items():
        groups.setdefault(name, []).append(path)
    for name, paths in groups.items():
        affects = max(effects[path] for path in paths)
        same = _all_of([_same(path, effects[path]) for path in paths])
        if name == _CONTROLLER:
            yield Validation(f"!has(oldSelf.status.startTime) || {same}", f"{name} {changes.NEVER}")
        elif affects > changes.WHILE_SUSPENDED:
            # With the long message in every rule, the definition would be too large for kubectl apply.
            yield _after_the_start(same, name, changes.START_ANEW if affects > changes.ON_RESUME else changes.NEVER)
        elif affects > Affects.NOTHING:
            yield _while_running(same, name)
    servers = "spec.rollout.replicas"
    is_colocated = "has(self.spec.rollout.colocate) && self.spec.rollout.colocate"
    yield _while_running(f"!({is_colocated}) || {_same(servers, Affects.PODS)}", f"{servers} with colocate")


def rule_names() -> dict[str, str]:
    """The name in the message of each field's rule. A rule for each field would make the definition too large.

    So one rule covers the same setting of all roles' pods, that of a reward and its parts, or a top-level section in
    which nothing may change.
    """
    effects = dict(fields())
    pod_settings = {field.alias for field in PodSpec.model_fields.values()}
    mutable_sections = {path.split(".")[1] for path, affects in effects.items() if affects <= changes.WHILE_SUSPENDED}

    def name_of(path: str) -> str:
        section, setting = path.split(".")[1], path.split(".")[-1]
        of_reward, of_part = f"spec.reward.{setting}", f"spec.reward.parts[].{setting}"
        if section in names.ROLES and setting in pod_settings:
            return f"spec.*.{setting}"
        if path in (of_reward, of_part) and effects.get(of_reward) == effects.get(of_part):
            return f"{of_reward} (or a part's)"
        return path if section in mutable_sections else f"spec.{section}"

    return {path: name_of(path) for path in effects}


def _same(path: str, affects: Affects) -> str:
    """Whether the value at a path may be unchanged. Other rules check that the section or entry around it stays."""
    parent, _, name = path.rpartition(".")
    new, old = (f"{root}.{parent.removesuffix('[]')}" for root in ("self", "oldSelf"))
    if not parent.endswith("[]"):
        return _in_its_sections(path, _equal(path, affects, new, old))
    if name == "name":
        return " == ".join(f"(has({entries}) ? {entries}.map(e, e.name) : [])" for entries in (new, old))
    same = f"{new}.all(a, {old}.all(b, a.name != b.name || {_equal(path, affects, 'a', 'b')}))"
    return _if_both_are_stated(new, old, same)


def _in_its_sections(path: str, same: str) -> str:
    """The condition, unless one of the specs lacks an optional section around the path."""
    while path := path.rpartition(".")[0]:
        if _is_optional(path):
            same = _if_both_are_stated(f"self.{path}", f"oldSelf.{path}", same)
    return same


def _equal(path: str, affects: Affects, *parents: str) -> str:
    name = path.rpartition(".")[2]
    new, old = (f"{parent}.{'__function__' if name == 'function' else name}" for parent in parents)
    same = _equal_values(path, affects, new, old)
    if not _may_be_unset(path):
        return same
    if _is_kept_while_unset(path, affects):
        return _if_both_are_stated(new, old, same)
    if (empty := _default(path)) is not None:  # the API server fills in nothing in the entries of a list
        return f"{or_else(new, path, empty)} == {or_else(old, path, empty)}"
    return f"(has({new}) ? has({old}) && {same} : !has({old}))"


def _equal_values(path: str, affects: Affects, new: str, old: str) -> str:
    """The fields of a section, or of a list's entries, can be unset too."""
    section = section_of(_field(path))
    if section is None:
        return f"{new} == {old}"
    is_list = at(of_the_models(), path)["type"] == "array"
    inner = [f"{path}{'[]' if is_list else ''}.{field.alias}" for field in section.model_fields.values()]
    kept = [each for each in inner if _may_be_unset(each) and _is_kept_while_unset(each, affects)]
    if not kept:
        return f"{new} == {old}"
    if is_list:
        return _equal_entries(new, old, [each.rpartition(".")[2] for each in kept])
    return _all_of([_equal(each, affects, new, old) for each in inner])


def _equal_entries(new: str, old: str, kept: list[str]) -> str:
    """Two lists must have the same names, and be equal if their entries state the same of the `kept` fields.

    Comparing each field of each entry would exceed the API server's budget. It would ignore the order of the entries,
    but the first evaluation set has a special role.
    """
    stated = "[" + ", ".join(f"has(e.{name})" for name in kept) + "]"
    same_names = f"{new}.map(e, e.name) == {old}.map(e, e.name)"
    state_others = f"{new}.map(e, {stated}) != {old}.map(e, {stated})"
    return _all_of([same_names, f"{state_others} || {new} == {old}"])


def _is_kept_while_unset(path: str, affects: Affects) -> bool:
    """Whether a job that leaves the field out gets its run's value, as in `gvm_api.job_file.resolution`."""
    if path.removeprefix("spec.") in DERIVED or _default(path) not in (None, (), {}):
        return True
    is_section = at(of_the_models(), path)["type"] == "object" and section_of(_field(path)) is not None
    return affects > changes.ON_RESUME and not is_section


def _default(path: str) -> object:
    return _field(path).get_default(call_default_factory=True)


def _field(path: str) -> FieldInfo:
    parent, _, name = path.rpartition(".")
    model = JobSpec if parent == "spec" else section_of(_field(parent.removesuffix("[]")))
    assert model is not None
    return next(field for field in model.model_fields.values() if field.alias == name)


def _may_be_unset(path: str) -> bool:
    """Whether a stored job can lack the field, because the API server fills in no default."""
    return path in stand_ins() or _is_optional(path)


def _is_optional(path: str) -> bool:
    parent, _, name = path.rpartition(".")
    job = of_the_models()
    return path != "spec" and "default" not in at(job, path) and name not in at(job, parent).get("required", ())


def _if_both_are_stated(new: str, old: str, same: str) -> str:
    return f"!has({new}) || !has({old}) || {same}"


def _all_of(conditions: list[str]) -> str:
    if len(conditions) == 1:
        return conditions[0]
    return f"!(false in [{', '.join(conditions)}])"  # kubectl stores && in twelve bytes


def _while_running(holds: str, path: str) -> Validation:
    return _after_the_start(f"self.spec.suspend || oldSelf.spec.suspend || {holds}", path, changes.SUSPEND_FIRST)


def _after_the_start(holds: str, path: str, message: str) -> Validation:
    # The status has a default, so every stored job has one.
    is_open = "!has(oldSelf.status.startTime) || has(oldSelf.status.specDiffers)"
    return Validation(f"{is_open} || {holds}", f"{path} {message}")
