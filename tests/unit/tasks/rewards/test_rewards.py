"""The exact, regex and python rewards, and what a specification that cannot be used says."""

import pickle
import sys
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest
from judging import python_reward

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards.context import Context
from gvm_tasks.rewards.exact import ExactReward
from gvm_tasks.rewards.pattern import AnswerPattern
from gvm_tasks.rewards.regex import RegexReward
from gvm_tasks.rewards.score import as_score
from gvm_tasks.rewards.thinking import TAGS
from gvm_tasks.rewards.worker import build_reward


def test_exact_compares_the_whole_stripped_completion() -> None:
    assert ExactReward()(" 522\n", "522 ") == 1.0
    assert ExactReward()("#522", "522") == 0.0


def test_exact_extracts_the_last_match_of_its_group() -> None:
    reward = ExactReward(AnswerPattern(r"#(\d+)"))
    assert reward("7+5+0=12;12+510=522;#522", "522") == 1.0
    assert reward("#522 no #523", "522") == 0.0
    assert reward("#523 no #522", "522") == 1.0
    assert reward("522", "522") == 0.0


def test_exact_with_an_anchored_pattern_wants_the_answer_at_the_end() -> None:
    reward = ExactReward(AnswerPattern(r"#(\d+)$"))
    assert reward("7+5+0=12;#522", "522") == 1.0
    assert reward("#522;", "522") == 0.0
    assert reward("#5220", "522") == 0.0


def test_exact_treats_an_unmatched_group_as_no_answer() -> None:
    assert ExactReward(AnswerPattern(r"#(\d+)?"))("#", "") == 0.0


def test_only_the_final_answer_of_a_reference_solution_counts() -> None:
    """As in GSM8K, whose answers are solutions that end with "#### 72"."""
    assert ExactReward(AnswerPattern(r"(\d+)\D*$"))("That makes 72 clips.", "48 / 2 = 24\n48 + 24 = 72\n#### 72") == 1.0


def test_regex_puts_the_answer_in_literally() -> None:
    reward = RegexReward(r"= {answer}$")
    assert reward("so 1+1.5 = 2.5", "2.5") == 1.0
    assert reward("so 1+1.5 = 2x5", "2.5") == 0.0
    assert reward("= 2.5 or so", "2.5") == 0.0


def test_text_is_compared_as_it_is_seen() -> None:
    assert ExactReward()("caf\u00e9\nau lait", "cafe\u0301\r\nau lait\r\n") == 1.0
    assert ExactReward()("Café", "café") == 0.0
    assert RegexReward("= {answer}$")("drink = caf\u00e9", " cafe\u0301\n") == 1.0
    assert RegexReward("= {answer}$")("drink = cafe", "café") == 0.0


def test_regex_without_the_placeholder_is_a_format_reward() -> None:
    assert build_reward(RewardSpec(type="regex", pattern=r"</think>\s*\d+$"))("<think>a</think> 4", "ignored") == 1.0


@pytest.mark.parametrize(
    ("pattern", "answer", "right", "wrong"),
    [
        ("#### {answer}", "42", ["#### 42.", "#### 42.0", "#### 42 eggs"], ["#### 421", "#### 42.5", "#### 42,000"]),
        ("#### {answer}", "6*7=42\n#### 42", ["#### 42"], ["#### 4", "#### 42/5"]),
        (
            "#### {answer}",
            "3",
            ["#### 1. Add\n1 + 2\n#### 3"],
            ["#### 3. Conclusion\nIt is 45.", "#### 3:30", "##### 3"],
        ),
        ("{answer}$", "5", ["it is 5"], ["it is .5"]),
        (r"^#### \d\. \w+", "", ["#### 3. Conclusion"], ["3"]),
        ("#### {answer}", "2.5", ["#### 2.50"], ["#### 2.51", "#### 2.501"]),
        ("{answer}$", "42", ["=42", "42"], ["142", "0.42", "is -42", "-42"]),
        ("Answer: {answer}", "A", ["Answer: A)"], ["Answer: Apple"]),
        ("{answer}", "0", ["0", "230"], ["23"]),
        ("= 0*{answer}0*$", "4.2", ["= 04.20"], ["= 4.21"]),
    ],
)
def test_regex_finds_the_whole_answer(pattern: str, answer: str, right: list[str], wrong: list[str]) -> None:
    assert [text for text in [*right, *wrong] if RegexReward(pattern)(text, answer)] == right


