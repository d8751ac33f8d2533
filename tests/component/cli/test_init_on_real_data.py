"""`gvm init` on data shaped like public sets: correct responses get full reward, or it says what it cannot judge."""

import json
from pathlib import Path

import pytest
from job_cases import ROOT
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_checks.dry_run.task.parts import unstated_parts
from gvm_checks.dry_run.task.questions import task_warnings
from gvm_checks.dry_run.task.sample import Task
from gvm_cli.main import app
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.rewards.worker import build_reward

pytestmark = pytest.mark.slow

CITIES = ["Lima", "Oslo", "Rome", "New York", "Cairo", "Quito", "Paris", "São Paulo", "Hanoi", "Bern", "Kyiv", "Doha"]
NUMBERS = [str(40 + at) for at in range(12)]
TEAMS = ["billing", "shipping", "technical"] * 4
LETTERS = list("ABC") * 4


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.chdir(tmp_path)


def init(rows, *options, model="org/model", gpus=0):
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return CliRunner().invoke(app, ["init", f"--model={model}", "--dataset=rows.jsonl", f"--gpus={gpus}", *options])


def new_job(rows, *options, **settings):
    result = init(rows, *options, **settings)
    assert result.exit_code == 0, result.output
    return load_job(Path("job.yaml")).spec, result


def task_of(spec):
    return Task(read_problems(spec).training[0], spec.dataset.system_prompt)


def warnings(spec):
    """Those of the dry run about prompts and answers."""
    task, parts = task_of(spec), spec.reward.resolved_parts
    return [*task_warnings(task, parts), *unstated_parts(task, parts, is_new=False)]


def rewards(spec, responses):
    """The reward of the first response for the first row, and so on."""
    problems, reward = task_of(spec).problems, build_reward(spec.reward)
    return [reward(text, problems.at(number).answer) for number, text in enumerate(responses, start=1)]


def asked(request, answers, system=None):
    """Rows in verl's layout. `request` follows each question, and may be a list that the rows take turns with."""
    requests = [request] if isinstance(request, str) else request
    first = [{"role": "system", "content": system}] if system else []
    return [
        {
            "prompt": [*first, {"role": "user", "content": f"What is entry {at}? {requests[at % len(requests)]}"}],
            "reward_model": {"ground_truth": answer},
        }
        for at, answer in enumerate(answers)
    ]


def assert_only_right_responses_pass(rows, forms, answers):
    spec, result = new_job(rows)
    forms = [forms] if isinstance(forms, str) else forms
    for given, reward in ((answers, 1), ([*answers[1:], answers[0]], 0)):
        responses = [forms[at % len(forms)].replace("@", answer) for at, answer in enumerate(given)]
        assert rewards(spec, responses) == [reward] * len(rows), (responses, spec.reward, result.output)
    assert warnings(spec) == []


