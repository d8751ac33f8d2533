"""Rows whose answer only marks that there is none are neither trained nor scored on."""

import json
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gvm_api.errors import refusals
from gvm_api.spec import JobSpec
from gvm_runs.inputs import pins_of_checkpoint
from gvm_runs.pins import NEW_RUN
from gvm_tasks.prompts.job_problems import read_problems

MARKERS = st.dictionaries(
    st.sampled_from(["proof", "notfound", "None", "N/A", r"\text{unknown}", "not found", "略"]),
    st.integers(2, 6),
    min_size=1,
    max_size=3,
)
FORMS = st.sampled_from(["{}", r"\frac{{1}}{{{}}}", "x + {}", "Add them.\n#### {}"])
QUICK = settings(max_examples=25)


def rows_with(counts, prompt="Show claim {}."):
    answers = [answer for answer, count in counts.items() for _ in range(count)]
    return [{"prompt": prompt.format(at, answer), "answer": answer} for at, answer in enumerate(answers)]


def sums(num, form="{}"):
    return [{"prompt": f"What is {at} + 2?", "answer": form.format(at + 2)} for at in range(num)]


def read(train, test=None, pins=NEW_RUN, dataset=(), **sections):
    """The answers that are trained on, those that are scored, and the warnings."""
    with tempfile.TemporaryDirectory() as folder:
        for name, rows in {"train": train, "test": test or ()}.items():
            Path(folder, f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        sections |= {"evaluation": {"datasets": [{"name": "t", "path": f"{folder}/test.jsonl"}]}} if test else {}
        fields = {"model": {"path": "m"}, "dataset": {"path": f"{folder}/train.jsonl", **dict(dataset)}, **sections}
        problems = read_problems(JobSpec.model_validate(fields), pins)
        trained, scored = (
            [problem.answer for each in sets for problem in each]
            for sets in (problems.training, problems.evaluation.values())
        )
        return trained, scored, problems.remarks()


@QUICK
@given(st.integers(18, 150), FORMS, MARKERS, st.randoms())
def test_rows_with_markers_are_left_out_and_the_user_is_told(num, form, markers, random):
    rows = sums(num, form) + rows_with(markers)
    trained, scored, (warning, *_) = read(random.sample(rows, len(rows)))
    assert sorted(trained + scored) == sorted(row["answer"] for row in sums(num, form))
    assert f"{sum(markers.values())} rows are left out because the answer is empty or '" in str(warning)


@QUICK
@given(st.integers(18, 60), MARKERS, st.sampled_from(["row", "promptTemplate", "systemPrompt"]))
def test_words_that_the_prompts_offer_stay(num, words, place):
    rows = sums(num) + rows_with(words, "Solve {}, or say {}." if place == "row" else "Solve {}.")
    offer = f"You may say {', '.join(words)}." + " {prompt}" * (place == "promptTemplate")
    trained, scored, _ = read(rows, dataset={} if place == "row" else {place: offer}, evaluation={"datasets": []})
    assert len(trained + scored) == len(rows)


@pytest.mark.parametrize(
    "rows",
    [
        sums(30) + rows_with({"proof": 1}),
        sums(30) + rows_with({"yes": 5, "No": 5, "Monday": 3, "infinity": 2, "B": 4, "no solution": 2}),
        sums(30) + rows_with({"xy": 3}, "Multiply x by {} y."),
        sums(5) + rows_with({"positive": 20, "negative": 20}),
        sums(30) + rows_with(dict.fromkeys(["Oslo", "Lima", "Rome", "Bern", "Kyiv", "Riga", "Doha", "Suva"], 3)),
    ],
)
def test_real_answers_stay(rows):
    trained, scored, warnings = read(rows)
    assert (len(trained + scored), warnings) == (len(rows), [])


TERMS = ["even", "odd", "isosceles", "parabola", "undefined", "Right triangle", "converges", "hexagon", "irrational"]


@QUICK
@given(st.integers(30, 100), MARKERS, st.dictionaries(st.sampled_from(TERMS), st.integers(2, 9), min_size=1))
def test_terms_of_mathematics_stay_beside_markers(num, markers, terms):
    real = sums(num) + rows_with(terms, "Classify case {}.")
    trained, scored, _ = read(real + rows_with(markers))
    assert sorted(trained + scored) == sorted(row["answer"] for row in real)


def test_rare_words_of_a_large_set_stay_beside_its_markers():
    real = sums(600) + rows_with({"Alice": 3, "Bob": 2, "red": 3, "northwest": 2}, "Puzzle {}?")
    trained, scored, _ = read(real + rows_with({"proof": 150, "notfound": 30}))
    assert sorted(trained + scored) == sorted(row["answer"] for row in real)


def test_a_marker_of_the_training_set_need_not_recur_in_an_evaluation_set():
    test = sums(50)[40:] + rows_with({"proof": 1, "red": 1, "None": 2}, "Other claim {}.")
    _, scored, _ = read(sums(30) + rows_with({"proof": 3}), test)
    assert [answer for answer in scored if answer.isalpha()] == ["red"]


def test_a_reward_of_the_users_own_and_a_run_of_an_earlier_release_keep_their_rows():
    rows = sums(30) + rows_with({"proof": 3})
    earlier = pins_of_checkpoint(b"{}", json.dumps({"pins": {"leftOut": []}}).encode())
    resumed = pins_of_checkpoint(b"{}", json.dumps({"pins": NEW_RUN.recorded().model_dump(mode="json")}).encode())
    cases = [{"reward": {"type": "python", "function": "a:b"}}, {"pins": earlier}, {"pins": resumed}]
    assert [sum(map(len, read(rows, **case)[:2])) for case in cases] == [33, 33, 30]


def resumed_with(pins):
    return pins_of_checkpoint(b"{}", json.dumps({"pins": pins}).encode())


def test_a_resumed_run_keeps_only_the_words_that_it_has_pinned_as_answers():
    rows = sums(30) + rows_with({"proof": 3, "None": 4})
    cases = [{"answerWords": ["none"]}, {"omitsMarkers": True}, {"markers": ["none", "proof"]}, {"markers": []}]
    assert [sum(map(len, read(rows, pins=resumed_with(pins))[:2])) for pins in cases] == [34, 30, 30, 37]


def test_a_marker_that_first_appears_in_an_edited_evaluation_set_is_left_out():
    pins = resumed_with(NEW_RUN.recorded().model_dump(mode="json"))
    _, scored, _ = read(sums(30), sums(60)[40:] + rows_with({"proof": 3}), pins)
    assert scored == [str(number) for number in range(42, 62)]


@pytest.mark.parametrize(
    ("answers", "prompt", "is_refused"),
    [
        ({"yes": 1, "no": 1, "-1": 18}, "Test {}?", True),
        ({"yes": 2, "-1": 9, "?": 9}, "Test {}.", True),
        ({"0": 10, "1": 10}, "Test 0{}?", True),
        ({"Yes": 9, "No": 9, "-1": 2}, "Test {}?", False),
        ({"0": 10, "1": 10}, "Test {}? Say 0 or 1.", False),
        ({"true": 10, "false": 10}, "Test {}?", False),
        (dict.fromkeys(map(str, range(20, 40)), 1), "Test {}?", False),
    ],
)
def test_a_set_whose_answers_are_mostly_none_of_the_classes_is_refused(answers, prompt, is_refused):
    *_, warnings = read(rows_with({"yes": 10, "no": 30}), rows_with(answers, prompt))
    assert bool(refusals(warnings)) == is_refused


@pytest.mark.parametrize(
    ("num_marked", "num_rows", "is_refused"), [(2, 100, False), (3, 100, True), (100, 400, True), (2, 20, True)]
)
def test_beyond_two_percent_the_job_says_whether_a_word_is_an_answer(num_marked, num_rows, is_refused):
    rows = sums(num_rows - num_marked) + rows_with({"Impossible": num_marked})
    *_, warnings = read(rows)
    assert len(refusals(warnings)) == is_refused
    for refusal in refusals(warnings):
        assert refusal.field == "spec.dataset.missingAnswers"
        assert f"{num_marked} of the {num_rows} rows" in refusal.reason
        assert '["impossible"]' in refusal.fix
        assert "[]" in refusal.fix
    for stated, num_kept in (([], num_rows), (["impossible"], num_rows - num_marked)):
        trained, scored, warnings = read(rows, dataset={"missingAnswers": stated})
        assert (len(trained + scored), refusals(warnings)) == (num_kept, [])


def test_each_evaluation_set_has_its_own_limit():
    train, test = sums(200) + rows_with({"proof": 2}), sums(220)[200:] + rows_with({"proof": 1}, "Other {}.")
    (refusal,) = refusals(read(train, test)[2])
    assert "1 of the 21 rows" in refusal.reason
    assert len(read(train, test, dataset={"missingAnswers": ["proof"]})[1]) == 20


def test_a_run_that_has_begun_keeps_its_rows_beyond_the_limit():
    trained, scored, warnings = read(sums(30) + rows_with({"proof": 10}), pins=resumed_with({"answerWords": []}))
    assert (len(trained + scored), refusals(warnings)) == (30, [])


def test_stated_words_hold_for_any_reward_and_empty_answers_are_no_guess():
    rows = sums(30) + rows_with({"N/A": 1, "-1": 2, "proof": 5, "": 5})
    trained, scored, warnings = read(
        rows, dataset={"missingAnswers": ["n/a", "-1"]}, reward={"type": "python", "function": "a:b"}
    )
    assert (len(trained + scored), refusals(warnings)) == (35, [])
    assert not refusals(read(sums(30) + rows_with({"": 5}))[2])


def test_the_refusal_lists_the_suspect_words_of_all_data_sets():
    train, test = sums(200) + rows_with({"impossible": 2}), sums(220)[200:] + rows_with({"proof": 2}, "Other {}.")
    (refusal,) = refusals(read(train, test)[2])
    assert '["impossible", "proof"]' in refusal.fix
