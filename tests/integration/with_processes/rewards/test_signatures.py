"""Functions that were written for TRL or verl, called as they are."""

import asyncio
import json
import sys
from fractions import Fraction
from types import SimpleNamespace

import pytest
from judging import python_reward, submit
from tests.support.judging import part_of

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.context import Context, Ending
from gvm_tasks.rewards.score import Score
from gvm_tasks.rewards.snapshot import Restored, snapshot_of
from gvm_tasks.rewards.worker import load
from gvm_tasks.workers.text import CallError

FUNCTIONS = """
import asyncio, functools

def compute_score(data_source, solution_str, ground_truth, extra_info=None, bonus=0.0):
    assert (data_source, extra_info["index"]) == ("openai/gsm8k", 7)
    found = int(solution_str.rpartition("####")[2])
    return {"score": (found == ground_truth) + bonus, "acc": found == ground_truth, "pred": str(found)}

async def compute_later(data_source, solution_str, ground_truth, extra_info, **kwargs):
    await asyncio.sleep(0)
    return compute_score(data_source, solution_str, ground_truth, extra_info, **kwargs)

def without_source(solution_str, ground_truth, extra_info):
    return extra_info["index"]

seen = []
def record(**keywords):
    seen.append(keywords)
    return [None]
def everything(completions, **kwargs): return record(completions=completions, **kwargs)

async def logs(completions, log_metric, log_extra, **kwargs):
    log_metric("length", len(completions[0][0]["content"]))
    log_extra("found", ["text"])
    log_extra("digits", [2])
    return [0.5]

def only_two(prompts, completions): return [prompts[0] + completions[0] == "ab"]
def needs_column(completions, solution, **kwargs): return [1]
def returns(completions, value, **kwargs): return value[0]
def in_own_loop(completion, answer): return asyncio.run(asyncio.sleep(0, 0.25))
def scaled(completion, answer, factor): return factor * len(completion)

class Judge:
    def __init__(self, factor): self.factor = factor
    async def __call__(self, completions, **kwargs): return [self.factor]

@functools.wraps(logs)
def decorated(*args, **kwargs): return logs(*args, **kwargs)
def broken_factory(size): return 1 / size
def with_defaults(low=0.0, high=1.0, max_len=100): return lambda completions, **kwargs: [high * max_len]
def with_options(max_len=100, **options): return lambda completion, answer: max_len
def optional(text=None, truth=None, max_len=100): return len(text) * max_len
def lenient(text="", truth="", max_len=100): return len(text) * max_len

def guarded(completions, **kwargs):
    try:
        return [float(each[0]["content"] == "42") for each in completions]
    except Exception:
        return [0.0]
async def guarded_later(completions, **kwargs): return guarded(completions)
def with_get(completions, **kwargs): return [sum(each.get("content") == "42" for each in completions[0][-1:])]
def reads_prompt(prompts, **kwargs): return [prompts[0][-1]["content"] == "plain text"]
def own_bug(completions, **kwargs):
    seen.append(type(completions[0]))
    return ["some other text".upper()["content"]]

class Maze:
    solved = False
    def __init__(self):
        import collections, fractions, threading
        self.position, self.seen, self.keys = (2, 0), {2: True}, {fractions.Fraction(1, 3)}
        self.visits, self.lock = collections.defaultdict(lambda: 0, {(0, 0): 2}), threading.Lock()
    @property
    def is_locked(self): return self.lock.locked()
    @functools.cached_property
    def size(self): return 9
    def _is_at(self, place): return self.position == place
"""
VERL = Context(row={"data_source": "openai/gsm8k", "reward_model": {"ground_truth": 72}, "extra_info": {"index": 7}})
CHAT = Context(question=[{"role": "user", "content": "6 times 7?"}], row={"solution": "42"}, token_ids=[5, 6, 5, 6, 2])


@pytest.fixture(autouse=True)
def functions(tmp_path, monkeypatch):
    (tmp_path / "brought.py").write_text(FUNCTIONS)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("brought", None)


def scored(function, completion, context, answer="72", **arguments):
    path = function if ":" in function else f"brought:{function}"
    handler, _ = load(part_of(type="python", function=path, arguments=arguments), "reward", False)
    result = handler(completion, answer, context)
    return asyncio.run(result) if asyncio.iscoroutine(result) else result


@pytest.mark.parametrize("function", ["compute_score", "compute_later"])
def test_a_function_for_verl_gets_its_row_and_reports_its_numbers(function):
    assert scored(function, "so #### 72", VERL) == Score(1.0, {"acc": 1.0})
    assert scored(function, "so #### 71", VERL, bonus=0.25) == Score(0.25, {"acc": 0.0})


def test_a_function_for_verl_gets_only_what_it_takes():
    assert scored("without_source", "", VERL).value == 7


def test_a_function_for_trl_gets_lists_of_one():
    context = Context(question="q", row={"prompt": "q", "level": 3}, token_ids=[4, 2], step=5)
    assert scored("everything", "a", context) == Score(None)
    seen = sys.modules["brought"].seen[0]
    assert type(seen["completions"][0]) is str
    assert seen.pop("trainer_state").global_step == 5
    assert {name: value for name, value in seen.items() if not callable(value)} == {
        "prompts": ["q"],
        "completions": ["a"],
        "completion_ids": [[4, 2]],
        "level": [3],
    }


