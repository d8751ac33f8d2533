"""The CRD's validation rules, evaluated: they admit what the models accept, and refuse what the models refuse.

tests/cluster/test_admission.py asks a real API server the same.
"""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from job_cases import (
    BAD,
    FROZEN,
    FROZEN_FIELDS,
    GOOD,
    GOOD_CHANGES,
    MUTABLE_VALUES,
    RETIRED_SPECS,
    RUNNING,
    WRITTEN_OUT,
    Changes,
    job_with,
)
from tools.crd.defaults import stand_ins
from tools.crd.immutability import fields as declared_fields
from tools.crd.immutability import rule_names

from gvm_api.job_file.changes import WHILE_SUSPENDED
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import is_stated, section_at
from gvm_api.spec.defaults import DERIVED

NAMES = rule_names()


def changes_refused(api_server: Any, new: dict[str, Any], old: dict[str, Any]) -> list[str]:
    """The names in the messages of the rules that refuse a change."""
    refusals = api_server.admit(new, old)
    return [refusal.message.partition(" cannot be changed")[0] for refusal in refusals if "oldSelf" in refusal.rule]


@pytest.mark.parametrize("path", GOOD, ids=[path.name for path in GOOD])
def test_every_good_job_is_admitted(api_server: Any, path: Path) -> None:
    job = yaml.safe_load(path.read_text())
    validate_job(job)
    assert api_server.admit(job) == []
    assert api_server.admit(job, old=job) == []


@pytest.mark.parametrize("changes", GOOD_CHANGES, ids=str)
def test_what_the_models_accept_is_admitted(api_server: Any, changes: Changes) -> None:
    job = job_with(changes)
    validate_job(job)
    assert api_server.admit(job) == []


@pytest.mark.parametrize(("changes", "path", "words"), BAD, ids=[f"{path}:{words}" for _, path, words in BAD])
def test_what_the_models_refuse_is_refused_by_the_rule_that_mirrors_the_check(
    api_server: Any, changes: Changes, path: str, words: str
) -> None:
    job = job_with(changes)
    with pytest.raises(InvalidJobError):
        validate_job(job)
    assert (path, True) in [(refusal.path, words in refusal.message) for refusal in api_server.admit(job)]


@pytest.mark.parametrize(("where", "value", "names"), FROZEN, ids=[where for where, _, _ in FROZEN])
def test_immutable_field_cannot_change_after_the_job_starts(
    api_server: Any, where: str, value: Any, names: str
) -> None:
    changed = job_with({where: value}, WRITTEN_OUT)
    assert names in changes_refused(api_server, changed, WRITTEN_OUT)
    assert names in changes_refused(api_server, WRITTEN_OUT, changed)
    for status in (None, {"phase": "Pending"}):
        assert changes_refused(api_server, {**changed, "status": status}, {**WRITTEN_OUT, "status": status}) == []
    may_change = names in [NAMES[path] for path, affects in declared_fields() if affects <= WHILE_SUSPENDED]
    suspended = job_with({"spec/suspend": True}, WRITTEN_OUT)
    assert (names not in changes_refused(api_server, changed, suspended)) == may_change


def test_while_the_stored_spec_is_not_the_run_s_only_the_controller_is_fixed(api_server: Any) -> None:
    stored = job_with({"status/specDiffers": True}, RUNNING)
    changed = job_with({"spec/learner/learningRate": 0.5, "spec/managedBy": "kueue.x-k8s.io/multikueue"}, stored)
    assert changes_refused(api_server, changed, stored) == ["spec.managedBy"]


@pytest.mark.parametrize("where", MUTABLE_VALUES)
def test_change_to_a_mutable_field_of_a_running_job_is_admitted(api_server: Any, where: str) -> None:
    changed = job_with({where: MUTABLE_VALUES[where]}, RUNNING)
    assert api_server.admit(changed, RUNNING) == []
    assert api_server.admit(RUNNING, changed) == []


def test_a_default_may_be_written_out_or_left_out_while_the_job_runs(api_server: Any) -> None:
    optional = {"spec/model/lora": {}, "spec/code": {}, "spec/sft/steps": 1, "spec/storage/mirror/url": "s3://a/b"}
    short = job_with(optional, RUNNING)
    spec = validate_job(short).spec
    places = {path: path.replace(".", "/") for path in stand_ins() if section_at(spec, path.removeprefix("spec."))}
    left_out = {path for path in places if not is_stated(spec, path.removeprefix("spec."))}
    fixed = {places[path]: stand_ins()[path] for path in left_out if path.removeprefix("spec.") not in DERIVED}
    as_stored_earlier = job_with(fixed, short)
    assert len(fixed) > 70
    assert api_server.admit(short, as_stored_earlier) == api_server.admit(as_stored_earlier, short) == []