FORMS = [
    (r"Write \boxed{your answer}.", r"So it is \boxed{@}."),
    ('Output the final answer after "####".', "We look it up.\n#### @"),
    ("Think step by step, then end with 'Final Answer: <city>'.", "Let me see.\nFinal Answer: @"),
    ("The last line should be of the form Answer: $Answer (without quotes).", "Hm.\n\n**Answer:** @"),
    ('Put your answer on its own line after "Answer:".', "Hm.\nAnswer: @\n"),
    ('Finish with "the answer is (X)" where X is your answer.', "So the answer is (@)."),
    ("Conclude with: The final answer is <value>.", "Hm. The final answer is @."),
    ("Reason in <think></think> and answer in <answer></answer>.", "<think>Hm.</think>\n<answer>\n@\n</answer>"),
    (r"Use <answer> </answer> tags, with \boxed{} inside.", r"<answer>\boxed{@}</answer>"),
    ("Put it between <SOLUTION> and </SOLUTION>.", "We look.\n<SOLUTION>@</SOLUTION>"),
    (
        "Respond in this format:\n<reasoning>\n...\n</reasoning>\n<out>\n...\n</out>",
        "<reasoning>a</reasoning><out>@</out>",
    ),
    ("Use <|begin_of_solution|> {it} <|end_of_solution|>.", "<|begin_of_solution|> @ <|end_of_solution|>"),
    ("Give it in [ANSWER] and [/ANSWER] tags.", "Hm. [ANSWER]@[/ANSWER]"),
    ("Give your verdict as [[X]].", "I pick [[@]]."),
    ('Reply in JSON: {"reasoning": "...", "answer": "..."}', '{"reasoning": "Hm.", "answer": "@"}'),
    (
        "Use the format:\nExplanation: <why>\nResult: <value>\nConfidence: <0-9>",
        "Explanation: a\nResult: @\nConfidence: 9",
    ),
    (r"Do not use \boxed{}. End with `ANSWER: ...`", "Hm.\nANSWER: @"),
    ("Beende deine Antwort mit „Antwort: <Wert>“.", "Also.\nAntwort: @"),
    ("Termine par « Réponse finale\xa0: X ».", "Donc.\nRéponse finale\xa0: @"),
    ("请在最后一行写出“答案：X”。", "所以\n答案：@"),
    ("Zakończ linią Wynik: <wartość>", "Więc.\nWynik: @"),
    ("Answer with only the value.", "@"),
    ("End with 'Final Answer: <answer>'.", "Hm.\nFinal Answer: @"),
    ("Write it as #### <answer>", "Hm.\n#### @"),
    ("End with 'RESULT = <answer>'.", "Hm, 3.\nRESULT = @"),
    ("Finish with a line '=> X'.", "Hm.\n=> @"),
    ("Begin the last line with FINAL: followed by it.", "Hm.\nFINAL: @"),
    ("Give it as <<<answer>>>.", "So <<<@>>>"),
    ("Use the format\nLabel: [this or that]", "Label: @"),
    ('Return {"result": <value>}', '```json\n{\n  "result": @\n}\n```'),
]


@pytest.mark.parametrize("answers", [CITIES, NUMBERS], ids=["words", "numbers"])
@pytest.mark.parametrize(("request_", "response"), FORMS)
def test_a_response_in_the_form_that_the_prompt_asks_for_is_accepted(request_, response, answers):
    assert_only_right_responses_pass(asked(request_, answers), response, answers)


@pytest.mark.parametrize("answers", [CITIES, NUMBERS], ids=["words", "numbers"])
def test_each_row_may_ask_for_another_form(answers):
    requests, responses = zip(*(FORMS[at] for at in (0, 2, 7, 9, 14)), strict=True)
    unasked = "@" if answers is CITIES else r"\boxed{@}"
    assert_only_right_responses_pass(asked([*requests, ""], answers), [*responses, unasked], answers)


def test_a_system_message_may_ask_for_the_form():
    rows = asked("", NUMBERS, system="Work it out, then put the number between <SOLUTION> and </SOLUTION>.")
    assert_only_right_responses_pass(rows, "We add.\n<SOLUTION>@</SOLUTION>", NUMBERS)


def simple(question, answers, **columns):
    return [{"question": question.replace("#", str(at)), **columns, "answer": each} for at, each in enumerate(answers)]


