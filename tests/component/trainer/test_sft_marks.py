"""`sft` honours or names the marks on rows and on parts of messages, and reads every part's text."""

import random

import pandas as pd
import pytest
from worked_examples import chat, examples_of, said, spelled, write

from gvm_api.errors import refusals
from gvm_trainer.sft.rows import NUMBER

THINKING = chat("{% if m.reasoning_content %}<think>{{ m.reasoning_content }}</think>{% endif %}{{ m.content }}")
Q = said("user", "q")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved_as(suffix, rows, template=None):
    """The examples of rows that pandas has saved."""
    table, name = pd.DataFrame(rows), f"saved.{suffix}"
    if suffix == "jsonl":
        write(name, rows)
    else:
        getattr(table, f"to_{suffix}")(name, index=False)
    return examples_of(None, {"spec/sft/dataset/path": name}, template or chat())


def marked(column, values, responses=("Quito", "Lima", "Cusco")):
    pairs = zip(values, responses, strict=False)
    return [{"messages": [Q, said("assistant", response)], column: value} for value, response in pairs]


def text(words, **others):
    return {"type": "text", "text": words, **others}


def value(kind, words):
    return {"type": kind, "value": words}


@pytest.mark.parametrize("suffix", ["jsonl", "csv", "parquet"])
@pytest.mark.parametrize(
    ("column", "values", "mark"),
    [
        ("label", [False, True, None], "label: false"),
        ("Label", ["FALSE", "TRUE", ""], "Label: false"),
        ("label", ["false", "true", "n/a"], "label: false"),
        ("kto_tag", [False, True, True], "kto_tag: false"),
        ("is_correct", [False, True, None], "is_correct: false"),
        ("Tests Passed", ["no", "yes", "yes"], "Tests Passed: no"),
        ("reward", [0.0, 0.7, 1], "reward: 0"),
        ("reward", [-1, 1, 1], "reward < 0"),
        ("weight", [0, 0.5, None], "weight: 0"),
        ("Sample Weight", ["0,00E+00", "5,00E-01", "1"], "Sample Weight: 0"),
    ],
)
def test_a_row_that_its_format_marks_as_bad_is_left_out(suffix, column, values, mark):
    examples = saved_as(suffix, marked(column, values))
    assert spelled(examples) == [f"u:q<turn>\na:⟦{city}<turn>⟧" for city in ("Lima", "Cusco")]
    warning, *about_halves = examples.warnings
    assert f"1 example left out because of the mark {mark} (saved.{suffix}: row 1)" in str(warning)
    assert ["is not 1" in str(other) for other in about_halves] == [True] * column.casefold().endswith("weight")


@pytest.mark.parametrize("seed", range(6))
def test_exactly_the_rows_that_are_marked_as_wrong_are_left_out(seed):
    rng = random.Random(seed)
    column, no, yes = rng.choice([("correct", False, True), ("verified", 0, 1), ("reward", -1, 1.0)])
    verdicts = [True, True, False, *(rng.random() < 0.6 for _ in range(rng.randint(0, 12)))]
    rows = marked(column, [yes if each else no for each in verdicts], [f"r{at}" for at in range(len(verdicts))])
    examples = saved_as(rng.choice(["jsonl", "csv", "parquet"]), rows)
    assert sorted(examples.rows.places[:, NUMBER]) == [at for at, each in enumerate(verdicts, 1) if each]
    assert f"spec.sft: {verdicts.count(False)} example" in str(examples.warnings[0])


def test_a_reward_models_negative_scores_are_named_and_counted():
    examples = saved_as("jsonl", marked("reward", [-1, 1, -0.5]))
    (warning,) = examples.warnings
    assert len(examples.used) == 3
    assert "2 examples learned in spite of the mark reward < 0 (saved.jsonl: row 1, row 3)" in str(warning)


@pytest.mark.parametrize("column", ["weight", "sample_weight", "loss_scale"])
def test_a_weight_that_would_scale_a_row_is_named_and_counted(column):
    examples = saved_as("jsonl", marked(column, [0.5, 1.0, 2]))
    (warning,) = examples.warnings
    assert len(examples.used) == 3
    assert f"2 examples learned like all others, although their {column} is not 1" in str(warning)
    assert "row 1, row 3" in str(warning)


