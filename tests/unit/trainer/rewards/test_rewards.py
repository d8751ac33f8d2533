"""The exact, regex and python rewards, and what a specification that cannot be used says."""

import pickle
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from gvm_api.spec import RewardSpec
from gvm_trainer.rewards.exact import ExactReward
from gvm_trainer.rewards.pattern import AnswerPattern
from gvm_trainer.rewards.python import PythonReward
from gvm_trainer.rewards.regex import RegexReward
from gvm_trainer.rewards.registry import build_reward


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


def test_exact_takes_a_group_that_did_not_take_part_for_no_answer() -> None:
    assert ExactReward(AnswerPattern(r"#(\d+)?"))("#", "") == 0.0


def test_of_a_whole_solution_only_its_answer_counts() -> None:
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
    assert RegexReward(r"</think>\s*\d+$")("<think>a</think> 4", "ignored") == 1.0


def test_python_calls_the_function_with_completion_and_answer() -> None:
    assert PythonReward("operator:contains")("the answer is 42", "42") is True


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
        (
            RewardSpec.model_construct(type="python", function="asyncio:sleep"),
            ["reward.function", "async", "asyncio.run"],
        ),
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
        checksums.add(PythonReward("edited_reward:f").checksum())
    assert len(checksums) == 2


def test_an_edited_helper_gives_the_function_another_checksum(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "judging").mkdir()
    (tmp_path / "judging/__init__.py").write_text("from .last import f\n")
    (tmp_path / "judging/last.py").write_text("from numbers_of_mine import LIMIT\ndef f(text, _): return LIMIT\n")
    (tmp_path / "numbers_of_mine.py").write_text("LIMIT = 1\n")
    first = PythonReward("judging:f").checksum()
    assert first == PythonReward("judging:f").checksum()
    for file in ("judging/last.py", "numbers_of_mine.py"):
        with (tmp_path / file).open("a") as text:
            text.write("# Edited.\n")
        assert PythonReward("judging:f").checksum() != first
        first = PythonReward("judging:f").checksum()


def test_a_worker_reads_no_files_when_it_receives_the_function_with_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    sent = pickle.dumps(PythonReward("fnmatch:fnmatch"))
    with monkeypatch.context() as patched:
        patched.delattr(Path, "open")
        assert pickle.loads(sent)("12", "1?")


def test_a_function_can_come_from_an_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with ZipFile(tmp_path / "own.zip", "w") as archive:
        archive.writestr("archived_reward.py", "def f(completion, _):\n    return len(completion)\n")
    monkeypatch.syspath_prepend(tmp_path / "own.zip")
    assert PythonReward("archived_reward:f")("abc", "") == 3


def test_a_module_that_fails_while_it_is_imported_is_a_bad_function(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "reward_that_raises.py").write_text("1 / 0\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match=r"reward\.function.*reward_that_raises.*ZeroDivisionError"):
        PythonReward("reward_that_raises:f")