BUILT_IN = [
    RewardSpec(type="math"),
    RewardSpec(type="math", pattern="Answer: (.+)"),
    RewardSpec(type="exact", pattern=r"Answer: (\S+)"),
    RewardSpec(type="regex", pattern="Answer: {answer}"),
]
CONTAINS = RewardSpec(type="python", function="operator:contains")


@pytest.mark.parametrize("spec", [*BUILT_IN, CONTAINS.model_copy(update={"include_thinking": False})])
@pytest.mark.parametrize(("begin", "end"), TAGS.items())
def test_no_reward_takes_an_answer_from_the_thoughts(spec: RewardSpec, begin: str, end: str) -> None:
    reward = pickle.loads(pickle.dumps(build_reward(spec)))
    assert reward(f"{begin}Answer: 41\nNo.{end}\nAnswer: 42", "42") == 1
    assert reward(f"Answer: 41\nNo.{end}\nAnswer: 42", "42") == 1
    assert reward(f"{begin}Answer: 42\nHmm", "42") == 0
    assert reward(f"{begin}Answer: 42\n{end}\nI give up.", "42") == 0
    assert reward(f"{begin}Hmm{end}{begin}Answer: 42", "42") == 0


@pytest.mark.parametrize("spec", [*(each.model_copy(update={"include_thinking": True}) for each in BUILT_IN), CONTAINS])
def test_a_function_sees_the_thoughts_and_other_rewards_on_request(spec: RewardSpec) -> None:
    assert build_reward(spec)("<think>Answer: 42\nHmm", "42") == 1


def test_exact_without_a_pattern_compares_what_follows_the_thoughts() -> None:
    assert ExactReward()("<think>6*7</think>\n\n42", "6*7=42\n#### 42") == 1.0


def test_a_drawing_is_no_gsm8k_solution() -> None:
    assert [ExactReward()(text, "####\n#..#") for text in ("####\n#..#", "", "#..#")] == [1.0, 0.0, 0.0]


@pytest.mark.parametrize("spec", BUILT_IN)
@pytest.mark.parametrize(
    ("answer", "right", "wrong"),
    [
        (["42"], ["42"], ["4"]),
        (["7", 42, None, "", [3.0, 0.5]], ["7", "42", "3", "0.5"], ["1", "None"]),
        (True, ["true", "True"], ["false", "1"]),
        ([], [], ["42", ""]),
    ],
)
def test_a_list_means_any_of_its_answers(spec: RewardSpec, answer: object, right: list[str], wrong: list[str]) -> None:
    reward = build_reward(spec)
    assert [text for text in [*right, *wrong] if reward(f"Answer: {text}", answer)] == right


@pytest.mark.parametrize("spec", BUILT_IN)
def test_an_object_needs_a_function_of_the_user(spec: RewardSpec) -> None:
    with pytest.raises(TypeError, match=r"keys target, numbers; name one of them in dataset\.answerField"):
        build_reward(spec)("Answer: 10", {"target": 10, "numbers": [2, 5]})


SIGNATURES = """
import functools

def verl(data_source, solution_str, ground_truth, extra_info=None):
    return float(ground_truth in solution_str)
def verl_with_defaults(data_source, solution_str, ground_truth="", **kwargs):
    return float(ground_truth in solution_str)
def trl(completions, **kwargs):
    return [float("42" in each) for each in completions]
def trl_with_columns(prompts, completions, solution, **kwargs):
    return [float(right in each) for each, right in zip(completions, solution)]
def trl_with_two(completions, answer, **kwargs):
    return [float(right in each) for each, right in zip(completions, answer)]
@functools.wraps(verl)
def decorated(*args, **kwargs):
    return verl(*args, **kwargs)
def keyword(text, *, level): ...

def other_names(solution_str, ground_truth, method="strict"): return 1
def plural(completions, answers): return 1
def anything(*args): return 1
@functools.wraps(verl)
def adapted(completion, answer): return 1
partial = functools.partial(verl, "gsm8k")
"""


