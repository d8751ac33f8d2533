"""Reading what agents and tools return or raise."""

import json
import re
from types import SimpleNamespace

import pytest
from PIL import Image
from pydantic import BaseModel

from gvm_tasks.environments.agent_result import failure_of, result_of
from gvm_tasks.environments.blame import blame_for
from gvm_tasks.environments.tool_values import has_image
from gvm_tasks.workers.text import CallError

HEX = "0123456789abcdef01234567"


@pytest.mark.parametrize(
    ("returned", "reward", "scores"),
    [
        (None, None, {}),
        ({f"chatcmpl-{HEX}": 1, f"resp_{HEX}": 2, f"msg_{HEX}": 4}, 7, {}),
        ({"resp_length": -1, "correct": 3, "style": None, f"msg_{HEX}": 4}, 6, {"resp_length": -1, "correct": 3}),
        ({"reward": 1, "num_turns": 9, "answer": "7"}, 1, {"num_turns": 9}),
    ],
)
def test_a_dictionary_is_summed_unless_it_has_a_total(returned, reward, scores):
    assert result_of(returned)[:2] == (reward, scores)


@pytest.mark.parametrize(
    ("returned", "words"),
    [({}, "no score"), ({"a": 1, "answer": "7"}, "'7' as 'answer'"), ({"a": float("nan")}, "nan as 'a'")],
)
def test_a_score_that_is_no_number_is_named(returned, words):
    with pytest.raises(CallError, match=words):
        result_of(returned)


class Answer(BaseModel):
    number: int


def raised_by(code, reply):
    try:
        exec(code, {"__name__": "agent", "reply": reply, "json": json, "re": re, "Answer": Answer})
    except Exception as error:  # noqa: BLE001 - each case raises another kind
        return error
    raise AssertionError(code)


@pytest.mark.parametrize(
    ("code", "reply", "mistake", "blame"),
    [
        ("int(reply)", 'It\'s "seven".', "", "open"),
        ("float(reply.split()[-1])", "It is seven", "", "policy"),
        ("int(reply)", "", "", "policy"),
        ("int('3.5')", "3.5", "", "open"),  # the row's answer, which the agent may as well have read
        ("int('n/a')", "7", "", "agent"),
        ("int(''.join(filter(str.isdigit, reply)))", "No idea", "", "open"),
        ("int(reply.replace(',', ''))", "1,000 apples", "", "open"),
        ("{0: 1, 1: 0}[int(reply) - 1]", "5", "", "open"),
        ("json.loads(reply)['answer']", "7", "", "open"),
        ("json.loads(reply).get('answer')", "[1]", "", "open"),
        ("eval(reply, {})", "seven", "", "open"),
        ("json.loads(reply)['answer']", '{"result": 7}', "", "open"),
        ("Answer.model_validate_json(reply)", '{"result": 7}', "", "policy"),
        ("Answer.model_validate_json(reply)", '{"number":"x"}', "", "policy"),
        ("Answer(number='x')", "Six", "", "agent"),
        ("{'yes': 1}[reply.lower()]", "Maybe", "", "open"),
        ("{'even': 0}['odd']", "7", "", "agent"),
        ("re.search('#', reply).group()", "7", "", "open"),
        ("reply.stripped()", "7", "", "agent"),
        ("reply + 1", "7", "", "agent"),
        ("open('/no/such/file')", "7", "", "agent"),
        ("[][0]", "", "was cut off", "policy"),
        ("replie", "", "was cut off", "agent"),
        ("raise ExceptionGroup('tasks', [type('MaxTurnsExceeded', (Exception,), {})()])", "7", "", "policy"),
        ("raise RuntimeError from type('OutputParserException', (ValueError,), {})()", "7", "", "policy"),
    ],
)
def test_who_is_blamed_for_an_exception(code, reply, mistake, blame):
    prompt = SimpleNamespace(row={"answer": "3.5"})
    recorder = SimpleNamespace(prompt=prompt, num_turns=1, has_hit_limit=False, last_mistake=mistake, last_text=reply)
    recorder.messages = [{"role": "assistant", "content": reply}]
    assert blame_for(failure_of(raised_by(code, reply)), recorder) == blame


def test_an_outage_behind_a_framework_s_exception_is_nobody_s_mistake():
    assert (
        failure_of(raised_by("raise type('ModelBehaviorError', (Exception,), {})() from ConnectionError()", "")) is None
    )


def test_a_record_about_a_picture_is_no_image():
    picture = Image.new("RGB", (2, 2))
    images = [picture, [picture, "a"], {"screen": picture}, [{"type": "image_url", "image_url": {"url": "data:"}}]]
    assert all(map(has_image, images))
    assert not any(map(has_image, ["image", [{"type": "image", "url": "a.png", "title": "A"}], [{"type": ["image"]}]]))
