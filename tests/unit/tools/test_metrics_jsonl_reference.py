"""docs/metrics-jsonl.md: fresh, and complete for the lines that runs have written."""

import json
import re
import tarfile
from typing import get_args

import pytest
from earlier_releases import ARCHIVES, ROOT, release_of
from tools.metrics_jsonl_reference import text

from gvm_api.iteration import IterationRecord, RejectionCause
from gvm_runs.figures.stages import STAGES

PAGE = (ROOT / "docs/metrics-jsonl.md").read_text()


def types_by_key(section):
    return dict(re.findall(r"^\| `(\w+)` \| (.+?) \| .+ \|$", section, flags=re.MULTILINE))


LINE, *_NESTED = PAGE.split("\n### ")
OBJECTS = {section.partition("\n")[0]: types_by_key(section) for section in _NESTED}


def undocumented(recorded, types):
    """The keys of a recorded object, and of the objects in it, that their tables lack."""
    missing = recorded.keys() - types.keys()
    for key in recorded.keys() & types.keys():
        if recorded[key] and (link := re.search(r"\[(\w+)\]\(#", types[key])):
            for child in recorded[key].values() if types[key].startswith("map") else [recorded[key]]:
                missing |= {f"{key}.{inner}" for inner in undocumented(child, OBJECTS[link[1]])}
    return missing


def test_the_committed_page_is_what_make_generate_writes():
    assert text() == PAGE, "run `make generate`"


@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
def test_every_key_of_a_recorded_run_is_listed(archive):
    with tarfile.open(archive) as packed:
        lines = [json.loads(line) for line in packed.extractfile("run/metrics.jsonl")]
    assert len(lines) > 1
    upgrading = (ROOT / "docs/api-policy.md").read_text()
    retired = set(re.findall(r"`(\w+)`", upgrading.partition("may also have")[2].partition("\n")[0]))
    assert [undocumented(line, types_by_key(LINE)) - retired for line in lines] == [set()] * len(lines)


def test_keys_that_these_runs_lack_are_listed_too():
    assert list(types_by_key(LINE)) == list(IterationRecord.model_fields)
    assert [name for name in (*STAGES, *get_args(RejectionCause)) if f"`{name}`" not in LINE] == []


def test_types_are_those_of_json():
    types = types_by_key(LINE)
    assert (types["step"], types["loss"], types["seconds"]) == ("integer", "number", "map to number")
    assert types["eval"] == "map to [EvaluationScore](#evaluationscore)"
    assert OBJECTS["EvaluationScore"]["reward_interval"] == "[number, number]"
    assert "None" not in PAGE
