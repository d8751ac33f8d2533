"""docs/api-policy.md: its Python names exist, and the golden job file has every field and is read as it is written."""

import importlib
import importlib.util
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tools.crd.definition import schema

from gvm_api import env, yaml_format
from gvm_api.load import load_job
from gvm_api.migrations.table import RETIRED

GOLDEN = Path(__file__).parents[2] / "golden" / "job.v1alpha1.yaml"
ELSEWHERE = {
    *(f"reward.{name}" for name in ("arguments", "url", "headers", "retries", "parts", "acceptBy")),
    *(f"allocation.knownRates.{name}" for name in ("column", "path", "samples")),
    *(f"algorithm.teacher.{name}" for name in ("path", "revision", "url", "model", "weight", "clip", "sizeRatio")),
    "algorithm.advantage",
    "algorithm.samplesPerIteration",
    "code.volume",
    "dataset.sources",
    *("dataset.imageField", "dataset.imageHosts", "dataset.maxImagePixels", "model.processorKwargs"),
    *("environment.agent", "environment.models"),
    *("evaluation.metric", "evaluation.stop.atReward"),
    "reward.function",
    "reward.ignore",
    "reward.requireOrder",
    "reward.scope",
    "reward.signature",
    *(
        f"sft.{name}"
        for name in (
            "responseField",
            "contextFields",
            "reasoningField",
            "verdictFields",
            "steps",
            "batchSize",
            "learningRate",
        )
    ),
    *(f"sft.dataset.{name}" for name in ("path", "config", "split", "limit")),
    *(f"sft.dataset.{name}Field" for name in ("prompt", "answer", "id", "image")),
    "storage.volume",
    "runPolicy.suspend",
}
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
    assert missing - ELSEWHERE - {row.path for row in RETIRED if not row.values} == set(), f"add them to {GOLDEN}"


def test_job_of_an_earlier_release_keeps_its_values() -> None:
    (written,) = yaml_format.load_all(GOLDEN.read_text())
    read = load_job(GOLDEN).spec.model_dump(mode="json", exclude_none=True)
    known = [path for path in fields(schema()["properties"]["spec"]) if at(written["spec"], path) is not None]
    assert len(known) > 120
    assert {path: at(read, path) for path in known} == {path: at(written["spec"], path) for path in known}
    assert written["spec"].keys() <= read.keys()


POLICY = (Path(__file__).parents[3] / "docs/api-policy.md").read_text()


def test_every_public_python_name_can_be_imported() -> None:
    rows = [re.findall(r"`([\w.]+)`", line) for line in POLICY.splitlines() if line.startswith("| `gvm_")]
    assert sum(len(names) for _, *names in rows) >= 26
    for module, *names in rows:
        for name in names:
            owner, _, member = name.partition(".")
            public_object = getattr(importlib.import_module(module), owner)
            declared = {
                field for base in getattr(public_object, "__mro__", ()) for field in inspect.get_annotations(base)
            }
            assert not member or member in declared or hasattr(public_object, member), name


def test_the_public_programs_and_their_variables_exist() -> None:
    programs, variables = re.findall(r"`python -m ([\w.]+)`", POLICY), re.findall(r"`(GVM_\w+)`", POLICY)
    assert (len(programs), len(variables)) == (3, 4)
    for program in programs:
        assert importlib.util.find_spec(program if "." in program else f"{program}.__main__"), program
    assert set(variables) <= {value for value in vars(env).values() if isinstance(value, str)}
