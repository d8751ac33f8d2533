"""The CEL with which the API server validates a job, generated from the rules of the models."""

import ast
import re
from collections.abc import Iterator

from pydantic.alias_generators import to_snake

from gvm_api import names
from gvm_api.base import SpecPart, section_of
from gvm_api.rule import Rule
from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import DERIVED
from tools.crd import immutability, retired
from tools.crd.immutability import Validation
from tools.crd.structural import Schema

_TEXT_OR_OPERATOR = re.compile(r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"| ?(?P<operator>\|\||&&|[=!<>]=|[?:,]) """)


def rules(job: Schema) -> dict[str, list[Validation]]:
    """All rules by the path of the value that is `self`, e.g. spec.evaluation.datasets[]. "" is the whole job."""
    by_path = {"": [_name(), *retired.rules(job), *immutability.rules(job)]}
    for path, rule in declared_rules():
        holds, error = _with_stand_ins((~rule.when).cel, path), rule.general
        message = f"{error.field or path.rpartition('.')[2]} {error.reason}; {error.fix}"
        by_path.setdefault(path, []).append(Validation(retired.excusing(holds, path), message))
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


def _name() -> Validation:
    longest = names.MAX_JOB_NAME
    return Validation(
        f"size(self.metadata.name) <= {longest} && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        f"metadata.name is not valid; use at most {longest} lower-case letters, digits and '-', starting with a letter",
    )
