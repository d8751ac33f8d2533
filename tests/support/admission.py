"""An API server as far as admission goes, for tests that have no cluster.

It fills in the schema's defaults, holds a job against the schema (unknown fields refused, as `kubectl apply` has it)
and against its rules, each in the order and with the typing of a real one.
"""

import copy
import re
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

import celpy
from celpy import celtypes
from jsonschema import Draft4Validator

Schema = dict[str, Any]
# https://kubernetes.io/docs/reference/using-api/cel/: what a field's name must not be as it is.
RESERVED = (
    "true",
    "false",
    "null",
    "in",
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
)
RESERVED += ("let", "loop", "package", "namespace", "return", "var", "void", "while")
KEEP = "x-kubernetes-preserve-unknown-fields"


class Refusal(NamedTuple):
    """Why a job is not admitted: where, and what is said; `rule` is that of a validation rule."""

    path: str
    message: str
    rule: str = ""


class ApiServer:
    """Admits or refuses jobs as the CustomResourceDefinition says."""

    def __init__(self, definition: Schema) -> None:
        self.schema: Schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
        # Metadata belongs to Kubernetes; a schema cannot speak of it.
        implied = {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            "metadata": {"type": "object", KEEP: True},
        }
        self._root = {**self.schema, "properties": {**self.schema["properties"], **implied}}
        self._validator = Draft4Validator(_strict(self._root))
        self._programs: dict[str, celpy.Runner] = {}
        self._results: dict[tuple[str, str, str], bool] = {}
        """By place, rule and what it reads: CEL is slow in Python, and the tests' jobs differ in a field or two."""

    def admit(self, job: Mapping[str, Any], old: Mapping[str, Any] | None = None) -> list[Refusal]:
        """Every reason to refuse a job that is created, or that is to replace an old one."""
        new, before = self.defaulted(job), self.defaulted(old) if old else None
        if old is None:
            del new["status"]  # not even its default counts when a job is created
        faults = [
            Refusal(fault.json_path.removeprefix("$."), fault.message) for fault in self._validator.iter_errors(new)
        ]
        # Only what has the right form can be looked at further.
        return faults or _doubles(new, self._root, "") or list(self.broken_rules(new, self._root, "", before))

    def defaulted(self, job: Mapping[str, Any]) -> dict[str, Any]:
        """A job with nulls dropped and defaults filled in."""
        manifest: dict[str, Any] = copy.deepcopy(dict(job))
        _fill_in(manifest, self._root)
        return manifest

    def nodes(self) -> list[tuple[str, Schema]]:
        """Path and schema of everything in a job, e.g. spec.evaluation.datasets[].name."""
        return list(nodes(self.schema, ""))

    def rules(self) -> list[tuple[str, str, str]]:
        """Path, expression and message of each rule."""
        return [
            (path, each["rule"], each["message"])
            for path, node in self.nodes()
            for each in node.get("x-kubernetes-validations", ())
        ]

    def broken_rules(self, new: Any, schema: Schema, path: str, old: Any = None) -> Iterator[Refusal]:
        """What the rules at a path and below say against a value, and against its change from an old one."""
        for place, value, node in _values(new, schema, path):
            if "x-kubernetes-validations" in node:
                # Only the whole job has an old self here: no rule below asks for one.
                yield from self._broken_at(place, node, value, old if place == "" else None)

    def _broken_at(self, place: str, node: Schema, value: Any, old: Any) -> Iterator[Refusal]:
        given = {"self": value} | ({} if old is None else {"oldSelf": old})
        activation: dict[str, Any] = {}
        for each in node["x-kubernetes-validations"]:
            rule = each["rule"]
            if "oldSelf" in rule and old is None:
                continue  # a rule on changes, where nothing is changed
            key = (place, rule, repr([_at(given, path) for path in _paths_read(rule)]))
            if key not in self._results:
                activation = activation or {name: _cel(whole, node) for name, whole in given.items()}
                self._results[key] = self._holds(rule, activation)
            if not self._results[key]:
                yield Refusal(place, each["message"], rule)

    def _holds(self, rule: str, activation: dict[str, Any]) -> bool:
        if rule not in self._programs:
            environment = celpy.Environment()
            functions = {"sum": lambda values: celtypes.IntType(sum(values)), "dyn": lambda value: value}
            self._programs[rule] = environment.program(environment.compile(rule), functions=functions)
        try:
            result = self._programs[rule].evaluate(activation)
        except celpy.CELEvalError:
            return False  # as the API server has it: a rule that fails refuses
        assert isinstance(result, celtypes.BoolType), rule
        return bool(result)


