"""`gvm init` acts alone on data with one reading. About any other it asks, and each reply gives its job."""

import json
import shlex
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_checks.dry_run.task.sample import Task
from gvm_cli.main import app
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.rewards.worker import build_reward

WORDS = ["fjord", "grove", "delta", "marsh", "ridge"]


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


def write(make_row, name="rows.jsonl"):
    Path(name).write_text("".join(json.dumps(make_row(at)) + "\n" for at in range(20)))


def init(*options, stdin=None):
    words = ["init", "--model=org/model", "--gpus=0", "--dataset=rows.jsonl", *options]
    return CliRunner().invoke(app, words, input=stdin)


def commands(*options):
    """What init's question offers to run, by the reply."""
    result = init(*options)
    assert (result.exit_code, Path("job.yaml").exists()) == (2, False), result.output
    lines = [shlex.split(line) for line in result.stderr.splitlines() if line.startswith("  gvm init")]
    return {words[-1]: words[1:] for words in lines}


def written(result):
    assert result.exit_code == 0, result.output
    return load_job(Path("job.yaml")).spec


def prompts(spec):
    return [row.messages[-1]["content"] for row in Task(read_problems(spec).training[0]).rows]


def accepted(spec, responses):
    """Those that are correct in the first row."""
    answer, reward = read_problems(spec).training[0].at(1).answer, build_reward(spec.reward.deciding)
    form = r"\boxed{@}" if spec.reward.type == "math" else "@"
    return [text for text in responses if reward(form.replace("@", text), answer)]


def jar(at, **columns):
    return {"question": f"A jar has {at + 9} beads, and loses some. How many?", "answer": at % 3 + 1, **columns}


def log(at):
    return f"The log for week {at} notes heavy rain. The keeper chose {WORDS[at % 5]} as its code word."


def code_word(at, **columns):
    return {"question": f"What was the code word in week {at}?", "answer": WORDS[at % 5], **columns}


@pytest.mark.parametrize(
    "make_row",
    [
        lambda at: jar(at, solution=f"We take the beads out one by one, and count. That leaves {at % 3 + 1}."),
        lambda at: jar(at, subject="Counting & Probability", level=at % 5 + 1, unit="beads"),
        lambda at: jar(at, url=f"https://example.org/a/long/path/to/the/problem/{at}", id=f"{at:040x}"),
        lambda at: jar(at, numbers=[at + 9], problem=jar(at)["question"], context=None),
        lambda at: jar(at, label=at % 3 + 1),
        lambda at: jar(at, license="This work may be copied and changed by anybody."),
        lambda at: jar(at, solution=["We count the beads.", f"That leaves {at % 3 + 1}."]),
    ],
)
def test_solutions_categories_and_copies_are_left_out_without_a_question(make_row):
    write(make_row)
    result = init()
    assert prompts(written(result)) == [jar(at)["question"] for at in range(20)]
    assert "\nThe model will not see " in result.stdout


@pytest.mark.parametrize(
    ("column", "make_row"),
    [
        ("steps", lambda at: jar(at, steps=["Start.", "Take away.", "Count the rest."])),
        ("tags", lambda at: jar(at, tags=["jars", "beads", "sums"])),
        ("pred_2", lambda at: jar(at, pred_1=4, pred_2=at, pred_3=1)),
        ("abstract", lambda at: jar(at, abstract=log(at + 50))),
        ("meta.notes", lambda at: jar(at, meta={"notes": [log(at + 50)], "year": 2020})),
        ("source", lambda at: jar(at, source=log(at + 50))),
        ("code", lambda at: jar(at, code=f"x = {at}\nprint(x)")),
        ("hint", lambda at: jar(at, hint=log(at) if at == 7 else None)),
        ("word", lambda at: {"question": "Reverse the word.", "word": f"ab{at}", "answer": f"{at}ba"}),
    ],
)
def test_any_other_list_or_long_text_is_a_question_that_the_printed_commands_settle(column, make_row):
    write(make_row)
    assert f"\n  {column}: " in init().stderr, "a row's value is shown"
    offered = commands()
    with_it = next(words for reply, words in offered.items() if f"{{{column}" in reply)
    assert written(CliRunner().invoke(app, offered["{prompt}"])).dataset.prompt_template == "{prompt}"
    assert f"{{{column}" in written(CliRunner().invoke(app, [*with_it, "--force"])).dataset.prompt_template