@pytest.fixture
def signatures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "signatures.py").write_text(SIGNATURES)
    monkeypatch.syspath_prepend(tmp_path)


@pytest.mark.usefixtures("signatures")
@pytest.mark.parametrize("name", ["verl", "verl_with_defaults", "decorated", "trl", "trl_with_columns", "trl_with_two"])
def test_reward_signatures_of_other_trainers_are_supported(name: str) -> None:
    reward = build_reward(RewardSpec(type="python", function=f"signatures:{name}"))
    context = Context(question="6 times 7?", row={"solution": "42", "answer": "42"})
    assert [as_score(reward(text, "42", context)).value for text in ("It is 42.", "It is 7.")] == [1.0, 0.0]


@pytest.mark.usefixtures("signatures")
@pytest.mark.parametrize("name", ["plural", "keyword"])
def test_a_function_whose_inputs_are_unclear_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match=rf"reward\.function: .* leaves unclear.*write def {name}\(completion, answer"):
        build_reward(RewardSpec(type="python", function=f"signatures:{name}"))


@pytest.mark.usefixtures("signatures")
@pytest.mark.parametrize("name", ["other_names", "anything", "adapted", "partial"])
def test_any_function_that_takes_two_arguments_is_called(name: str) -> None:
    assert build_reward(RewardSpec(type="python", function=f"signatures:{name}"))("42", "42") == 1


@pytest.mark.parametrize(
    ("completion", "answer", "is_accepted"),
    [
        ("It weighs 3.14 kg.", "3.15", True),
        ("That makes 1,000.", "1000", True),
        ("About 0.87", "7/8", True),
        ("So 7/8 of it", "0.875", True),
        ("That makes 1,000.", "1", False),
        ("It is 1/0.", "7/8", False),
        ("No idea", "7/8", False),
    ],
)
def test_the_function_of_the_tutorial(completion: str, answer: str, is_accepted: bool) -> None:
    tutorial = (Path(__file__).parents[4] / "docs/tutorials/own-reward.md").read_text()
    module: dict[str, Any] = {}
    exec(tutorial.split("```python\n")[1].partition("```")[0], module)
    assert module["within_one_percent"](completion, answer) is is_accepted


def test_python_calls_the_function_with_completion_and_answer() -> None:
    assert python_reward("operator:contains")("the answer is 42", "42") is True


@pytest.mark.parametrize(
    ("spec", "parts"),
    [
        (RewardSpec.model_construct(type="exact", pattern="#(\\d+"), ["reward.pattern", r"'#(\\d+'", "correct it"]),
        (
            RewardSpec.model_construct(type="exact", pattern="#\\d+"),
            ["reward.pattern", "0 groups", "needs exactly one"],
        ),
        (RewardSpec.model_construct(type="exact", pattern="(#)(\\d+)"), ["reward.pattern", "2 groups", "(?:...)"]),
        (
            RewardSpec.model_construct(type="regex", pattern="[{answer}"),
            ["reward.pattern", "'[{answer}'", "correct it"],
        ),
        (
            RewardSpec.model_construct(type="python", function="json.loads"),
            ["reward.function", "'json.loads'", "module:func"],
        ),
        (
            RewardSpec.model_construct(type="python", function="no.such:f"),
            ["reward.function", "'no.such'", "PYTHONPATH"],
        ),
        (RewardSpec.model_construct(type="python", function="json:nope"), ["reward.function", "'nope'", "module:func"]),
        (RewardSpec.model_construct(type="python", function="math:pi"), ["reward.function", "'pi'", "module:func"]),
    ],
)
def test_a_reward_that_cannot_be_used_names_field_value_and_fix(spec: RewardSpec, parts: list[str]) -> None:
    with pytest.raises(ValueError) as caught:
        build_reward(spec)
    assert all(part in str(caught.value) for part in parts), str(caught.value)