@pytest.mark.parametrize(
    "rows",
    [
        marked("weight", [1, 1.0, None]),
        marked("label", [0, 1, 2]),
        marked("label", ["geography", "history", ""]),
        marked("label", [False, True, False], ["No, it is not.", "Yes.", "False"]),
        marked("label", [0, 1, 0], ["negative", "positive", "negative"]),
        marked("is_correct", [False, True, False], ["It is incorrect.", "Correct.", "No, it adds twice."]),
        marked("score", [0, 7, 3]),
        marked("functions", [[{"name": "f", "body": "pass"}]] * 3),
        marked("difficulty", [0, 1, 0]),
        marked("is_synthetic", [False, True, False]),
        marked("is_correct", [True, True, None]),
        marked("rejected", ["Yes", "1", "-3"]),
    ],
)
def test_a_column_that_describes_the_rows_gets_no_warning(rows):
    examples = saved_as("jsonl", rows)
    assert (len(examples.used), examples.warnings) == (3, [])


def test_a_label_that_the_job_uses_as_the_answer_is_no_mark():
    assert len(examples_of(marked("label", [False, True]), {"spec/sft/dataset/answerField": "label"}, chat()).used) == 2


@pytest.mark.parametrize(
    ("reply", "learned"),
    [
        (said("assistant", [text("Quito.", train=False), text(" Lima.", train=True)]), "Quito.⟦ Lima.<turn>⟧"),
        (said("assistant", [text("a"), text(" é", weight="0.0"), text(" b", weight=1)]), "⟦a ⟧é⟦ b<turn>⟧"),
        (said("assistant", [text("6 ", train=False), text("7")]), "6⟦ 7<turn>⟧"),  # " 7" is one token
        (said("assistant", [text("a "), text("7", train=False)]), "⟦a⟧ 7⟦<turn>⟧"),
        (
            said("assistant", "7", reasoning_content=[text("6.", train=False), text(" No.")]),
            "⟦<think>⟧6.⟦ No.</think>7<turn>⟧",
        ),
        (said("assistant", [text("<think>r</think>", train=False), text("7")]), "<think>r</think>⟦7<turn>⟧"),
        (said("assistant", [text("<think>\nr\n</think>\n", train=False), text("7")]), "⟦<think>⟧r⟦</think>7<turn>⟧"),
        (
            said("assistant", "abcde", train_detail=[{"begin_offset": 1, "end_offset": 2, "train": True}]),
            "a⟦bc⟧de⟦<turn>⟧",
        ),
    ],
)
def test_a_part_that_is_marked_is_read_but_not_learned(reply, learned):
    examples = examples_of([{"messages": [Q, reply]}], {}, THINKING)
    assert (spelled(examples), examples.warnings) == ([f"u:q<turn>\na:{learned}"], [])
    (example,) = examples
    assert examples.tokenizer.tokenizer.decode(example.responses[0]) == learned.replace("⟦", "").replace("⟧", "")


@pytest.mark.parametrize("suffix", ["jsonl", "csv", "parquet"])
def test_parts_and_weights_as_llama_factory_and_axolotl_write_them(suffix):
    def turn(role, weight, *parts):
        return said(role, list(parts), loss_weight=weight)

    asked = turn("user", 0.0, value("text", "q"))
    reasoned = value("reasoning", "r"), value("text", "7"), value("text", ".")
    corrected = text("6,", train=False), text("7", train=True)
    conversations = [
        [turn("system", 0.0, value("text", "s")), asked, turn("assistant", 1.0, value("text", "7"))],
        [asked, turn("assistant", 0.0, value("text", "6")), asked, turn("assistant", 1.0, *reasoned)],
        [asked, turn("assistant", 1.0, text("6", train=False)), asked, turn("assistant", 1.0, *corrected)],
    ]
    examples = saved_as(suffix, [{"messages": messages} for messages in conversations], THINKING)
    assert spelled(examples) == [
        "s:s<turn>\nu:q<turn>\na:⟦7<turn>⟧",
        "u:q<turn>\na:6<turn>\nu:q<turn>\na:⟦<think>r</think>7.<turn>⟧",
        "u:q<turn>\na:6<turn>\nu:q<turn>\na:6,⟦7<turn>⟧",
    ]
    assert not examples.warnings