SORTED = [" ".join(sorted([*CITIES, f"Ufa{'h' * at}"])) for at in range(12)]
SENTENCES = [f"The cat is in {city} today." for city in CITIES]
GRIDS = [f"{at} 0 1\n1 {at} 0" for at in range(12)]
SHAPES = {
    "a list in a text": (asked("", [json.dumps([each]) for each in NUMBERS]), r"\boxed{@}", NUMBERS),
    "a stated answer in tags": (
        asked("Use <answer></answer>.", [f"<answer> The answer is {each}. </answer>" for each in NUMBERS]),
        "<answer>@</answer>",
        NUMBERS,
    ),
    "solutions with a box": (
        simple("City #?", [rf"We look it up: \boxed{{{each}}}." for each in CITIES]),
        r"\boxed{@}",
        CITIES,
    ),
    "solutions with hashes": (simple("City #?", [f"We look it up.\n#### {each}" for each in CITIES]), "@", CITIES),
    "labels": (
        simple("Which team gets ticket #? Answer with one word.", TEAMS),
        "@.",
        [each.title() for each in TEAMS],
    ),
    "labels that are sentences": (simple("Is mail # spam?", spam := ["It is spam.", "It is no spam."] * 6), "@", spam),
    "labels after reasons": (simple("Who gets #? Think step by step.", TEAMS), "Hm.\nAnswer: @.", TEAMS),
    "an input in tags": (simple("Route the text in <t></t>. <t>Ticket #</t>", TEAMS), "@", TEAMS),
    "a cue at the end": (simple('Ticket: "Help: # is lost"\nAnswer:', TEAMS), "@", TEAMS),
    "yes and no": (simple("Is # even? Answer yes or no.", ["yes", "no"] * 6), "@.", ["Yes", "No"] * 6),
    "booleans": (simple("Is # even?", [True, False] * 6), "@", ["TRUE", "false"] * 6),
    "Chinese labels": (simple("评论#是正面还是负面？", ["正面", "负面"] * 6), "@。", ["正面", "负面"] * 6),
    "Russian words": (simple("Город #?", ["Москва", "Казань"] * 6), "@.", ["москва", "казань"] * 6),
    "choices in the question": (
        simple("What is one part of #?\nA) 1/2\nB) 1/3\nC) 1/4", LETTERS),
        "The answer is @.",
        [each.lower() for each in LETTERS],
    ),
    "a column of choices": (simple("Which is #?", LETTERS, choices=["x", "y", "z"]), "@", LETTERS),
    "positions of choices": (simple("Which is #?", [0, 1, 2] * 4, choices=["x", "y", "z"]), "@", list("012") * 4),
    "sorted words": (
        [{"input": "Sort: " + " ".join(reversed(each.split())), "target": each} for each in SORTED],
        "@",
        SORTED,
    ),
    "choices with their texts": (simple("#?\nA. red\nB. blue", ["A. red", "B. blue"] * 6), "@", ["A", "B"] * 6),
    "a response that is begun": (
        [
            row | {"prompt": [*row["prompt"], {"role": "assistant", "content": "<answer>"}]}
            for row in asked("Use <answer></answer>.", CITIES)
        ],
        "@</answer>",
        CITIES,
    ),
    "grids": (simple("Draw grid #.", GRIDS), "@", GRIDS),
    "conversations": (
        [
            {"messages": [{"role": "user", "content": f"City {at}?"}, {"role": "assistant", "content": each}]}
            for at, each in enumerate(CITIES)
        ],
        "@",
        CITIES,
    ),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_right_responses_pass_and_wrong_ones_fail(shape):
    assert_only_right_responses_pass(*SHAPES[shape])


@pytest.mark.parametrize(
    "answer",
    [
        '{"inputs": ["1\\n"], "outputs": ["#\\n"]}',
        '{"func_name": "lower_case", "N": null}',
        "[{'instruction_id': ['length:#'], 'kwargs': [None]}]",
        {"text": ["Lima"], "answer_start": [3]},
        "def add#(x):\n    return x + #\n",
        "SELECT name FROM city WHERE id = #",
        "We add the two numbers, which gives a total of # in all.",
        "the total is #",
        "Die Summe ist #",
        "# - 40 = 1\n1 + 40 = #",
        "grep -rn # . | wc -l",
        "keywords:existence=Lima; max_words=#",
        "我们把两个数相加，得到#。",
        "['Lima' 'City #']",
        "<SOLUTION>#</SOLUTION>",
        "Morgen fahren wir mit dem Zug #",
        "พรุ่งนี้เราจะนั่งรถไฟไปที่#",
    ],
)
def test_answers_that_no_response_equals_need_a_reward(answer):
    rows = asked("", [answer.replace("#", each) if isinstance(answer, str) else answer for each in NUMBERS])
    result = init(rows)
    assert (result.exit_code, "--reward is required" in result.stderr) == (2, True), result.output
    assert "give --reward module:function or the URL of a service" in result.stderr
    assert not Path("job.yaml").exists()
    if isinstance(answer, str):
        assert "a correct response may differ from the answer" in " ".join(
            map(str, warnings(new_job(rows, "--reward=exact")[0]))
        )


def test_a_few_programs_among_mathematics_get_a_warning():
    spec, _ = new_job(asked("", [*NUMBERS, *['{"inputs": [], "outputs": []}'] * 2]))
    assert spec.reward.type == "math"
    assert "may differ from the answer in 2 of 14 rows tried, first rows.jsonl: row 13" in str(warnings(spec)[0])


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        (simple("Which is #?\nA. x\nB. y", [0, 1] * 6), "a label that the prompt does not offer"),
        (simple("Write poem #.", ["none"] * 12), "all 12 rows tried have the answer 'none'"),
        ([{"prompt": f"Is review {at + 2} kind?", "label": at % 2} for at in range(12)], "prompt does not offer"),
    ],
)
def test_validate_warns_of_prompts_that_mismatch_answers(rows, says):
    spec, _ = new_job(rows)
    (warning,) = task_warnings(task_of(spec), spec.reward.resolved_parts)
    assert says in str(warning)