@cache
def _paths_read(rule: str) -> list[list[str]]:
    """The fields on which a rule's result depends, without the names of methods."""
    return [path.split(".") for path in re.findall(r"\b(?:self|oldSelf)(?:\.\w+\b(?!\())*", rule)]


def _at(value: Any, path: list[str]) -> tuple[int, Any]:
    """How much of a path exists, and the value at its end."""
    for depth, name in enumerate(path):
        if not isinstance(value, dict) or name.strip("_") not in value:
            return depth, None
        value = value[name.strip("_")]
    return len(path), value


def nodes(node: Schema, path: str) -> Iterator[tuple[str, Schema]]:
    """Every node of a schema, with its path such as spec.evaluation.datasets[].name."""
    yield path, node
    for name, child in node.get("properties", {}).items():
        yield from nodes(child, f"{path}.{name}".lstrip("."))
    if isinstance(node.get("items"), dict):
        yield from nodes(node["items"], f"{path}[]")
    if isinstance(node.get("additionalProperties"), dict):
        yield from nodes(node["additionalProperties"], f"{path}.*")


def _values(value: Any, node: Schema, path: str) -> Iterator[tuple[str, Any, Schema]]:
    yield path, value, node
    if isinstance(value, dict):
        for name, child in node.get("properties", {}).items():
            if name in value:
                yield from _values(value[name], child, f"{path}.{name}".lstrip("."))
    if isinstance(value, list):
        for each in value:
            yield from _values(each, node["items"], f"{path}[]")


def _fill_in(value: Any, node: Schema) -> None:
    if isinstance(value, dict):
        for name, child in node.get("properties", {}).items():
            if value.get(name) is None:
                value.pop(name, None)
                if "default" in child:
                    value[name] = copy.deepcopy(child["default"])
            else:
                _fill_in(value[name], child)
    if isinstance(value, list):
        for each in value:
            _fill_in(each, node.get("items", {}))


def _strict(node: Schema) -> Schema:
    """The schema for a validator of JSON schemas, which knows nothing of Kubernetes' own words."""
    result = {key: value for key, value in node.items() if not key.startswith("x-") and key != "default"}
    if node.get("x-kubernetes-int-or-string"):
        result["type"] = ["integer", "string"]
    for key in ("items", "additionalProperties"):
        if key in node:
            result[key] = _strict(node[key])
    if "properties" in node:
        result["properties"] = {name: _strict(child) for name, child in node["properties"].items()}
        result["additionalProperties"] = bool(node.get(KEEP))
    return result


def _doubles(value: Any, node: Schema, path: str) -> list[Refusal]:
    """Entries of a list by names of which two have the same, or of a set of which two are the same."""
    refusals = []
    for place, each, its_node in _values(value, node, path):
        for key in its_node.get("x-kubernetes-list-map-keys", ()) if isinstance(each, list) else ():
            keys = [entry.get(key) for entry in each if isinstance(entry, dict)]
            refusals += [Refusal(place, f"duplicate {key} {name!r}") for name in {k for k in keys if keys.count(k) > 1}]
        if its_node.get("x-kubernetes-list-type") == "set" and len(set(each)) < len(each):
            refusals.append(Refusal(place, "duplicate entry"))
    return refusals


def _cel(value: Any, node: Schema) -> Any:
    """A value in CEL's types, as its schema has them: 1 is a double where the schema says number."""
    if isinstance(value, dict):
        fields = node.get("properties", {})
        inner = node.get("additionalProperties", {})
        return celtypes.MapType(
            {
                celtypes.StringType(f"__{name}__" if name in RESERVED and fields else name): _cel(
                    each, fields.get(name, inner)
                )
                for name, each in value.items()
            }
        )
    if isinstance(value, list):
        return celtypes.ListType([_cel(each, node.get("items", {})) for each in value])
    if node.get("type") == "number":
        return celtypes.DoubleType(value)
    return celpy.json_to_cel(value)