@pytest.mark.parametrize(
    ("messages", "warning"),
    [
        ([said("system", [{"type": "text", "body": "s"}]), Q], "has no text, but the unknown key 'body'"),
        ([said("system", None, text="s"), Q], "has no content, but the unknown key 'text'"),
        ([Q, said("assistant", [text("7", ignore=True)]), Q], "with the unknown key 'ignore' in a learned message"),
        *(
            ([Q, said("assistant", [text("So"), text("7", **{key: False})]), Q], f"with the unknown key {key!r}")
            for key in ("kto_tag", "label", "sample_weight", "is_correct", "reward", "score")
        ),
        ([Q, said("assistant", "7", kto_tag=False), Q], "with the unknown key 'kto_tag'"),
        ([Q, said("assistant", "7", reasoning=[text("r", kto_tag=False)]), Q], "with the unknown key 'kto_tag'"),
        ([Q, said("assistant", "7", is_correct=False), Q], "with the unknown key 'is_correct' in a learned message"),
        ([Q, said("assistant", "7", train_detail=[{"begin": 0}]), Q], "the train_detail of a message cannot be read"),
        (
            [Q, said("assistant", [text("So"), {"type": "tool_use", "name": "f", "train": False}]), Q],
            "a tool call is marked as not to be learned",
        ),
    ],
)
def test_a_part_that_cannot_be_read_as_it_was_meant_is_named(messages, warning):
    reply = said("assistant", "7")
    (found,) = examples_of([[Q, reply], [*messages, reply]], {}, chat()).warnings
    assert warning in str(found)
    assert "row 2" in str(found)


def test_training_prompts_may_have_parts_with_a_value():
    write("train.jsonl", [{"messages": [said(role, [value("text", role)]) for role in ("user", "assistant")]}])
    columns = {"spec/dataset/promptField": "messages.prompt", "spec/dataset/answerField": "messages.answer"}
    (example,) = examples_of(None, columns | {"spec/sft/dataset": None, "spec/sft/responseField": "messages"}, chat())
    assert (example.row.problems.at(1).texts, example.row.problem.answer) == (("user",), "assistant")


def test_a_mark_on_a_listed_tool_call_is_named():
    rows = [[Q, said("assistant", "7", tool_calls=calls)] for calls in (None, [{"name": "f", "weight": 0}])]
    assert "with the unknown key 'weight'" in " ".join(map(str, examples_of(rows, {}, chat()).warnings))


def judged(column, values, sft=()):
    """The number of examples that are learned, and the refusals."""
    rows = marked(column, values, [f"r{at}" for at in range(len(values))])
    examples = examples_of(rows, {f"spec/sft/{name}": value for name, value in dict(sft).items()}, chat())
    return len(examples.rows.places), refusals(examples.warnings)


@pytest.mark.parametrize(
    ("column", "values", "num_marked"),
    [
        ("correct", [0, 1, 2, 3] * 25, 25),
        ("human_verified", [True, False, False, False, False] * 20, 80),
        ("is_correct", [False] * 3 + [True] * 97, 3),
        ("is_correct", [False] + [True] * 9, 1),
        ("label", [True, False] * 5, 5),
        ("weight", [0, 70, 82], 1),
    ],
)
def test_beyond_two_percent_the_job_says_whether_a_column_is_a_verdict(column, values, num_marked):
    _, (refusal,) = judged(column, values)
    assert f"{num_marked} example" in refusal.reason
    assert f"spec.sft.verdictFields, as in [{column}], or write []" in refusal.fix
    assert judged(column, values, {"verdictFields": [column]}) == (len(values) - num_marked, [])
    assert judged(column, values, {"verdictFields": []}) == (len(values), [])


@pytest.mark.parametrize(
    ("column", "values", "sft", "num_learned"),
    [
        ("is_correct", [False] * 2 + [True] * 98, {}, 98),
        ("kto_tag", [True, False] * 5, {}, 5),
        ("weight", [1, 0] * 5, {}, 5),
        ("sample_weight", [2, 0] * 5, {"verdictFields": []}, 5),
        ("Grade", [1, 0, -3, 2], {"verdictFields": ["grade"]}, 2),
    ],
)
def test_a_small_guess_and_a_mark_with_one_meaning_need_no_answer(column, values, sft, num_learned):
    assert judged(column, values, sft) == (num_learned, [])


def test_the_label_of_trls_unpaired_preferences_is_no_guess():
    rows = [{"prompt": "q", "completion": f"r{at}", "label": at % 2 == 0} for at in range(10)]
    examples = examples_of(rows, {"spec/sft/responseField": "completion"}, chat())
    assert (len(examples.rows.places), refusals(examples.warnings)) == (5, [])


def test_a_verdict_field_must_be_a_column():
    with pytest.raises(ValueError, match=r"verdictFields: 'passed' is not a column"):
        judged("correct", [1, 0], {"verdictFields": ["passed"]})
