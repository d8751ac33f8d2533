"""Episodes for people to read, whatever the policy or an agent put into their messages."""

import pytest
from featured_records import MESSAGES

from gvm_runs.display.transcript import transcript


def test_calls_and_results_follow_each_other():
    assert transcript(MESSAGES) == [("call", "add(a=2, b=3)"), ("tool add", "<b>5</b>"), ("assistant", "It is\n5.")]


@pytest.mark.parametrize(
    ("fields", "parts"),
    [
        ({"content": None}, [("assistant", "")]),
        ({"content": [{"type": "text", "text": "a"}, "b", {"n": 1}]}, [("assistant", 'ab{"n": 1}')]),
        ({"content": "4", "reasoning_content": "hm"}, [("reasoning", "hm"), ("assistant", "4")]),
        ({"tool_calls": [{"function": {"name": "f", "arguments": '{"x": "é"}'}}]}, [("call", 'f({"x": "é"})')]),
        ({"tool_calls": [{"name": "f"}, {"function": [1]}]}, [("call", "f()"), ("call", '{"function": [1]}')]),
        ({"tool_calls": "nonsense"}, [("call", "nonsense")]),
    ],
)
def test_every_shape_of_a_message_is_shown(fields, parts):
    assert transcript([{"role": "assistant", **fields}]) == parts
