"""`gvm validate` warns if a built-in reward rejects a row's own answer, or accepts a copy of its question."""

import json
import random

import pytest

from gvm_api.errors import SpecError, SpecProblem, refusals
from gvm_api.spec import JobSpec
from gvm_checks.dry_run.task.answers import reward_warnings
from gvm_checks.dry_run.task.parts import unstated_parts
from gvm_checks.dry_run.task.sample import Task
from gvm_tasks.prompts.job_problems import read_problems

MATH = {"type": "math"}


def exact(pattern):
    return {"type": "exact", "pattern": pattern}


@pytest.fixture
def warnings(tmp_path):
    def of(reward, question, answer):
        (file := tmp_path / "rows.jsonl").write_text(json.dumps({"prompt": question, "answer": answer}))
        spec = JobSpec.model_validate({"model": {"path": "policy"}, "dataset": {"path": str(file)}, "reward": reward})
        (problems,) = read_problems(spec).training
        return list(reward_warnings(spec.reward.deciding, Task(problems)))

    return of


@pytest.mark.parametrize(
    ("reward", "answer"),
    [
        (exact("<solution>(.*?)</solution>"), "<solution>8</solution>"),
        (exact(r"\\boxed\{(.*)\}"), r"So it is \boxed{8}."),
        (exact(r"#(\d+)$"), "-8"),
        (exact(r"(?i)Result:\s*([A-D])\b"), "Paris"),
        ({"type": "math", "pattern": r"(-?\d+(?:\.\d+)?)\D*$"}, r"\frac{1}{2}"),
        ({"type": "regex", "pattern": "Answer: {answer}"}, "Answer: 8"),
    ],
)
def test_a_rejected_own_answer_gets_a_warning(warnings, reward, answer):
    assert "rejects the row's own answer in 1 of 1 rows" in str(warnings(reward, "What is it?", answer)[-1])


@pytest.mark.parametrize(
    ("reward", "question", "answer"),
    [
        (MATH, r"Calculate 17 \times 24.", "408"),
        (MATH, r"Find \gcd(12,18).", "6"),
        (MATH, r"Reduce $\frac{48}{72}$ to lowest terms.", r"\frac{2}{3}"),
        (MATH, [{"role": "user", "content": "Factor x^2+x-6."}], "(x-2)(x+3)"),
        (MATH, "12*12=", "144"),
        (MATH | {"requireOrder": False}, "Sort these numbers: 3, 1, 2", "1, 2, 3"),
        (MATH, r"Write 0.75 as a fraction.", r"\frac{3}{4}"),
        ({"type": "regex", "pattern": "{answer}"}, "Is it Paris or Rome?", "Paris"),
    ],
)
def test_an_accepted_copy_of_the_question_gets_a_warning(warnings, reward, question, answer):
    (warning,) = warnings(reward, question, answer)
    assert "accepts a copy of the question in 1 of 1 rows" in str(warning)


@pytest.mark.parametrize(
    ("reward", "question", "answer"),
    [
        (MATH, "What is 48 + 24?", "72"),
        (MATH, "Ann has 8 pens and loses 4. How many are left?", "8 - 4\n#### 4"),
        (MATH, r"Which is larger, $\frac12$ or $\frac13$?", r"\frac{1}{2}"),
        (MATH, "What is one part of 3?\nA) 1/2\nB) 1/3\nC) 1/4", "B"),
        (MATH | {"requireOrder": True}, "Sort these numbers: 3, 1, 2", [1, 2, 3]),
        (exact("<answer>(.*?)</answer>"), "What is twice 4?", "<answer> 8 </answer>"),
        (exact(r"(?:Result|Sum) -> (\d+)"), "3+5=", "8"),
        (exact(r"#(\d+)$"), "3+5=", "8"),
        ({"type": "regex", "pattern": r"= {answer}\b"}, "What is twice 4?", "8"),
    ],
)
def test_reward_that_fits_its_rows_gets_no_warning(warnings, reward, question, answer):
    assert warnings(reward, question, answer) == []


