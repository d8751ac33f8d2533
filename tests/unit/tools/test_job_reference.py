"""docs/job-reference.md: fresh, complete, and tables that a reader of Markdown sees as tables."""

import re
from pathlib import Path
from typing import Any

from tools.job_reference import MAIN_FIELDS, text

FILE = Path(__file__).parents[3] / "docs/job-reference.md"
ROLES = ("rollout", "learner", "allocator")


def tables() -> dict[str, list[list[str]]]:
    """Rows of cells by the section that they stand in, heads and rules left out."""
    rows_by_section: dict[str, list[list[str]]] = {}
    for section in text().split("\n## ")[1:]:
        rows = [re.split(r"(?<!\\) \| ", line[2:-2]) for line in section.splitlines() if line.startswith("|")]
        rows_by_section[section.splitlines()[0]] = rows[2:]
        assert len({len(row) for row in rows}) <= 1, "every row has the cells of its head"
    return rows_by_section


def test_the_committed_page_is_what_make_generate_writes() -> None:
    assert FILE.read_text() == text(), "run `make generate`"


def test_every_field_is_listed_in_its_section_with_type_default_and_meaning(api_server: Any) -> None:
    fields_by_section = {name: {row[0].strip("`"): row[1:] for row in rows} for name, rows in tables().items()}
    checked, nodes = 0, dict(api_server.nodes())
    for path, node in nodes.items():
        section, _, field = path.removeprefix("spec.").partition(".")
        if not path.startswith("spec.") or not field or field.endswith(("[]", ".*")):
            continue
        if re.search(r"(env|volumes|volumeMounts)\[\]|podTemplate\.", field):
            continue  # pieces of the Kubernetes API, which are documented there
        if node.get("description") == "Retired.":
            assert field not in fields_by_section[f"spec.{section}"]
            continue
        row = (
            fields_by_section[f"spec.{section}"].get(field)
            or fields_by_section["Pod settings" if section in ROLES else "Two stages"][field]
        )
        if same := re.fullmatch(r"As `(\w+)\.(\S+)`\.", row[2]):
            row = fields_by_section[f"spec.{same[1]}"][same[2]]
        described = nodes.get(node["description"].removeprefix("As ").removesuffix("."), node)
        assert row[2] == " ".join(described["description"].split()).replace("|", "\\|"), path
        checked += 1
    assert checked > 120
    assert fields_by_section["spec.algorithm"]["baseline"][0] == "`group`, `weighted`"
    assert fields_by_section["spec.reward"]["parts[].url"] == ["string", "–", "As `reward.url`."]
    assert fields_by_section["spec.model"]["path"][:2] == ["string", "**required**"]
    assert fields_by_section["spec.model"]["revision"][:2] == ["string", "–"]
    assert fields_by_section["spec.algorithm"]["dualClip"][:2] == ["number > 1", "`3.0`"]
    assert fields_by_section["spec.allocation"]["prior"][:2] == ["object", "as below"]
    assert fields_by_section["spec.storage"]["size"][0] == "quantity"
    assert fields_by_section["spec.storage"]["keepLast"][1] == "`2`"
    assert fields_by_section["Pod settings"]["resources.limits"][:2] == ["map to quantity", "`{}`"]
    assert fields_by_section["spec.learner"]["zeroStage"][0] == "`0`, `1`, `2`, `3`"
    assert "gradNorm.source" in fields_by_section["Two stages"].keys() - fields_by_section["spec.allocation"].keys()
    assert fields_by_section["status"]["roles[].summary"] == ["string", "ready/desired, for kubectl's table."]


def test_the_fields_that_are_listed_first_exist(api_server: Any) -> None:
    assert {f"spec.{path}" for path in MAIN_FIELDS} <= {path for path, _ in api_server.nodes()}


def test_what_may_change_is_listed() -> None:
    page = text()
    any_time, suspended = page.rpartition("## Changing a running job")[2].split("While the job is")
    assert "`spec.rollout.replicas`" in any_time
    assert ("`spec.reward.url`" in any_time, "`spec.reward.url`" in suspended) == (False, True)
    assert "cannot be changed after" not in page


def test_what_does_not_combine_is_listed() -> None:
    assert ["`environment`", "does not work with images"] in [row[:2] for row in tables()["What does not combine"]]


def test_it_has_the_defaults_of_entries_of_lists():
    assert "| `sources[].weight` | number > 0 | `1.0` |" in text()
