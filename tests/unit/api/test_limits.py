"""Input up to a limit is read, and input beyond it is refused with its line."""

import json

import pytest

from gvm_api.limits import MAX_DEPTH, LimitError, parse_json


def nested(depth):
    return "[" * depth + "]" * depth


@pytest.mark.parametrize("text", [nested(MAX_DEPTH), json.dumps(["[{" * 500]), json.dumps([[]] * 500), "7"])
def test_json_within_the_limit_is_parsed(text):
    assert parse_json(text) == json.loads(text)


@pytest.mark.parametrize("text", [nested(MAX_DEPTH + 1), nested(10**6), "[" * 10**6, '{"a":' * 99 + "1" + "}" * 99])
def test_deep_json_is_refused_with_its_line(text):
    with pytest.raises(LimitError, match=f"line 7: lists and objects are nested more than {MAX_DEPTH} levels"):
        parse_json(text + "\n", line=7)


def test_a_decoder_chooses_how_numbers_are_read():
    assert parse_json("[0.50]", decoder=json.JSONDecoder(parse_float=str)) == ["0.50"]