def test_an_edited_function_has_another_checksum(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(tmp_path)
    checksums = set()
    for threshold in ("1", "22"):
        (tmp_path / "edited_reward.py").write_text(f"def f(completion, _):\n    return len(completion) > {threshold}\n")
        monkeypatch.delitem(sys.modules, "edited_reward", raising=False)
        checksums.add(python_reward("edited_reward:f").checksum())
    assert len(checksums) == 2


def test_an_edited_helper_gives_the_function_another_checksum(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "edited_package").mkdir()
    (tmp_path / "edited_package/__init__.py").write_text("from .last import f\n")
    (tmp_path / "edited_package/last.py").write_text(
        "from numbers_of_mine import LIMIT\ndef f(text, _): return LIMIT\n"
    )
    (tmp_path / "numbers_of_mine.py").write_text("LIMIT = 1\n")
    first = python_reward("edited_package:f").checksum()
    assert first == python_reward("edited_package:f").checksum()
    for file in ("edited_package/last.py", "numbers_of_mine.py"):
        with (tmp_path / file).open("a") as text:
            text.write("# Edited.\n")
        assert python_reward("edited_package:f").checksum() != first
        first = python_reward("edited_package:f").checksum()


def test_a_worker_reads_no_files_for_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    reward = python_reward("fnmatch:fnmatch")
    with monkeypatch.context() as patched:
        patched.delattr(Path, "open")
        assert reward("12", "1?")


def test_a_function_can_come_from_an_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with ZipFile(tmp_path / "own.zip", "w") as archive:
        archive.writestr("archived_reward.py", "def f(completion, _):\n    return len(completion)\n")
    monkeypatch.syspath_prepend(tmp_path / "own.zip")
    assert python_reward("archived_reward:f")("abc", "") == 3


def test_a_module_that_fails_while_it_is_imported_is_a_bad_function(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "reward_that_raises.py").write_text("1 / 0\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match=r"reward\.function.*reward_that_raises.*ZeroDivisionError"):
        python_reward("reward_that_raises:f")


def test_a_pattern_for_the_hashes_of_gsm8k_skips_numbered_headings() -> None:
    reward = ExactReward(AnswerPattern(r"####\s*(\d+)"))
    response = "#### 1. Add\n9 + 8 = 17\n#### 17\n#### 2. Check\n17 - 8 = 9"
    assert [reward(response, answer) for answer in ("17", "1", "2")] == [1.0, 0.0, 0.0]


@pytest.mark.parametrize(
    ("ignore", "rewards"),
    [
        (None, [1, 0, 0, 0, 0]),
        (["case"], [1, 1, 0, 0, 0]),
        (["fullStop"], [1, 0, 1, 0, 0]),
        (["case", "fullStop"], [1, 1, 1, 1, 0]),
    ],
)
def test_exact_ignores_only_the_differences_that_the_job_names(ignore, rewards) -> None:
    reward = build_reward(RewardSpec(type="exact", ignore=ignore))
    assert [reward(text, "billing") for text in ("billing", "Billing", "billing.", "BILLING.", "billings")] == rewards


def test_math_ignores_only_the_case_of_a_single_letter() -> None:
    reward = build_reward(RewardSpec(ignore=["case"]))
    assert [reward(text, "(b)") for text in ("B", r"\boxed{b}", "The answer is (B).", "C")] == [1, 1, 1, 0]
    assert (reward("2r", "2R"), build_reward(RewardSpec())("b", "B")) == (0, 0)


@pytest.mark.parametrize("answer", ["<answer> The answer is 0. </answer>", "We subtract.\nThe answer is: 0"])
def test_math_reads_a_solution_that_ends_by_stating_its_answer(answer) -> None:
    assert [build_reward(RewardSpec())(f"<answer>{number}</answer>", answer) for number in (0, 1)] == [1, 0]