@pytest.mark.parametrize(
    ("rows", "ignored"),
    [
        (simple("Who gets #?", TEAMS), ("case", "fullStop")),
        (simple("Which word is #?", ["Polish", "polish", "March"]), ("fullStop",)),
        (simple("Which compound is #?", ["CC(=O)OC", "c1ccccc1C", "CCO"] * 4), ("fullStop",)),
        (simple("Which is #?", ["N/A", "(none)", "Sci/Tech"] * 4), ("case", "fullStop")),
        (simple("Which word is #?", ["Oct.", "Oct", "May"]), ("case",)),
        ([{"prompt": f"Shout {each}", "answer": each.upper()} for each in CITIES], ("fullStop",)),
    ],
)
def test_case_and_a_full_stop_count_only_if_the_data_distinguishes_them(rows, ignored):
    assert new_job(rows)[0].reward.ignore == ignored


def paired(make_row):
    return [dict(zip(("question", "answer"), make_row(at), strict=True)) for at in range(2, 14)]


@pytest.mark.parametrize(
    ("rows", "reward", "says"),
    [
        (paired(lambda at: (f"Bilde {at + 24} aus {at}, 4 und 6.", f"{at} + 4*6")), "math", "a copy of the question"),
        (paired(lambda at: (f"Factor $x^2+{at}x$.", f"x(x+{at})")), "math", "a copy of the question"),
    ],
)
def test_a_reward_that_pays_copies_is_neither_chosen_nor_offered(rows, reward, says):
    result = init(rows)
    assert (result.exit_code, says in result.stderr, Path("job.yaml").exists()) == (2, True, False), result.output
    assert f"--reward {reward}" not in result.stderr
    assert says in str(warnings(new_job(rows, f"--reward={reward}")[0])[0])


@pytest.mark.parametrize(
    ("rows", "right", "wrong"),
    [
        (paired(lambda at: (f"Calculate {at} * 17.", at * 17)), "34", "2 * 17"),
        (paired(lambda at: (f"Write {at} in 8 bits.", f"{at:08b}")), "00000010", "10"),
    ],
)
def test_init_corrects_a_reward_that_would_accept_wrong_answers(rows, right, wrong):
    spec, _ = new_job(rows)
    assert [rewards(spec, [rf"So \boxed{{{answer}}}."]) for answer in (right, wrong)] == [[1], [0]]
    assert warnings(spec) == []
    assert warnings(new_job(rows, "--force", "--reward=math")[0])