def test_a_terminal_gets_the_question_and_may_type_a_template(monkeypatch):
    monkeypatch.setattr("gvm_cli.init.question._has_terminal", lambda: True)
    write(lambda at: jar(at, abstract=log(at)))
    question = jar(0)["question"]
    assert prompts(written(init(stdin="9\n1\n")))[0] == f"{log(0)}\n\n{question}"
    typed = written(init("--force", stdin="{question}\\nLog: {abstract} \\neq\n"))
    assert prompts(typed)[0] == f"{question}\nLog: {log(0)} \\neq"


def test_a_question_that_offers_its_choices_gets_no_second_set():
    question = "Which is {}? (A) 16 (B) 15"
    write(lambda at: {"question": question.format(at), "answer": "AB"[at % 2], "options": ["Right.", "No."]})
    assert next(iter(commands())) == "{prompt}"


def test_a_column_with_a_name_for_answers_is_never_offered_for_the_prompt():
    write(lambda at: jar(at, solution="Take the beads out one by one, and count those that are left."))
    assert list(commands()) == ["{prompt}"]


def test_a_solution_that_is_to_be_judged_is_not_left_out_for_containing_the_label():
    write(
        lambda at: {"problem": f"Check {at}.", "solution": f"We add 1 and 0, and then get {at + 2}.", "label": at % 2}
    )
    assert "solution may be part of the question" in init("--answer-field=label").stderr


def sum_of(at, **columns):
    return {"problem": f"What is {at + 11} + 7?", **columns}


def worked(at):
    return rf"We add seven to {at + 11}, and get $\boxed{{{at + 18}}}$."


@pytest.mark.parametrize("level", [lambda at: ["easy", "hard"][at % 2], lambda at: at % 5 + 1])
@pytest.mark.parametrize(
    ("name", "column", "answer"),
    [
        ("label", "solution", worked),
        ("label", "work", worked),
        ("label", "final", lambda at: at + 18),
        ("Label", "gold", lambda at: at + 18),
    ],
)
def test_a_difficulty_is_not_taken_for_the_answers(name, level, column, answer):
    write(lambda at: sum_of(at, **{column: answer(at), name: level(at)}))
    result = init("--prompt-template={prompt}")
    assert (result.exit_code, "--answer-field is required" in result.stderr) == (2, True), result.output
    assert accepted(written(init(f"--answer-field={column}")), ["18", "easy", "1"]) == ["18"]


@pytest.mark.parametrize(
    "make_row",
    [
        lambda at: {"question": f"Is {at} even?", "label": at % 2 == 0, "idx": at, "doc_id": f"d{at}", "topic": at % 3},
        lambda at: {"question": f"Is {at} even? Say yes or no.", "label": ["yes", "no"][at % 2], "grade": at % 3},
    ],
)
def test_classes_without_a_rival_need_no_question(make_row):
    write(make_row)
    assert written(init()).dataset.answer_field == "label"


@pytest.mark.parametrize(
    "make_row",
    [
        lambda at: sum_of(at, context=worked(at), answer=at + 18),
        lambda at: sum_of(at, context=f"If we add seven to it, we have {at + 18} in all.", answer=at + 18),
        lambda at: code_word(at, passage=f"We look it up in the log. The answer is {WORDS[at % 5]}."),
        lambda at: code_word(at, context=f"The weeks take turns, so it must have been {WORDS[at % 5]} in week {at}."),
    ],
)
def test_a_context_that_works_out_the_answer_is_a_question(make_row):
    write(make_row)
    assert next(iter(commands())) == "{prompt}"


