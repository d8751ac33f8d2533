"""`sft` finds a row's schemas wherever the file keeps them, and names the calls that the model cannot learn from."""

import json

import pyarrow as pa
import pytest
from datasets import Dataset
from worked_examples import chat, examples_of, said, spelled

TEMPLATE = "{% for t in tools or [] %}{{ t.function | tojson }}{% endfor %}" + chat(
    "{{ m.content }}{% for c in m.tool_calls or [] %}"
    "{{ c.function.name }}{{ c.function.arguments | tojson }}{% endfor %}"
)
Q = said("user", "q")
TEXT = {"type": "string"}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def function(name, required=(), **properties):
    return {"name": name, "parameters": {"type": "object", "properties": properties, "required": list(required)}}


def wrapped(*functions):
    return [{"type": "function", "function": schema} for schema in functions]


def calling(name, arguments):
    return said("assistant", "", tool_calls=[{"type": "function", "function": {"name": name, "arguments": arguments}}])


WEATHER = function("weather", ["city"], city=TEXT, unit={"enum": ["C", "F"]}, day={"type": ["integer", "null"]})
CALL = calling("weather", {"city": "Lima"})
SYSTEM = said("system", "You know the weather.")
CALL_PART = {"type": "tool_call", "value": json.dumps(CALL["tool_calls"][0]["function"])}


def learned(examples):
    return [sequence.partition("⟦")[2].removesuffix("<turn>⟧") for sequence in spelled(examples)]


@pytest.mark.parametrize(
    "row",
    [
        {"messages": [SYSTEM, Q, CALL], "tools": wrapped(WEATHER)},
        {"messages": [SYSTEM, Q, CALL], "tools": json.dumps(wrapped(WEATHER)[0])},
        {"messages": [SYSTEM, Q, CALL], "functions": [WEATHER]},
        {"messages": [SYSTEM, Q, CALL], "tools": None, "functions": [json.dumps(WEATHER)]},
        {"messages": [SYSTEM, Q, CALL], "tools": [{"name": "weather", "input_schema": WEATHER["parameters"]}]},
        [SYSTEM | {"tools": json.dumps(wrapped(WEATHER))}, Q, CALL],
        [SYSTEM | {"functions": [WEATHER]}, Q, CALL],
        [
            said("system", [{"type": "text", "value": SYSTEM["content"]}, {"type": "tools", "value": [WEATHER]}]),
            Q,
            said("assistant", [CALL_PART]),
        ],
    ],
)
def test_the_model_sees_the_schemas_wherever_the_file_keeps_them(row):
    examples = examples_of([row if isinstance(row, dict) else {"messages": row}], {}, TEMPLATE)
    (sequence,) = spelled(examples)
    assert (
        sequence
        == f'{json.dumps(WEATHER)}s:You know the weather.<turn>\nu:q<turn>\na:⟦weather{{"city": "Lima"}}<turn>⟧'
    )
    assert not examples.warnings


@pytest.mark.parametrize("suffix", ["json", "parquet"])
@pytest.mark.parametrize("is_older_form", [False, True])
def test_a_table_s_padding_is_not_learned(suffix, is_older_form):
    add = function("add", terms={"type": "array", "items": function("", a=TEXT, b=TEXT)["parameters"]})
    calls = [
        (WEATHER, {"city": "Lima"}),
        (WEATHER, {"city": "Oslo", "unit": "C"}),
        (add, {"terms": [{"a": "1"}, {"b": "2"}]}),
    ]
    rows = [
        {
            "messages": [Q, said("assistant", "", function_call={"name": schema["name"], "arguments": arguments})],
            "functions": [schema],
        }
        if is_older_form
        else {"messages": [Q, calling(schema["name"], arguments)], "tools": wrapped(schema)}
        for schema, arguments in calls
    ]
    table = Dataset(pa.Table.from_pylist(rows))
    getattr(table, f"to_{suffix}")(f"table.{suffix}")
    examples = examples_of(None, {"spec/sft/dataset/path": f"table.{suffix}"}, TEMPLATE)
    assert learned(examples) == [schema["name"] + json.dumps(arguments) for schema, arguments in calls]
    schemas = [json.loads(sequence.partition("u:q")[0]) for sequence in spelled(examples)]
    assert (schemas, examples.warnings) == ([schema for schema, _ in calls], [])


@pytest.mark.parametrize(
    ("arguments", "kept"),
    [
        ({"city": "Lima", "a": None, "unit": None, "day": None}, {"city": "Lima", "day": None}),
        ({"city": "Lima", "unit": None}, {"city": "Lima", "unit": None}),
        (json.dumps('{"city": "Lima"}'), {"city": "Lima"}),
        ('{"city": "Lima", "a": null, "unit": null}', {"city": "Lima", "unit": None}),
    ],
)
def test_a_null_stays_if_it_was_meant(arguments, kept):
    row = {"messages": [Q, calling("weather", arguments)], "tools": wrapped(WEATHER)}
    assert learned(examples_of([row], {}, TEMPLATE)) == [f"weather{json.dumps(kept)}"]


@pytest.mark.parametrize("place", ["column", "system message", "job"])
@pytest.mark.parametrize(
    ("call", "warning"),
    [
        (calling("weather", '["Lima"]'), "arguments are not an object"),
        (calling("weather", "{'city': "), "arguments are not an object"),
        (calling("time", {}), "a tool that the prompt does not name"),
    ],
)
def test_a_call_that_does_not_fit_is_named(place, call, warning):
    system = [said("system", f"<tools>\n{json.dumps(wrapped(WEATHER))}\n</tools>")] * (place == "system message")
    rows = [
        {"messages": [*system, Q, reply], "tools": wrapped(WEATHER) * (place == "column")} for reply in (CALL, call)
    ]
    job = {"spec/dataset/systemPrompt": json.dumps(WEATHER)} if place == "job" else {}
    examples = examples_of(rows, job, TEMPLATE)
    (found,) = examples.warnings
    assert len(examples.used) == 2
    assert warning in str(found)
    assert "(sft.jsonl: row 2)" in str(found)


def test_a_template_that_reads_the_schemas_in_the_system_message_gets_them_there():
    template = chat("{{ m.content }}{{ m.tools }}")
    row = {"messages": [SYSTEM | {"tools": json.dumps([WEATHER])}, Q, said("assistant", "7")]}
    examples = examples_of([row], {}, template)
    assert (spelled(examples)[0].count('"city"'), examples.warnings) == (2, [])