def test_a_decimal_comma_is_a_question():
    rows = paired(lambda at: (f"Halbiere {2 * at + 1}.", f"{at},5"))
    assert "If that is a decimal comma" in init(rows).stderr
    spec, _ = new_job(rows, "--answer-parts=ordered")
    assert [rewards(spec, [rf"\boxed{{{answer}}}"]) for answer in ("2,5", "5,2")] == [[1], [0]]


@pytest.mark.parametrize(
    "rows",
    [
        simple("Find the remainder of entry #.", [f"{at * 9:03}" for at in range(12)]),
        paired(lambda at: (f"What share of {at} pens is 1 pen?", f"1/{at}")),
    ],
)
def test_ordinary_mathematics_is_not_corrected(rows):
    spec, _ = new_job(rows)
    assert (spec.reward.type, spec.reward.require_order, warnings(spec)) == ("math", None, [])


@pytest.mark.parametrize(
    "rows",
    [
        asked("Your answer is an integer between 0 and 999.", NUMBERS),
        asked("Give the answer with two digits after the decimal point.", NUMBERS),
        asked(r"Note: the answer lies in [0, 999], and is no $\frac{a}{b}$.", NUMBERS),
        asked("Wähle eine dieser Abteilungen: billing oder shipping oder technical.", TEAMS),
        simple("Which book is #?", [f"{city} is a Moveable Feast" for city in CITIES]),
        simple("เมือง # ชื่ออะไร", [f"กรุงเทพมหานคร{letter}" for letter in "กขคงจฉชซญดตถ"]),
        simple("Entry #?", ["1000", "7"]) + simple("Entry #?", [1000, "3 + 4\n#### 7"]),
    ],
)
def test_good_data_gets_no_warning(rows):
    assert warnings(new_job(rows)[0]) == []


@pytest.mark.parametrize(
    "rows",
    [
        asked("Hãy giải thích rồi ghi dòng cuối là Đáp án: tên thành phố.", CITIES),
        asked("Kirjoita kaupunki viimeiselle riville sulkuihin.", CITIES),
        simple("พัสดุ # ไปที่ไหน เขียนบรรทัดสุดท้ายว่า คำตอบ: ชื่อเมือง", CITIES),
    ],
)
def test_a_request_that_is_not_understood_can_be_followed_before_the_answer(rows):
    spec, _ = new_job(rows)
    assert spec.dataset.system_prompt.startswith('End with the line "Answer: X"')
    assert rewards(spec, ["(Lima)\nAnswer: Lima", "Oslo", "(Rome)\nAnswer: Oslo"]) == [1, 1, 0]


def test_a_rare_conflict_between_answers_gets_no_warning():
    spec, _ = new_job(simple("Entry #?", range(1, 41)) + simple("Entry #?", [-1]))
    assert warnings(spec) == []


def test_booleans_need_a_prompt_that_offers_them():
    spec, _ = new_job(simple("Is # even? Answer yes or no.", [True, False] * 6), "--reward=exact")
    assert "the prompt does not offer in 12 of 12 rows" in str(warnings(spec)[0])


def test_alternatives_are_no_labels():
    spec, _ = new_job(simple("Who gets #?", [[team, "sales"] for team in TEAMS]), "--answer-parts=alternatives")
    assert spec.dataset.system_prompt == "Reply with the answer, and nothing else."