@pytest.mark.parametrize(
    "make_row",
    [
        lambda at: jar(at, context=f"The jar stands on shelf {at + 50}, where the cat can reach it."),
        lambda at: code_word(at, context=f"The keeper chose these words for month {at // 5}: {', '.join(WORDS)}."),
    ],
    ids=["without the answer", "for several answers"],
)
def test_a_context_that_is_no_solution_needs_no_question(make_row):
    write(make_row)
    assert written(init()).dataset.prompt_template == "{context}\n\n{prompt}"


@pytest.mark.parametrize(
    ("make_row", "shown"),
    [
        (lambda at: {"question": f"Jar {at} has number0, and gets number1.", "numbers": f"{at} 31"}, "numbers: 0 31"),
        (
            lambda at: {"question": f"Pay order {at + 70}.", "amount": at, "currency": ["EUR", "USD"][at % 2]},
            "amount: 0\ncurrency: EUR",
        ),
        (lambda at: {"question": f"Convert {at} km.", "unit": ["m", "k"][at % 2]}, "unit: m"),
        (lambda at: {"question": f"Count the items of this type in box {at}.", "type": WORDS[at % 2]}, "type: fjord"),
        (lambda at: {"question": f"Count the letters, try {at}.", "source": f"ab{'c' * at}"}, "source: ab"),
        (lambda at: {"question": f"Add up {at + 70} and these.", "A": at, "B": at % 2}, "A: 0\nB: 0"),
    ],
)
def test_short_columns_are_a_question_and_are_shown_with_their_names(make_row, shown):
    write(lambda at: make_row(at) | {"answer": 100 + at})
    with_all = max(commands().values(), key=lambda words: len(words[-1]))
    assert prompts(written(CliRunner().invoke(app, with_all)))[0] == f"{make_row(0)['question']}\n\n{shown}"


def date(at):
    return {"ID": at, "Request": f"Convert to ISO: January {at + 10}, 2006", "ISO date": f"2006-01-{at + 10}"}


def own_reward(parameters):
    Path("own.py").write_text(f"def score({parameters}):\n    return 0.5\n")
    return "--reward=own:score"


@pytest.mark.parametrize("options", [[], ["--prompt-template={Request}"], ["--prompt-field=Request"]])
def test_a_function_that_takes_an_answer_gets_one_after_one_reply(options):
    write(date)
    replies = commands(own_reward("completion, answer"), *options)
    assert [name for name in replies if name != "Request"] == ["ISO date", ""]
    spec = written(CliRunner().invoke(app, next(iter(replies.values()))))
    assert (prompts(spec)[0], spec.dataset.answer_field) == (date(0)["Request"], "ISO date")


def test_the_reply_that_there_are_no_answers_is_kept_for_the_next_question():
    write(date)
    second = CliRunner().invoke(app, commands(own_reward("completion, answer"))[""])
    first_offer = next(line for line in second.stderr.splitlines() if line.startswith("  gvm init"))
    spec = written(CliRunner().invoke(app, shlex.split(first_offer)[1:]))
    assert (prompts(spec)[0], spec.dataset.answer_field) == (date(0)["Request"], "")


@pytest.mark.parametrize("parameters", ["completion", "completions, **columns"])
def test_a_function_without_an_answer_needs_no_reply(parameters):
    write(date)
    assert written(init(own_reward(parameters), "--prompt-template={Request}")).dataset.answer_field == ""


def test_the_only_column_that_is_left_has_the_questions():
    write(lambda at: {"ID": at, "Request": date(at)["Request"]})
    assert written(init(own_reward("completion, answer"))).dataset.prompt_field == "Request"


def test_spans_of_a_passage_need_one_reply():
    write(lambda at: {"question": f"{at}?", "passage": log(at), "answers": {"text": WORDS[:2], "start": [at, 9]}})
    spec = written(CliRunner().invoke(app, commands()["alternatives"]))
    assert (prompts(spec)[0], accepted(spec, WORDS)) == (f"{log(0)}\n\n0?", WORDS[:2])


