"""Copies of a job hide by place, whatever the names are, and still tell whether a setting has changed."""

import hashlib
import json
from pathlib import Path
from unittest import mock

import pytest
import yaml
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from job_cases import job_with

from gvm_api.job_file import changes, copies
from gvm_api.job_file.copies import may_be_same, public, texts_in
from gvm_api.job_file.resolution import resolve
from gvm_api.keys import HIDDEN, slow_digest
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec.affects import Affects
from gvm_runs.inputs import EvaluationInput

SALT = "0123abcd"
NAMES = st.sampled_from(["pwd", "secret", "score_key", "value", "name", "env", "valueFrom", "a.b", "api_key", "rubric"])
TEXTS = st.text('ab !=:/@?\n"é', max_size=30).map("MADEUP{}".format)
NUMBERS = st.integers(-5, 5) | st.booleans()


def nested(leaves):
    return st.recursive(leaves, lambda each: st.lists(each, max_size=4) | st.dictionaries(NAMES, each), max_leaves=8)


ARGUMENTS = st.dictionaries(NAMES, nested(TEXTS | NUMBERS), min_size=1, max_size=4)


@pytest.fixture(scope="module", autouse=True)
def _fast_digests():
    with mock.patch.object(copies, "slow_digest", lambda *texts: hashlib.sha256(str(texts).encode()).hexdigest()[:12]):
        yield


def job_of(arguments, part=None, **changed):
    judge = {"type": "python", "function": "rewards:judge", "arguments": arguments}
    return job_with({"spec/reward": {"parts": [judge | {"name": part}]} if part else judge, **changed})


def worst_change(before, now):
    specs = (validate_job(job, is_recorded=True).spec for job in (before, now))
    return max((change.affects for change in changes.differences(*specs)), default=Affects.NOTHING)


PARTS = st.sampled_from([None, "judge", "arguments", "secret"])


@settings(max_examples=40)
@given(
    ARGUMENTS, PARTS, NAMES, TEXTS, st.sampled_from(["learner", "rollout", "allocator"]), st.sampled_from([None, SALT])
)
def test_a_copy_has_no_text_of_an_argument_a_variable_or_a_command(arguments, part, name, text, role, salt):
    variables = [{"name": name, "value": text}]
    container = {"name": "side", "env": variables, "command": [text], "args": ["-x", text]}
    pods = {"env": variables, "podTemplate": {"spec": {"containers": [container], "initContainers": [container]}}}
    shown = public(job_of(arguments, part, **{f"spec/{role}": pods}), salt=salt)
    assert "MADEUP" not in json.dumps(shown)
    assert public(shown, salt=salt) == shown
    assert "(hidden-" not in json.dumps([shown["spec"][role], public(shown)])
    with pytest.raises(InvalidJobError, match=rf"spec.{role}.env: has \(hidden\) in place of a value"):
        changes.refuse_hidden(validate_job(shown, is_recorded=True).spec)


@settings(max_examples=40)
@given(st.dictionaries(NAMES, nested(NUMBERS)), PARTS)
def test_a_copy_keeps_the_names_and_numbers_among_arguments_and_all_other_settings(arguments, part):
    job = job_of(arguments, part)
    assert public(job, salt=SALT) == job
    changes.refuse_hidden(validate_job(job).spec)


@settings(max_examples=40)
@given(ARGUMENTS, PARTS)
def test_a_job_continues_the_run_of_its_copy(arguments, part):
    job = job_of(arguments, part)
    for copy in (public(job, salt=SALT), public(job)):
        assert max(worst_change(copy, job), worst_change(public(job, salt="ffffffff"), copy)) <= changes.ON_RESUME


def edited(value, index):
    """The value with another text in one place."""
    before, *after = json.dumps(value).split("MADEUP")
    after[index % len(after)] = f"x{after[index % len(after)]}"
    return json.loads("MADEUP".join([before, *after]))


@settings(max_examples=40)
@given(ARGUMENTS, PARTS, st.integers(0, 50))
def test_any_other_text_in_an_argument_changes_what_is_learned(arguments, part, index):
    assume(any(texts_in(arguments)))
    before, now = job_of(arguments, part), job_of(edited(arguments, index), part)
    copied, copied_now = public(before, salt=SALT), public(now, salt=SALT)
    assert {worst_change(*pair) for pair in ((before, now), (copied, now), (copied, copied_now))} == {Affects.LEARNING}

    def compared(job):
        return list(changes.settings(validate_job(job, is_recorded=True).spec, salt=SALT))

    assert compared(before) == compared(copied) != compared(now)
    assert "MADEUP" not in str(compared(before))


