"""Opened thoughts and stop texts, in built-in rewards and in `gvm validate`, which also finds comparing functions."""

import asyncio
import json

import pytest
from judging import part_of, python_reward
from scripted_episodes import tokenizer_with

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec, RewardSpec
from gvm_checks.dry_run.episodes import made_up_attempts
from gvm_checks.dry_run.findings import Request
from gvm_checks.dry_run.prompts import try_prompts
from gvm_checks.dry_run.rewards import try_rewards
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.rewards import Verifier, score_lines
from gvm_tasks.rewards.context import Context
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.worker import _call_built_in, build_reward

TOKENIZER = tokenizer_with("{{ messages[-1].content }}:{{ '<think>\\n' }}")
TRIED = """
import itertools, re

def own_lines(completion): return bool(re.fullmatch("<think>\\n.+\\n</think>\\n7", completion))
def separate(completions, **_): return [len(text) / 1000 for text in completions]
def changing(completions, calls=itertools.count(), **_): return [-next(calls) for _ in completions]

def brevity(completions, **_):
    right = [len(text) for text in completions if "boxed{7}" in text]
    return [min(right) / len(text) if "boxed{7}" in text else 0 for text in completions]

def vote(completions, **_):
    boxes = [re.findall("boxed{(.*)}", text) for text in completions]
    return [bool(box) and box == max(filter(None, boxes), key=boxes.count) for box in boxes]
"""


def read(written, stop=(), prefill="So", **options):
    messages = [{"role": "user", "content": "Q"}, {"role": "assistant", "content": prefill}]
    prompt = Prompt(id="1", text=f"Q:{prefill}", token_ids=(5,), answer="", messages=messages)
    text = ResponseText(TOKENIZER, RewardSpec(), stop, **options)
    return text.read(prompt, TOKENIZER.encode(written), is_cut_off=not stop)


def built_in(fields, answer, text, frame):
    part = part_of(**fields)
    return _call_built_in(part, build_reward(part), text, answer, Context(frame=frame)).value


@pytest.mark.parametrize(
    ("fields", "written", "stop", "right", "wrong"),
    [
        ({"type": "exact"}, "7\nQ:", "\nQ:", "7", "8"),
        ({"type": "exact"}, "7 is", " i", "7", "7s"),
        ({"type": "exact"}, "Yes.", ".", "Yes.", "No."),
        ({"type": "exact", "pattern": r"#(\d+)$"}, "#7\nQ:", "\nQ:", "7", "8"),
        ({"type": "exact", "pattern": "<a>(.*)</a>"}, "<a>7</a>", "</a>", "7", "8"),
        ({"type": "exact", "pattern": "([A-D])"}, "B\nA:", "\nA:", "B", "A"),
        ({"type": "exact", "pattern": r"\s*([A-D])"}, "B\nA:", "A:", "B", "A"),
        ({"type": "exact", "pattern": "<a>(.*?)</a>"}, "<a>8</a> or <a>7</a>\n", "</a>\n", "7", "8"),
        ({"type": "math", "pattern": r"(?:is |<a>)(\d+)(?:,|</a>)"}, "It is 8, no <a>7</a>", "</a>", "7", "8"),
        ({"type": "regex", "pattern": "= {answer}$"}, "x = 7;", ";", "7", "8"),
        ({"type": "regex", "pattern": "= {answer};"}, "x = 7;", ";", "7", "8"),
        ({"type": "math"}, "7\n\nProblem:", "Problem:", "7", "8"),
        ({"type": "math"}, r"\boxed{7}", "}", "7", "8"),
    ],
)
def test_a_stop_text_counts_only_where_the_answer_needs_it(fields, written, stop, right, wrong):
    assert [built_in(fields, answer, *read(written, [stop])) for answer in (right, wrong)] == [1, 0]


@pytest.mark.parametrize("prefill", ["<think>", "So.\n<think>\n", "<think>\nWell,"])
@pytest.mark.parametrize(("written", "reward"), [("7", 0), ("8?</think>7", 1)])
def test_thoughts_that_a_prefill_has_opened_are_no_answer(prefill, written, reward):
    text, frame = read(written, prefill=prefill)
    assert (text, built_in({"type": "exact"}, "7", text, frame)) == (written, reward)
    assert python_reward("operator:eq", include_thinking=False)(text, "7", Context(frame=frame)) == reward


def test_score_reads_stop_texts_and_prefills_like_a_run():
    prefilled = [{"role": "user", "content": "Q"}, {"role": "assistant", "content": "<think>"}]
    rows = [("Q", "7;"), ("Q", "7; no, 8"), (prefilled, "7"), (prefilled, "</think>7;")]
    lines = [json.dumps({"prompt": prompt, "completion": text, "answer": 7}) for prompt, text in rows]
    with Verifier(RewardSpec(type="exact", workers=1, timeout_seconds=600)) as verifier:
        assert [json.loads(line)["reward"] for line in score_lines(lines, verifier, stop=[";"])] == [1, 0, 0, 1]


@pytest.fixture
def validate(tmp_path, monkeypatch):
    """The findings about a function: its table, and the warnings by their fields."""
    (tmp_path / "tried.py").write_text(TRIED)
    (tmp_path / "rows.csv").write_text("prompt,answer\n3+4=,7\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("gvm_checks.dry_run.rewards._TRIAL_SECONDS", 600)

    def run(function, stop=(), **fields):
        spec = {
            "model": {"path": "policy"},
            "dataset": {"path": str(tmp_path / "rows.csv")},
            "reward": {"type": "python", "function": f"tried:{function}", "timeoutSeconds": 600, **fields},
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
            "allocation": {"policy": "uniform"},
            "rollout": {"stop": stop},
        }
        request = Request(spec=JobSpec.model_validate(spec), runs_here=True, has_code=True, calls_services=False)
        writer, findings = Writer(request.spec, TOKENIZER), []
        attempts = made_up_attempts(try_prompts(request, TOKENIZER, print), writer)
        asyncio.run(try_rewards(request, writer, attempts, findings.append))
        return " ".join(findings[-1].text.split()), [each.field for each in findings if isinstance(each, SpecError)]

    return run


def test_validate_opens_the_thoughts_and_shows_a_stop_text_that_spoils_the_answer(validate):
    table, _ = validate("own_lines", stop=["\nQ:"])
    assert '"<think> Hm </think> 7 Q:" reward 0, rejected' in table


@pytest.mark.parametrize(
    ("function", "scope", "warns"),
    [
        ("brevity", None, True),
        ("vote", None, True),
        ("brevity", "response", False),
        ("brevity", "group", False),
        ("separate", None, False),
        ("changing", None, False),
    ],
)
def test_validate_names_the_scope_if_a_group_reproducibly_changes_the_results(validate, function, scope, warns):
    assert validate(function, scope=scope)[1] == ["spec.reward.scope"] * warns