def test_a_function_for_trl_gets_an_episodes_messages_and_environment():
    messages = [{"role": "assistant", "content": ""}, {"role": "tool", "content": "4"}]
    ending = Ending(messages=messages, transcript="4", reward=None, state=snapshot_of(SimpleNamespace(calls=1)))
    scored("everything", "", Context(question=CHAT.question, ending=ending))
    (seen,) = sys.modules["brought"].seen
    assert (seen["prompts"], seen["environments"][0].calls) == ([CHAT.question], 1)
    assert seen["completions"] == [[*messages, {"role": "assistant", "content": ""}]], "no result passes for an answer"


@pytest.mark.parametrize("function", ["logs", "decorated"])
@pytest.mark.parametrize("context", [CHAT, Context(question="plain text")])
def test_a_function_that_reads_messages_gets_them_from_any_row(function, context):
    assert scored(function, "42", context) == Score(0.5, {"length": 2.0, "digits": 2.0})


def test_plain_factory_and_class_rewards_are_supported():
    assert scored("only_two", "b", Context(question="a")).value == 1
    assert scored("in_own_loop", "", CHAT).value == 0.25
    assert scored("scaled", "abc", CHAT, factor=2).value == 6
    assert scored("Judge", "", CHAT, factor=3).value == 3


def test_built_in_trl_rewards_work_unchanged():
    assert scored("trl.rewards:think_format_reward", "<think>a</think>42", CHAT).value == 1
    assert scored("trl.rewards:think_format_reward", "42", Context(question="plain text")).value == 0
    lengths = {"max_completion_len": 6, "soft_punish_cache": 2}
    assert scored("trl.rewards:get_soft_overlong_punishment", "", CHAT, **lengths).value == -0.5
    assert scored("trl.rewards:get_repetition_penalty_reward", "", CHAT, ngram_size=2).value == -0.25


def test_a_missing_column_is_named():
    with pytest.raises(CallError, match="needs the column 'solution', but the row has data_source, reward_model"):
        scored("needs_column", "", VERL)


@pytest.mark.parametrize("value", [1.0, [], [1, 0], None, "1", ["1"], [float("nan")], [1e40], [{"acc": 1}]])
def test_anything_but_a_list_with_one_number_is_refused(value):
    with pytest.raises(CallError, match=r"^returned .*; return a"):
        scored("returns", "", Context(row={"value": value}))


@pytest.mark.parametrize(
    ("function", "arguments", "words"),
    [
        ("compute_score", {"bonsu": 1}, r"is given the arguments \(bonsu\)"),
        ("broken_factory", {"size": 0}, "raised ZeroDivisionError"),
        ("broken_factory", {"size": 1}, r"takes \(size\)"),
    ],
)
def test_arguments_that_do_not_fit_are_refused(function, arguments, words):
    with pytest.raises(ValueError, match=rf"^reward\.parts\[1\]\.function: .*{words}"):
        python_reward(f"brought:{function}", "reward.parts[1]", include_thinking=True, arguments=arguments or {})


@pytest.mark.parametrize("function", ["with_defaults", "with_options", "optional", "lenient"])
@pytest.mark.parametrize(("arguments", "reward"), [({"max_len": 50}, 50), ({}, 100)])
def test_a_function_with_only_defaults_is_a_factory_if_it_returns_a_function(function, arguments, reward):
    assert python_reward(f"brought:{function}", include_thinking=True, arguments=arguments or {})("7", "7") in (
        reward,
        Score(reward),
    )


@pytest.fixture
def received(tmp_path):
    """What a function with these parameters gets for the response "R" to the prompt "P", whose answer is 72."""

    def call(parameters, signature=None):
        (tmp_path / "shaped.py").write_text(
            f"def f({parameters}):\n    seen.update(locals())\n    return [1]\nseen = {{}}"
        )
        python_reward("shaped:f", signature=signature)("R", "72", Context(question="P", row=VERL.row))
        return list(sys.modules["shaped"].seen.values())

    yield call
    sys.modules.pop("shaped", None)


INFO = {"num_turns": 2, "index": 7}
OF_VERL = {"data_source": "openai/gsm8k", "extra_info": INFO}