def test_every_field_is_classified_as_mutable_or_immutable(api_server: Any) -> None:
    spec = api_server.schema["properties"]["spec"]["properties"]
    frozen = {tuple(where.split("/")[1:]) for where, _, _ in FROZEN}
    mutable = {tuple(where.split("/")[1:]) for where in MUTABLE_VALUES}
    for section, fields in FROZEN_FIELDS.items():
        assert {(section, name) for name in spec[section]["properties"]} == {
            *((section, name) for name in fields),
            *(place for place in mutable if place[0] == section),
        }
    assert {place[0] for place in frozen | mutable} == set(spec)


def test_each_field_that_may_not_change_at_any_time_has_a_rule_that_notices_a_change(api_server: Any) -> None:
    old = job_with({"spec/algorithm/teacher/path": "t", "spec/environment/agent": "a:b"}, RUNNING)
    nodes = dict(api_server.nodes())
    examples = {"string": "other", "integer": 7, "number": 1.5, "array": ["a:b"], "object": {"a": "b"}}
    special = {"clipLow": 0.5, "class": "a:c", "agent": "a:c", "replay": {"maxAge": 7}, "ignore": ["case"]}
    special["models"] = {"judge": "external"}
    sections = ("spec.reward.", "spec.environment.", "spec.algorithm.", "spec.weightSync.")  # FROZEN has the others
    others = {"string": "former", "integer": 8, "number": 2.5, "array": [], "object": {}}
    special_others = {"class": "a:d", "agent": "a:d", "replay": {"maxAge": 8}}

    def with_field(path: str, value: Any) -> dict[str, Any]:
        if "[]" in path:
            return job_with({"spec/reward/parts": [{"name": "a", path.rpartition(".")[2]: value}]}, old)
        return job_with({path.replace(".", "/"): value}, old)

    for path in (path for path, _ in declared_fields() if path.startswith(sections)):
        node, name = nodes[path], path.rpartition(".")[2]
        default = stand_ins().get(path)
        choices = node.get("enum") or [special.get(name) or examples.get(node["type"], not default)]
        value = next(each for each in reversed(choices) if each != default)
        other = choices[0] if len(choices) > 1 and choices[0] != value else others.get(node["type"], not value)
        other = default if default is not None else special_others.get(name, other)
        before, after = (with_field(path, each) for each in (other, value))
        assert NAMES[path] in changes_refused(api_server, after, before), path


def test_no_rule_is_dead(api_server: Any) -> None:
    retired = [{f"spec/{at}/{name}": spec[at][name] for at in spec for name in spec[at]} for spec, _ in RETIRED_SPECS]
    refused = [*(changes for changes, _, _ in BAD), *retired]
    refusals = [refusal for changes in refused for refusal in api_server.admit(job_with(changes))]
    broken = {(refusal.path, refusal.rule) for refusal in refusals if refusal.rule}
    assert {(path, rule) for path, rule, _ in api_server.rules() if "oldSelf" not in rule} - broken == set()
    assert len(api_server.rules()) > 60


def test_every_rule_s_message_begins_with_a_field_s_name_and_says_what_to_do(api_server: Any) -> None:
    fields = {path.rpartition(".")[2].removesuffix("[]") for path, _ in api_server.nodes()} | {"metadata"}
    for _, _, message in api_server.rules():
        assert message.split()[0].split(".")[-1 if "cannot be changed" in message else 0] in fields, message
        assert re.search(r"; (set|raise|lower|write|use|remove|give|add|change|round|run|choose|move)\b", message), (
            message
        )
        assert "\n" not in message


def selects(path: str, rule: str) -> list[tuple[str, str]]:
    """What a rule at a path asks for: as it is written, e.g. .__function__, and its path in the job."""
    field_paths = re.findall(r"\b(?:self|oldSelf)((?:\.\w+)+)(?![\w(])", rule)
    names = [re.sub(r"__(\w+?)__", r"\1", select) for select in field_paths]
    return [(select, f"{path}{name}".lstrip(".")) for select, name in zip(field_paths, names, strict=True)]


def test_every_rule_speaks_of_fields_that_the_schema_has(api_server: Any) -> None:
    known = {"metadata.name", *(path for path, _ in api_server.nodes())}
    asked_for = {place for path, rule, _ in api_server.rules() for _, place in selects(path, rule)}
    assert asked_for - known == set()
    assert {"spec.reward.function", "spec.rollout.image", "status.startTime"} <= asked_for


def test_rules_guard_optional_fields_with_has(api_server: Any) -> None:
    known = dict(api_server.nodes())
    checked = 0
    for path, rule, _ in api_server.rules():
        for select, place in selects(path, rule):
            parent, _, name = place.rpartition(".")
            if place == "metadata.name" or "default" in known[place] or name in known[parent].get("required", ()):
                continue
            assert re.search(rf"has\((self|oldSelf){select}\)", rule), (path, rule)
            checked += 1
    assert checked > 10
