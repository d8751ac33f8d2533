"""docs/api-policy.md: the golden job file has every field, and later releases read from it what it says."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gvm_api import yaml_format
from gvm_api.load import load_job
from gvm_operator.definition.crd import schema

GOLDEN = Path(__file__).parents[2] / "golden" / "job.v1alpha1.yaml"
ELSEWHERE = {"reward.function", "storage.volume", "runPolicy.suspend"}
"""Fields that exclude others of the file, and old spellings."""


def fields(node: dict[str, Any], path: str = "") -> Iterator[str]:
    if "properties" in node and "x-kubernetes-preserve-unknown-fields" not in node:
        for name, child in node["properties"].items():
            yield from fields(child, f"{path}.{name}".lstrip("."))
    else:
        yield path


def at(value: Any, path: str) -> Any:
    for name in path.split("."):
        value = value[name] if isinstance(value, dict) and name in value else None
    return value


def test_the_golden_job_has_every_field() -> None:
    (written,) = yaml_format.load_all(GOLDEN.read_text())
    missing = {path for path in fields(schema()["properties"]["spec"]) if at(written["spec"], path) is None}
    assert missing - ELSEWHERE == set(), f"add them to {GOLDEN}"


def test_a_job_of_an_earlier_release_says_what_it_said() -> None:
    (written,) = yaml_format.load_all(GOLDEN.read_text())
    read = load_job(GOLDEN).spec.model_dump(mode="json", exclude_none=True)
    known = [path for path in fields(schema()["properties"]["spec"]) if at(written["spec"], path) is not None]
    assert len(known) > 120
    assert {path: at(read, path) for path in known} == {path: at(written["spec"], path) for path in known}
    assert written["spec"].keys() <= read.keys()