def test_a_reference_that_sympy_may_not_finish_is_not_tried(warnings):
    assert warnings(MATH, r"Write \frac{1}{3} as an integral.", r"\int_0^1 x^2 dx") == []


@pytest.mark.parametrize("request_", ["Use <answer></answer> tags.", r"Put it in \boxed{}.", 'Write it after "####".'])
def test_exact_gets_a_warning_until_it_has_a_pattern_for_the_form_that_is_asked_for(warnings, request_):
    question = f"What is the capital? {request_}"
    (warning,) = warnings({"type": "exact"}, question, "Paris")
    pattern = str(warning).partition("set its pattern to ")[2].strip("'")
    assert pattern
    assert warnings(exact(pattern), question, "Paris") == []


@pytest.mark.parametrize(
    ("reward", "answer", "num_rows", "is_new", "kinds"),
    [
        (MATH, "2, 5, 9", 3, True, [SpecError]),
        (MATH, "2,5", 3, True, [SpecError]),
        (MATH, [2, 3, 5], 3, True, [SpecError]),
        ({"type": "exact"}, ["B", "C"], 3, True, [SpecError]),
        (MATH, "2, 5, 9", 3, False, [SpecProblem]),
        (MATH, [2, 3, 5], 1, True, [SpecProblem]),
        (MATH, "2, 5, 9", 1, True, []),
        (MATH, "(2, 5)", 9, True, []),
        (MATH, ["2", "2"], 9, True, []),
        ({"type": "exact"}, "Lima, Peru", 9, True, []),
        (MATH | {"requireOrder": False}, [2, 3, 5], 9, True, []),
        (MATH | {"ignore": ["order"]}, [2, 3, 5], 9, True, []),
    ],
)
def test_a_new_job_must_say_how_to_read_many_lists(tmp_path, reward, answer, num_rows, is_new, kinds):
    rows = [{"prompt": f"Entry {at}?", "answer": answer if at < num_rows else at} for at in range(10)]
    (file := tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    spec = JobSpec.model_validate({"model": {"path": "policy"}, "dataset": {"path": str(file)}, "reward": reward})
    found = list(unstated_parts(Task(read_problems(spec).training[0]), [spec.reward.deciding], is_new=is_new))
    assert list(map(type, found)) == kinds
    assert all("reward.requireOrder" in str(each) for each in found)


@pytest.mark.parametrize("seed", range(8))
def test_a_reward_that_is_proved_to_pay_for_copying_is_refused_until_it_is_right(tmp_path, seed):
    rng = random.Random(seed)
    size = rng.choice([20, 60, 200])
    num_odd = rng.randint(2, size // 5)

    def refused(reward, odd_row, num_odd):
        rows = [(f"Ann has {at} pens and buys 7. How many has she?", at + 7) for at in range(size - num_odd)]
        rows = rng.sample(rows + [odd_row(at) for at in range(2, 2 + num_odd)], size)
        (file := tmp_path / "rows.jsonl").write_text(
            "\n".join(json.dumps({"prompt": q, "answer": str(a)}) for q, a in rows)
        )
        spec = JobSpec.model_validate({"model": {"path": "policy"}, "dataset": {"path": str(file)}, "reward": reward})
        return [
            each.fix for each in refusals(reward_warnings(spec.reward.deciding, Task(read_problems(spec).training[0])))
        ]

    def sorting(at):
        return f"Sort: {at + 9}, {at}, {at + 4}", f"{at}, {at + 4}, {at + 9}"

    def roots(at):
        return f"Which numbers are 3 away from {at + 3}?", f"{at}, {at + 6}"

    def factoring(at):
        return f"Factor $x^2+{at}x$.", f"x(x+{at})"

    (fix,) = refused(MATH, sorting, num_odd)
    assert "requireOrder to true" in fix
    assert refused(MATH, factoring, size // 5)
    assert not refused(MATH, factoring, 1)
    assert not refused(MATH, roots, num_odd)
    assert not any(refused(MATH | {"requireOrder": stated}, sorting, num_odd) for stated in (True, False))
    assert not refused({"type": "exact"}, lambda at: (f"Line {at} is fine.",) * 2, size // 5)