def test_an_answer_that_the_labels_judge_is_offered_for_the_prompt():
    write(lambda at: sum_of(at, answer=at + 18 + at % 2, label=at % 2 == 0))
    assert r"--prompt-template '{prompt}\n\nanswer: {answer}'" in init("--answer-field=label").stderr


@pytest.mark.parametrize(("classes", "placeholder"), [([0, 1, 2], -1), (WORDS[:3], "-")])
def test_a_placeholder_among_classes_is_refused_unless_the_prompt_explains_it(classes, placeholder):
    write(lambda at: {"question": f"Judge claim {at}.", "label": classes[at % 3] if at % 10 else placeholder})
    assert f"has '{placeholder}' in 2 of 20 rows" in init().stderr
    assert written(init(f"--prompt-template={{prompt}} Write {placeholder} if it is unclear."))


def test_names_may_have_spaces_and_lettered_columns_ask_for_a_letter():
    write(lambda at: {"Question ": f"{at}?", "Option A": "x", "Option B": "y", "Correct Answer": "ab"[at % 2]})
    assert prompts(written(init()))[0] == "0?\n\nA. x\nB. y\n\nAnswer with the letter of the correct choice."


def test_the_question_of_a_template_is_not_one_of_its_choices():
    write(lambda at: {"sentence": log(at), "option1": "Ann", "option2": f"Bea{at}", "answer": at % 2 + 1})
    assert written(CliRunner().invoke(app, next(iter(commands().values())))).dataset.prompt_field == "sentence"


def test_two_columns_that_may_have_the_answers_are_a_question():
    write(lambda at: code_word(at, label=at % 2))
    assert list(commands()) == ["answer", "label"]
    assert written(CliRunner().invoke(app, commands()["answer"])).dataset.prompt_template == "{prompt}"


def test_a_template_is_enough_for_rows_without_a_usual_question():
    write(lambda at: {"premises": [log(at), "It rains."], "conclusion": f"Week {at} was dry.", "label": at % 2 == 0})
    spec = written(CliRunner().invoke(app, commands()[r"{premises}\n\n{conclusion}"]))
    assert prompts(spec)[0] == f"{log(0)}\nIt rains.\n\nWeek 0 was dry."


@pytest.mark.parametrize(
    ("name", "options"), [("passage", ()), ("context", [r"--prompt-template={context}\n{question}"])]
)
def test_a_context_that_some_rows_lack_stays_in_the_others(name, options):
    write(lambda at: code_word(at, **{name: log(at) if at else ""}))
    first, second, *_ = prompts(written(init(*options)))
    assert (first, second) == (code_word(0)["question"], f"{log(1)}\n{code_word(1)['question']}")


@pytest.mark.parametrize(
    "parts",
    [lambda at: [at + 9, 2], lambda at: [f"Osl{'o' * (at + 1)}", "Lima"], lambda at: [f"({at}, 2)", "(3, 4)"]],
    ids=["numbers", "words", "points"],
)
@pytest.mark.parametrize("spell", [list, json.dumps, lambda items: ", ".join(map(str, items))])
@pytest.mark.parametrize("reply", ["alternatives", "all", "ordered"])
def test_each_reading_of_several_parts_works(parts, spell, reply):
    write(lambda at: {"question": f"Entry {at}?", "answer": spell(parts(at)), "difficulty": at % 2 + 1})
    first, second = map(str, parts(0))
    spec = written(CliRunner().invoke(app, commands()[reply]))
    both, reversed_ = f"{first}, {second}", f"{second}, {first}"
    right = {"alternatives": [first, second], "all": [both, reversed_], "ordered": [both]}[reply]
    assert accepted(spec, [first, second, both, reversed_, f"{first}, 77", "77"]) == right
    assert spec.dataset.prompt_template == "{prompt}"


