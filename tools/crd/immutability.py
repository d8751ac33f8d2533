"""CEL rules that limit changes to a job after its start, by what each field declares that it affects.

`acceptance` does the same for clusters that are too old for these rules.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pydantic import BaseModel

from gvm_api.base import section_of
from gvm_api.job_file import changes
from gvm_api.spec import JobSpec
from gvm_api.spec.affects import Affects, declared_effect
from gvm_api.spec.defaults import DERIVED
from tools.crd.defaults import of_the_models, or_else, stand_ins
from tools.crd.structural import at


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
    effects = _coarsest(dict(fields()))
    for section in dict.fromkeys(path.rpartition(".")[0] for path in effects if "[]" not in path):
        if _is_optional(section):
            yield _after_the_start(f"has(self.{section}) == has(oldSelf.{section})", section, changes.START_ANEW)
    for path, affects in effects.items():
        same = _same(path)
        if affects > changes.WHILE_SUSPENDED:
            # With the long message in every rule, the definition would be too large for kubectl apply.
            yield _after_the_start(same, path, changes.START_ANEW if affects > changes.ON_RESUME else changes.NEVER)
        elif affects > Affects.NOTHING:
            yield _while_running(same, path)
    servers = "spec.rollout.replicas"
    colocate = or_else("self.spec.rollout.colocate", "spec.rollout.colocate", stand_ins()["spec.rollout.colocate"])
    yield _while_running(f"!{colocate} || {_same(servers)}", f"{servers} with colocate")
    # Lists identified by name are compared without their order, but the first data set has a special role.
    new, old = (f"{root}.spec.evaluation.datasets" for root in ("self", "oldSelf"))
    same_order = f"!has({new}) || !has({old}) || {new}.map(d, d.name) == {old}.map(d, d.name)"
    yield _after_the_start(same_order, "spec.evaluation.datasets", changes.START_ANEW)


def _coarsest(effects: dict[str, Affects]) -> dict[str, Affects]:
    """With one entry for each top-level section in which nothing may change."""
    section = {path: ".".join(path.split(".")[:2]) for path in effects}
    mutable = {section[path] for path, affects in effects.items() if affects <= changes.WHILE_SUSPENDED}
    return {path if section[path] in mutable else section[path]: affects for path, affects in effects.items()}


def _same(path: str) -> str:
    """Whether the value at a path is unchanged. Other rules check that the section or entry around it stays."""
    parent, _, name = path.rpartition(".")
    new, old = (f"{root}.{parent.removesuffix('[]')}" for root in ("self", "oldSelf"))
    if not parent.endswith("[]"):
        same = _equal(path, new, old)
        return f"!has({new}) || !has({old}) || {same}" if _is_optional(parent) else same
    if name == "name":
        return " == ".join(f"(has({entries}) ? {entries}.map(e, e.name) : [])" for entries in (new, old))
    same = f"{new}.all(a, {old}.all(b, a.name != b.name || {_equal(path, 'a', 'b')}))"
    return f"!has({new}) || !has({old}) || {same}"


def _equal(path: str, *parents: str) -> str:
    """A default that is written out, as it may be in a stored job, equals one that is left out."""
    name = path.rpartition(".")[2]
    new, old = (f"{parent}.{'__function__' if name == 'function' else name}" for parent in parents)
    same = f"{new} == {old}"
    if path.removeprefix("spec.") in DERIVED:  # unset, it keeps its recorded value
        return f"(!has({new}) || has({old}) && {same})"
    if (unset := stand_ins().get(path, _impossible_value(path))) is not None:
        return f"{or_else(new, path, unset)} == {or_else(old, path, unset)}"
    if any(inner.startswith(f"{path}.") for inner in stand_ins()):
        each = [_equal(f"{path}.{inner}", new, old) for inner in at(of_the_models(), path)["properties"]]
        same = f"!(false in [{', '.join(each)}])"  # kubectl stores && in twelve bytes
    return f"(has({new}) ? has({old}) && {same} : !has({old}))" if _is_optional(path) else same


def _impossible_value(path: str) -> str | int | None:
    """A value that an optional field cannot have. With it, a comparison is shorter."""
    node = at(of_the_models(), path)
    if not _is_optional(path):
        return None
    if node["type"] == "string":
        return "" if node.get("minLength") or "enum" in node else "\0"
    return -1 if node.get("minimum", -1) >= 0 else None


def _is_optional(path: str) -> bool:
    parent, _, name = path.rpartition(".")
    job = of_the_models()
    return path != "spec" and "default" not in at(job, path) and name not in at(job, parent).get("required", ())


def _while_running(holds: str, path: str) -> Validation:
    return _after_the_start(f"self.spec.suspend || oldSelf.spec.suspend || {holds}", path, changes.SUSPEND_FIRST)


def _after_the_start(holds: str, path: str, message: str) -> Validation:
    # The status has a default, so every stored job has one.
    return Validation(f"!has(oldSelf.status.startTime) || {holds}", f"{path} {message}")
