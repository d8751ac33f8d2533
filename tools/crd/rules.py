"""The CEL with which the API server validates a job, generated from the rules of the models."""

import ast
import re
from collections.abc import Iterator

from gvm_api import names
from gvm_api.base import SpecPart, section_of
from gvm_api.rule import Rule
from gvm_api.spec import JobSpec
from tools.crd import immutability, retired
from tools.crd.defaults import or_else, stand_ins
from tools.crd.immutability import Validation
from tools.crd.structural import Schema

_TEXT = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*\""""
_TEXT_OR_OPERATOR = re.compile(rf"{_TEXT}| ?(?P<operator>\|\||&&|[=!<>]=|[?:,<+*]) ")
_TEXT_OR_SINGLE_CHOICE = re.compile(rf"{_TEXT}| in \[(?P<choice>[^],]+)]")


def rules(job: Schema) -> dict[str, list[Validation]]:
    """All rules by the path of the value that is `self`, e.g. spec.evaluation.datasets[]. "" is the whole job."""
    by_path = {"": [_name(), *retired.rules(job), *immutability.rules()]}
    for path, rule in declared_rules():
        holds, error = _with_stand_ins((~rule.when).cel, path), rule.general
        message = f"{error.field or path.rpartition('.')[2]} {error.reason}; {error.fix}"
        by_path.setdefault(path, []).append(Validation(retired.excusing(holds, rule.when.cel, path), message))
    return {
        path: [each._replace(rule=compact(each.rule)) for each in path_rules] for path, path_rules in by_path.items()
    }


def _with_stand_ins(expression: str, place: str) -> str:
    """While a field is unset, the API server checks a rule with the default that its section has.

    A rule for which that value could refuse a valid job tests `has` first, and the operator checks it in full. So does
    a rule about a list or a map.
    """
    for path, default in stand_ins().items():
        if path.startswith(f"{place}.") and not isinstance(default, list | dict):
            expression = _with_stand_in(expression, f"self{path.removeprefix(place)}", path)
    return expression


def _with_stand_in(expression: str, field: str, path: str) -> str:
    def replaced(use: re.Match[str]) -> str:
        if use["guard"]:
            return use[0]
        if not use["choices"]:
            return or_else(field, path, stand_ins()[path])
        is_chosen = stand_ins()[path] in ast.literal_eval(use["choices"])
        return f"(!has({field}) || {use[0]})" if is_chosen else f"(has({field}) && {use[0]})"

    name = re.escape(field)
    guard = rf"(?<!!)has\({name}\) && (size|double|!)?\(?"
    return re.sub(rf"(?P<guard>{guard})?(?<!has\(){name}\b( in (?P<choices>\[[^]]*]))?", replaced, expression)


def compact(expression: str) -> str:
    """The same CEL in fewer characters, because kubectl apply limits the size of a definition."""
    expression = _TEXT_OR_SINGLE_CHOICE.sub(lambda it: f"=={it['choice']}" if it["choice"] else it[0], expression)
    return _TEXT_OR_OPERATOR.sub(lambda it: it["operator"] or it[0], expression)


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