@settings(max_examples=40)
@given(nested(TEXTS | NUMBERS), nested(TEXTS | NUMBERS))
def test_a_copy_stands_for_no_value_of_another_shape(first, second):
    assert may_be_same(public(first, "spec.reward.arguments.a", salt=SALT), second) == (first == second)


@pytest.mark.parametrize(
    ("field", "before", "now", "is_same_run"),
    [
        ("reward/arguments", {"a": f"sk-{'A' * 24}"}, {"a": f"sk-{'B' * 24}"}, True),
        ("reward/arguments", {"a": "postgres://me:one@host/a"}, {"a": "postgres://me:two@host/a"}, True),
        ("reward/arguments", {"a": "postgres://me:one@host/a"}, {"a": "postgres://me:one@host/b"}, False),
        ("reward/arguments", {"api_key": "one"}, {"api_key": "two"}, False),
        ("model/chatTemplateKwargs", {"output_key": "one"}, {"output_key": "two"}, False),
        ("dataset/systemPrompt", "Use secret=aabbaabb.", "Use secret=bbaabbaa.", False),
        ("dataset/systemPrompt", "It is (hidden) here.", "It is shown here.", False),
    ],
)
def test_only_the_form_of_a_key_excuses_a_change(field, before, now, is_same_run):
    before, now = (job_of({}, **{f"spec/{field}": value}) for value in (before, now))
    for recorded in (before, public(before, salt=SALT)):
        assert (worst_change(recorded, now) <= changes.ON_RESUME) == is_same_run


def test_a_job_never_takes_a_hidden_value_from_the_copy_that_it_continues():
    stated = job_of({"rubric": "strict"}, **{"spec/dataset/systemPrompt": "Use secret=aabbaabb."})
    copy, unset = validate_job(public(stated, salt=SALT), is_recorded=True), job_of({})
    del unset["spec"]["reward"]["arguments"]
    continued = resolve(validate_job(unset), copy).spec
    assert (continued.reward.arguments, continued.dataset.system_prompt) == ({}, None)


def test_addresses_headers_and_options_lose_their_keys_but_references_stay():
    references = {
        "env": [{"name": "HF_TOKEN", "valueFrom": {"secretKeyRef": {"name": "hub", "key": "token"}}}],
        "tolerations": [{"key": "nvidia.com/gpu"}],
        "volumes": [{"name": "keys", "secret": {"secretName": "a", "items": [{"key": "a", "path": "a"}]}}],
    }
    reward = {"url": "https://me:MADEUP@judge/score?a=MADEUP", "headers": {"A": "Bearer ${KEY}", "B": "MADEUP ${KEY}"}}
    shown = public({"reward": reward, "rollout": {"engineArgs": {"hf-token": "MADEUP"}}, "learner": references}, "spec")
    assert shown == {
        "reward": {"url": f"https://{HIDDEN}@judge/score?{HIDDEN}", "headers": {"A": "Bearer ${KEY}", "B": HIDDEN}},
        "rollout": {"engineArgs": {"hf-token": HIDDEN}},
        "learner": references,
    }


def test_the_copies_of_the_examples_are_valid_jobs_of_the_same_run():
    files = (Path(__file__).parents[4] / "examples").rglob("*.yaml")
    texts = [text for text in map(Path.read_text, files) if "\nkind: GVMTrainingJob" in text and "{{" not in text]
    jobs = [job for text in texts for job in yaml.safe_load_all(text) if job["kind"] == "GVMTrainingJob"]
    assert len(jobs) > 20
    assert max(worst_change(public(job, salt=SALT), job) for job in jobs) <= changes.ON_RESUME


def test_a_stored_digest_is_one_of_scrypt_under_the_salt_of_its_task():
    expected = hashlib.scrypt(b"1234", salt=SALT.encode(), n=2**15, r=8, p=3, maxmem=2**26, dklen=6)
    assert slow_digest("1234", SALT) == expected.hex()
    salts = {copies.salt_of(job_of({}, **{"spec/dataset/path": path})["spec"]) for path in ("a", "moved/a", "b")}
    assert len(salts) == 2


def test_a_hardened_record_continues_the_plain_one_of_an_earlier_release():
    plain, other = (EvaluationInput(rows="", settings=checksum * 64) for checksum in "ab")
    assert plain.settings[:12] not in plain.hardened().fingerprint
    assert (plain.hardened().changes_from(plain), plain.hardened().changes_from(other)) == ("", "settings")