@pytest.mark.usefixtures("dry_runs")
def test_a_wrong_answer_is_shown_in_the_requested_form():
    _, written = new_job(asked("Use <answer></answer>.", NUMBERS))
    assert sum(len(line) // 80 + 1 for line in written.output.splitlines()) <= 24, "init's own output fits a screen"
    said = CliRunner().invoke(app, ["validate", "job.yaml"]).stderr
    assert '"<answer>41</answer>" reward 0, rejected' in " ".join(said.split())


def test_the_instruction_reaches_rows_that_have_a_system_message():
    spec, _ = new_job(asked("", CITIES, system="You are a helpful assistant."))
    assert spec.dataset.system_prompt is None
    assert task_of(spec).rows[0].messages[-1]["content"].endswith("0?  Reply with the answer, and nothing else.")
    (warning,) = task_warnings(Task(task_of(spec).problems, "Be brief."), spec.reward.resolved_parts)
    assert "spec.dataset.systemPrompt: does not reach the model in 12 of 12 rows" in str(warning)


def test_the_model_is_asked_for_the_text_of_a_choice_if_the_answers_are_texts():
    spec, _ = new_job(simple("Which is #?", CITIES[:2] * 6, options={"A": "Lima", "B": "Oslo"}))
    assert (spec.dataset.system_prompt.startswith("Give the text of the correct choice"), warnings(spec)) == (True, [])


def test_a_column_with_one_text_is_not_taken_for_the_questions():
    rows = [
        {"prompt": "Solve it.", "messages": row["prompt"], "label": city}
        for row, city in zip(asked("", CITIES), CITIES, strict=True)
    ]
    assert "messages may be part of the question" in init(rows).stderr
    assert new_job(rows, "--prompt-field=messages")[0].dataset.prompt_template == "{prompt}"
    (warning,) = warnings(new_job(rows, "--force", "--prompt-template={prompt}")[0])
    assert "row 2 has the prompt of row 1 but another answer, as 11 of 12 rows do" in str(warning)
    result = init([{"prompt": "Solve it.", "id": at, "label": each} for at, each in enumerate(CITIES)], "--force")
    assert (result.exit_code, "have the same prompt and different answers" in result.stderr) == (2, True), result.output


def test_repeated_rows_count_as_one_prompt():
    rows = simple("What is entry #?", range(40))
    once, (repeated, result) = new_job(rows, gpus=1)[0], new_job(rows * 32, "--force", gpus=1)
    assert (repeated.algorithm, repeated.allocation) == (once.algorithm, once.allocation)
    assert repeated.evaluation == once.evaluation
    assert "1,280 rows have only 40 different prompts" in result.stdout


def test_the_reward_may_be_a_service_which_is_not_called():
    spec, _ = new_job([{"prompt": f"Write poem {at}."} for at in range(12)], "--reward=http://127.0.0.1:9/score")
    assert (spec.reward.type, spec.reward.url, spec.algorithm.name) == ("http", "http://127.0.0.1:9/score", "grpo")
    result = init([], "--force", "--reward=http://me:secret@127.0.0.1:9/")
    assert (result.exit_code, "secret" in result.output) == (2, False)


def test_a_model_that_cannot_read_an_instruction_is_judged_by_its_last_number():
    rows = [{"prompt": f"{at}+40=", "answer": at + 40} for at in range(12)]
    spec, _ = new_job(rows, model=ROOT / "examples/arithmetic/policy")
    assert rewards(spec, ["0+0=0;0+4=4;#40", "1+0=1;0+4=4;#14"]) == [1, 0]
    assert (spec.dataset.system_prompt, spec.dataset.prompt_template) == (None, "{prompt}")


@pytest.mark.parametrize("column", ["incorrect_rate", "unsolved_ratio", "not_solved_rate"])
def test_a_rate_of_failures_is_not_taken_for_one_of_successes(column):
    rows = [row | {column: at / 12} for at, row in enumerate(simple("What is entry #?", NUMBERS))]
    assert new_job(rows, "--prompt-template={prompt}")[0].allocation.known_rates is None


def test_commands_are_quoted_and_errors_have_no_escape_sequences():
    assert "gvm run 'my job.yaml' or" in init(simple("#?", NUMBERS), "my job.yaml").stdout
    assert "  b\\x1b]0;title\\x07: '2'" in init([{"a": "1", "b\x1b]0;title\a": "2"}]).stderr


def test_static_validation_says_what_it_skips():
    new_job(simple("What is entry #?", range(100)))
    assert "because --static skips the dry run" in CliRunner().invoke(app, ["validate", "job.yaml", "--static"]).stderr