@pytest.mark.parametrize(
    ("parameters", "values"),
    [
        ("solution_str, ground_truth, **kwargs", ["R", 72, VERL.row | OF_VERL]),
        ("ground_truth, solution_str, **kwargs", [72, "R", VERL.row | OF_VERL]),
        ("ground_truth, solution_str", [72, "R"]),
        ("solution_str, **kwargs", ["R", VERL.row | OF_VERL | {"ground_truth": 72}]),
        ("solution_str, method='strict', ground_truth=None", ["R", "strict", 72]),
        ("prompt, completion, **kwargs", ["P", "R", VERL.row]),
        ("prompt, response, label", ["P", "R", "72"]),
        ("answer, completion", ["72", "R"]),
        ("reference, prediction", ["72", "R"]),
        ("completion, prompt", ["R", "P"]),
        ("completion", ["R"]),
        ("completion, *, answer", ["R", "72"]),
        ("completion, answer, prompt", ["R", "72", "P"]),
        ("text, right, extra_info=None", ["R", "72", INFO]),
        ("completion, answer, prompt='Grade it.'", ["R", "72", "Grade it."]),
        ("completion, _answer, target=200", ["R", "72", 200]),
        ("completion, gt, label='Answer:'", ["R", "72", "Answer:"]),
        ("completion, right, label=None", ["R", "72", None]),
        ("completion, solution=None, target=200", ["R", "72", 200]),
        ("completion, solution=None, target=None", ["R", "72", None]),
        ("text, answer, generation=0", ["R", "72", 0]),
        ("prompt, completion, answer, target=None", ["P", "R", "72", None]),
        ("completion, answer, completion_ids=None, **kwargs", ["R", "72", None, VERL.row]),
        ("y_true, y_pred", ["72", "R"]),
        ("gt, sol", ["72", "R"]),
        ("correctAnswer, modelOutput", ["72", "R"]),
        ("actual, expected_response", ["R", "72"]),
        ("a, b, /", ["R", "72"]),
        ("answer, reference", ["R", "72"]),
        ("query, answer", ["R", "72"]),
        ("completion, response", ["R", "72"]),
        ("completion, answer, **kwargs", ["R", "72", VERL.row]),
        ("completion, keyword='because'", ["R", "because"]),
        ("example, output", [VERL.row, "R"]),
        ("output, row", ["R", VERL.row]),
    ],
)
def test_arguments_are_matched_by_name_before_position(received, parameters, values):
    assert received(parameters) == values


@pytest.mark.parametrize(
    "parameters",
    [
        "prompt, text",
        "ground_truth, text",
        "question, answer",
        "answer, output",
        "sample, output",
        "item, answer",
        "completions, answer",
    ],
)
def test_ambiguous_parameter_names_require_an_explicit_signature(received, parameters):
    with pytest.raises(ValueError, match=r"leaves unclear what it is to get; .* set reward\.signature"):
        received(parameters)
    assert received(parameters, "plain") == ["R", "72"]


@pytest.mark.parametrize(
    ("parameters", "signature", "values"),
    [
        ("solution_str, ground_truth", "verl", ["R", 72]),
        ("**kwargs", "verl", [OF_VERL | {"solution_str": "R", "ground_truth": 72}]),
        ("completions, data_source", "trl", [["R"], ["openai/gsm8k"]]),
        ("completions", "trl_chat", [[[{"role": "assistant", "content": "R"}]]]),
    ],
)
def test_the_job_can_set_the_convention(received, parameters, signature, values):
    assert received(parameters, signature) == values


def test_a_signature_that_does_not_fit_is_refused(received):
    with pytest.raises(ValueError, match=r"does not fit reward\.signature verl"):
        received("completion, answer", "verl")


@pytest.mark.parametrize(
    ("parameters", "test", "other"),
    [
        ("solution_str, ground_truth", "ground_truth == '72'", {"signature": "verl"}),
        ("solution_str, ground_truth, **kwargs", "ground_truth == 72", {"signature": "plain"}),
        ("completion, answer, prompt=None", "prompt == 'P'", {"arguments": {"prompt": None}}),
        ("y_true, y_pred", "y_pred == 'R'", {"signature": "plain"}),
    ],
)
def test_clear_names_decide_and_a_setting_gives_the_other_meaning(tmp_path, parameters, test, other):
    (tmp_path / "either.py").write_text(f"def f({parameters}): return {test}")
    for settings, reward in (({}, 1), (other, 0)):
        with Verifier(RewardSpec(type="python", function="either:f", workers=1, **settings)) as verifier:
            assert submit(verifier, "R", "72", Context(question="P", row=VERL.row)).result()[0].reward == reward


@pytest.mark.parametrize("function", ["guarded", "guarded_later", "with_get", "reads_prompt"])
def test_reading_messages_is_noticed_whatever_the_function_raises_or_catches(function):
    assert scored(function, "42", Context(question="plain text")).value == 1


def test_an_error_that_only_sounds_like_reading_messages_is_reported():
    with pytest.raises(TypeError, match="string indices"):
        scored("own_bug", "42", Context(question="plain text"))
    assert list not in sys.modules["brought"].seen


def test_a_reward_gets_an_environments_values_unchanged_or_an_error_that_names_one():
    from brought import Maze

    maze = Restored(json.loads(json.dumps(snapshot_of(Maze()))))
    assert (maze.position, maze.seen, maze.keys, maze.visits) == ((2, 0), {2: True}, {Fraction(1, 3)}, {(0, 0): 2})
    assert (maze.solved, maze.is_locked, maze.size, maze._is_at((2, 0))) == (False, False, 9, True)
    assert isinstance(maze, Maze)
    assert vars(maze)["position"] == (2, 0)
    assert not hasattr(maze, "exit")
    with pytest.raises(CallError, match=r"needs the environment's lock, which \(lock\) cannot leave its process"):
        getattr(maze, "lock", None)
