"""The generated CustomResourceDefinition: fresh, structural, small, and true to the models."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tools.crd.definition import definition
from tools.crd.rules import compact
from tools.crd.structural import structural

from gvm_api import yaml_format
from gvm_api.spec import JobSpec

ROOT = Path(__file__).parents[3]
FILE = ROOT / "crds/gvmtrainingjobs.yaml"


def schema() -> dict[str, Any]:
    openapi_schema: dict[str, Any] = definition()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return openapi_schema


def nodes(node: dict[str, Any], path: str) -> Iterator[tuple[str, dict[str, Any]]]:
    yield path, node
    for name, child in node.get("properties", {}).items():
        yield from nodes(child, f"{path}.{name}")
    for key in ("items", "additionalProperties"):
        if isinstance(node.get(key), dict):
            yield from nodes(node[key], f"{path}.{key}")


def test_the_committed_file_is_what_make_generate_writes() -> None:
    assert FILE.read_text() == yaml_format.dump(definition(), width=200), "run `make generate`"


def test_every_node_has_one_type_and_no_reference() -> None:
    for path, node in nodes(schema(), ""):
        assert ("type" in node) != node.get("x-kubernetes-int-or-string", False), path
        assert not node.keys() & {"$ref", "$defs", "anyOf", "oneOf", "title", "const", "prefixItems"}, path
        # Not nullable: the API server then drops a null, as if the field were left out.
        assert "nullable" not in node, path
        assert "\n" not in node.get("description", ""), path  # kubectl explain breaks lines itself
        if node.get("type") == "array":
            assert "items" in node, path
        for key in ("exclusiveMinimum", "exclusiveMaximum"):
            assert node.get(key, True) is True, path


def test_every_field_of_the_spec_is_described() -> None:
    spec = schema()["properties"]["spec"]
    undescribed = [
        path
        for path, node in nodes(spec, "spec")
        if "description" not in node and not path.endswith((".items", ".additionalProperties"))
    ]
    assert undescribed == []


def test_every_list_declares_its_merge_type_and_required_keys() -> None:
    merged = {}
    for path, node in nodes(schema(), ""):
        if node.get("type") == "array":
            keys = node.get("x-kubernetes-list-map-keys", [])
            of_words = "set" if path.endswith(".reportTo") else "atomic"
            assert node["x-kubernetes-list-type"] == ("map" if keys else of_words), path
            assert set(keys) <= set(node["items"].get("required", [])), path
            assert all("default" not in node["items"]["properties"][key] for key in keys), path
            merged[path.removeprefix(".properties")] = keys
    assert merged[".status.conditions"] == ["type"]
    assert merged[".spec.evaluation.datasets"] == ["name"]
    assert merged[".spec.learner.env"] == merged[".spec.learner.volumes"] == ["name"]
    assert merged[".spec.learner.volumeMounts"] == ["mountPath"]
    assert merged[".spec.learner.tolerations"] == merged[".spec.learner.adamBetas"] == []


def test_every_column_shows_a_field_of_its_type() -> None:
    known = dict(nodes(schema(), ""))
    (version,) = definition()["spec"]["versions"]
    columns = version["additionalPrinterColumns"]
    assert [c["name"] for c in columns if "priority" not in c] == (
        ["Phase", "Finding", "Iteration", "Accuracy", "Reward", "Accept", "Rollout", "Learner", "Age"]
    )
    assert [c["name"] for c in columns if c.get("priority") == 1] == ["Restarts", "Message"]
    for column in columns:
        if column["name"] != "Age":
            path = re.sub(r"\[\?\(.*\)\]", ".items", column["jsonPath"])
            assert known[path]["type"] == column["type"]


def test_every_default_is_complete_and_passes_validation_rules(api_server: Any) -> None:
    # An API server holds the default of an object against its schema and rules before it fills anything in.
    checked = 0
    for path, node in nodes(schema()["properties"]["spec"], "spec"):
        if "default" in node and "properties" in node:
            filled = {name: child["default"] for name, child in node["properties"].items() if "default" in child}
            assert node["default"] == filled, path
            assert list(api_server.broken_rules(node["default"], node, path)) == [], path
            checked += 1
    assert checked >= 12


def test_it_is_small_enough_for_kubectl_apply() -> None:
    """kubectl keeps it in an annotation of up to 256 KiB, as compact JSON in which &, < and > take six bytes."""
    stored = json.dumps(definition(), separators=(",", ":"))
    assert len(stored) + 5 * sum(map(stored.count, "&<>")) < 200 * 1024


def test_the_api_server_only_fills_in_what_kubernetes_needs_and_what_is_empty() -> None:
    defaults = {path: node["default"] for path, node in nodes(schema(), "") if "default" in node}
    assert {path: value for path, value in defaults.items() if value != [] and not isinstance(value, dict)} == {
        ".spec.rollout.replicas": 1,
        ".spec.suspend": False,
    }
    assert {path: value for path, value in defaults.items() if path.startswith(".status")} == {
        ".status": {"observedGeneration": -1}
    }
    assert not defaults.keys() & {".spec.rollout.stop", ".spec.reward.parts", ".spec.learner.deepspeed"}


def test_bounds_and_int_or_string_values_use_kubernetes_syntax() -> None:
    properties = structural(JobSpec.model_json_schema())["properties"]
    assert properties["learner"]["properties"]["learningRate"]["minimum"] == 0
    assert properties["learner"]["properties"]["learningRate"]["exclusiveMinimum"] is True
    assert properties["model"]["properties"]["revision"].keys() == {"type", "description", "maxLength"}
    assert properties["runPolicy"]["properties"]["backoffLimit"]["maximum"] == 1000
    limits = properties["rollout"]["properties"]["resources"]["properties"]["limits"]
    amount = limits["additionalProperties"]
    assert (limits["maxProperties"], amount["x-kubernetes-int-or-string"], amount["minimum"]) == (32, True, 0)
    assert amount["pattern"] == properties["storage"]["properties"]["size"]["pattern"]
    assert re.search(amount["pattern"], "1.5Gi")
    assert not re.search(amount["pattern"], "16 GB")
    assert properties["rollout"]["properties"]["podTemplate"]["x-kubernetes-preserve-unknown-fields"] is True
    assert properties["learner"]["properties"]["zeroStage"]["enum"] == [0, 1, 2, 3]


def test_rules_lose_their_spaces_except_inside_texts() -> None:
    rule = "!has(self.a) || self.a in ['x, y', 'it\\'s == so'] && (self.b >= 1 ? self.c != \"a || b\" : false)"
    assert compact(rule) == "!has(self.a)||self.a in ['x, y','it\\'s == so']&&(self.b>=1?self.c!=\"a || b\":false)"
    assert compact("self.a in ['x'] && self.b == ' in [1]'") == "self.a=='x'&&self.b==' in [1]'"
