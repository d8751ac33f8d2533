"""The CEL with which the API server validates a job, generated from the rules of the models."""

import ast
import re
from collections.abc import Iterator, Mapping
from typing import Any

from pydantic.alias_generators import to_snake

from gvm_api import names
from gvm_api.base import SpecPart, section_of
from gvm_api.job_file.earlier_releases import ALGORITHMS_OF_0_1, LATER_FIELDS
from gvm_api.rule import Rule
from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import DERIVED
from tools.crd import immutability
from tools.crd.immutability import Validation
from tools.crd.structural import Schema

_TEXT_OR_OPERATOR = re.compile(r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"| ?(?P<operator>\|\||&&|[=!<>]=|[?:,]) """)


def rules(job: Schema) -> dict[str, list[Validation]]:
    """All rules by the path of the value that is `self`, e.g. spec.evaluation.datasets[]. "" is the whole job."""
    by_path = {"": [_name(), *immutability.rules(job)]}
    for path, rule in declared_rules():
        place, holds, error = path, (~rule.when).cel, rule.general
        if rule.admits_first_release:  # which only the whole spec shows
            place, section = "spec", path.removeprefix("spec")
            holds = f"{holds.replace('self.', f'self{section}.')} || ({_IS_GVM_OF_0_1})"
            error = error.at(f"{section}.{error.field}".lstrip("."))
        message = f"{error.field or path.rpartition('.')[2]} {error.reason}; {error.fix}"
        by_path.setdefault(place, []).append(Validation(_with_stand_ins(holds, place), message))
    return {
        path: [each._replace(rule=compact(each.rule)) for each in path_rules] for path, path_rules in by_path.items()
    }


def _with_stand_ins(expression: str, place: str) -> str:
    """While a derived field is unset, the API server checks a rule with the default that its section has.

    A rule for which that value could refuse a valid job tests `has` first, and the operator checks it in full.
    """
    for path in DERIVED:
        section, _, name = path.rpartition(".")
        model = section_of(JobSpec.model_fields[to_snake(section)])
        assert model is not None
        default = model.model_fields[to_snake(name)].default
        field = f"self{f'spec.{path}'.removeprefix(place)}"
        if f"spec.{path}".startswith(f"{place}.") and isinstance(default, str | int | float):
            expression = _with_stand_in(expression, field, default)
    return expression


def _with_stand_in(expression: str, field: str, default: object) -> str:
    def replaced(use: re.Match[str]) -> str:
        if not use["choices"]:
            return f"(has({field}) ? {field} : {_literal(default)})"
        is_chosen = default in ast.literal_eval(use["choices"])
        return f"(!has({field}) || {use[0]})" if is_chosen else f"(has({field}) && {use[0]})"

    return re.sub(rf"(?<!has\(){re.escape(field)}\b( in (?P<choices>\[[^]]*]))?", replaced, expression)


def _literal(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else repr(value)


def compact(expression: str) -> str:
    """The same CEL without spaces around its operators, because kubectl apply limits the size of a definition."""
    return _TEXT_OR_OPERATOR.sub(lambda match: match["operator"] or match[0], expression)


def declared_rules(model: type[SpecPart] = JobSpec, path: str = "spec") -> Iterator[tuple[str, Rule]]:
    """The rules of a model and of the sections in it, each with the path of its section."""
    yield from ((path, rule) for rule in model.rules)
    for field in model.model_fields.values():
        if (section := section_of(field)) and issubclass(section, SpecPart):
            yield from declared_rules(section, f"{path}.{field.alias}{'[]' if field.default == () else ''}")


def _are_defaults(place: str, defaults: Mapping[str, Any]) -> Iterator[str]:
    for name, default in defaults.items():
        if name in DERIVED:  # the operator checks these, to save space
            continue
        if isinstance(default, dict):
            yield from _are_defaults(f"{place}.{name}", default)
        elif default is None:
            yield f"!has({place}.{name})"
        else:
            yield f"{place}.{name} == {_literal(default)}"


_IS_GVM_OF_0_1 = " && ".join(
    (
        "self.allocation.policy == 'gvm'",
        f"self.algorithm.name in {list(ALGORITHMS_OF_0_1)}",
        "(!has(self.allocation.samplesPerPrompt) "
        "|| self.allocation.samplesPerPrompt == double(int(self.allocation.samplesPerPrompt)))",
        *_are_defaults("self", LATER_FIELDS),
    )
)
"""Whether the operator reads policy gvm as gvm_paper if nothing else fits; see `job_file.earlier_releases`."""


def _name() -> Validation:
    longest = names.MAX_JOB_NAME
    return Validation(
        f"size(self.metadata.name) <= {longest} && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        f"metadata.name is not valid; use at most {longest} lower-case letters, digits and '-', starting with a letter",
    )