@pytest.mark.parametrize("spell", [list, json.dumps, ", ".join])
def test_several_labels_of_choices_are_all_required_in_any_order(spell):
    write(
        lambda at: {"question": f"{at}?", "options": [9, 10, 16], "answer": spell(["B", "C"] if at % 3 < 2 else ["A"])}
    )
    assert accepted(written(init()), ["B", "B, C", "C, B", "A, B, C"]) == ["B, C", "C, B"]


def test_labels_that_rank_the_choices_are_a_question():
    write(lambda at: {"question": f"Sort {at}.", "options": [9, 10, 16], "answer": list("CAB" if at % 2 else "ABC")})
    assert list(commands()) == ["alternatives", "all", "ordered"]


@pytest.mark.parametrize("roots", ["2, 3", [2, 3]])
def test_a_few_lists_in_ordinary_mathematics_need_no_question(roots):
    write(lambda at: {"question": f"Solve equation {at}.", "answer": at + 50 if at % 10 else roots})
    assert accepted(written(init()), ["2", "2, 3", "3, 2"]) == ["2, 3", "3, 2"]


def test_the_answers_for_several_blanks_are_a_question_even_if_they_are_few():
    write(lambda at: {"question": f"Fill in blanks {at}.", "answer": at + 50 if at % 10 else f"{at}; 3"})
    assert list(commands()) == ["alternatives", "all", "ordered"]


@pytest.mark.parametrize("placeholder", [-1, 0, "?"])
def test_a_split_of_placeholders_is_not_evaluated_on(placeholder):
    Path("parity").mkdir()
    write(lambda at: {"question": f"What is {at} mod 2?", "answer": at % 2}, "parity/train.jsonl")
    write(lambda at: {"question": f"What is {at + 50} mod 2?", "answer": placeholder}, "parity/test.jsonl")
    result = init("--dataset=parity")
    assert [each.data.split for each in read_problems(written(result)).evaluation.values()] == ["train"]
    assert f"The split test is not evaluated on, because '{placeholder}' hides its answers." in result.stdout


@pytest.mark.parametrize(
    ("answer", "num_rows", "fault"),
    [(-1, 20, "is '-1' throughout"), (0, 20, "is '0' throughout"), ("", 20, "is empty"), (0, 3, "")],
)
def test_a_written_job_that_would_evaluate_on_placeholders_is_refused(answer, num_rows, fault):
    write(lambda at: {"prompt": f"What is {at} mod 2?", "answer": at % 2})
    rows = (json.dumps({"prompt": f"What is {2 * at + 50} mod 2?", "answer": answer}) for at in range(num_rows))
    Path("test.jsonl").write_text("\n".join(rows))
    written(init())
    result = CliRunner().invoke(
        app, ["validate", "job.yaml", "--set=evaluation.datasets=[{name: t, path: test.jsonl}]"]
    )
    assert (result.exit_code, fault in result.stderr) == (2 if fault else 0, True), result.output


def test_the_defaults_that_are_shown_fit_the_data():
    write(lambda at: {"prompt": f"What is {at} + 1?", "answer": at + 1})
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "rows.jsonl"}, "reward": {"type": "math"}}
    written(init())
    Path("job.yaml").write_text(json.dumps(yaml.safe_load(Path("job.yaml").read_text()) | {"spec": spec}))
    assert "promptsPerIteration: 18," in CliRunner().invoke(app, ["validate", "job.yaml"]).stdout.replace("\n", ",")


@pytest.mark.parametrize(
    ("options", "fault"),
    [
        (["--answer-field="], "a built-in reward needs answers"),
        (["--answer-parts=any"], "write one of alternatives, all, ordered"),
        (["--answer-parts=all", "--reward=own:f"], "--answer-parts is for math and exact"),
        (["--prompt-template={prompt} {answer}"], "reveals the answer"),
        (["--prompt-template={abstrct} {prompt}"], "write {abstract}"),
    ],
)
def test_a_faulty_reply_is_named_and_writes_nothing(options, fault):
    write(lambda at: code_word(at, abstract=log(at)))
    result = init(*options)
    assert (result.exit_code, fault in result.stderr, Path("job.yaml").exists()) == (2, True, False), result.output
