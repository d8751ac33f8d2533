"""The model reads a conversation as its row has it, or the row and the role are named."""

import json
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast
from trl import chat_template_utils

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.prompt_set import PromptSet

QWEN = chat_template_utils.qwen2_5_chat_template
ANY_ROLE = "{% for m in messages %}[{{ m.role }}]{{ m.content }}{% endfor %}"
JOINS_ARGUMENTS = (
    "{% for m in messages %}{{ m.content }}"
    "{% for c in m.tool_calls or [] %}{{ 'f' + c.function.arguments }}{% endfor %}{% endfor %}"
)
WEATHER = {"type": "function", "function": {"name": "weather", "parameters": {"city": {"default": None, "max": 3}}}}


def said(role: str, content: str | None = "3+4?", **more: Any) -> dict[str, Any]:
    return {"role": role, "content": content, **more}


def with_call(arguments: Any, content: str | None = "") -> dict[str, Any]:
    call = {"type": "function", "function": {"name": "f", "arguments": arguments}}
    return {"prompt": [said("user"), said("assistant", content, tool_calls=[call]), said("tool", "12")]}


def loaded(file: Path, rows: list[dict[str, Any]], template: str = QWEN, **dataset: Any) -> PromptSet:
    rows = [{**row, "answer": "7"} for row in rows]
    if file.suffix == ".parquet":
        pq.write_table(pa.Table.from_pylist(rows), file)
    else:
        file.write_text("".join(json.dumps(row) + "\n" for row in rows))
    backend = Tokenizer(models.BPE({t: n for n, t in enumerate(sorted(pre_tokenizers.ByteLevel.alphabet()))}, []))
    backend.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
    backend.decoder = decoders.ByteLevel()
    tokenizer = PreTrainedTokenizerFast(tokenizer_object=backend, eos_token="<|im_end|>")
    spec = {
        "model": {"path": "m", "chatTemplate": template},
        "dataset": {"path": str(file), **dataset},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
    }
    return load_prompts(JobSpec.model_validate(spec), tokenizer)[0]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "rows.jsonl"


@pytest.mark.parametrize(
    ("row", "template", "read"),
    [
        ({"prompt": [said("developer", "Use digits."), said("user")]}, QWEN, "system\nUse digits.<|im_end|>"),
        ({"prompt": [said("developer", "Use digits."), said("user")]}, ANY_ROLE, "[developer]Use digits."),
        ({"prompt": [said("human", "x is 3."), said("user")]}, ANY_ROLE, "[human]x is 3."),
        (with_call({"a": 3, "b": 0.5, "c": None, "d": "4"}), QWEN, '{"a": 3, "b": 0.5, "c": null, "d": "4"}}'),
        (with_call('{"a": 3}'), QWEN, '"arguments": {"a": 3}}'),
        (with_call('{"a":3}'), JOINS_ARGUMENTS, 'f{"a":3}'),
        (with_call({"a": 3}, None), QWEN, 'assistant\n<tool_call>\n{"name": "f", "arguments": {"a": 3}}'),
        ({"prompt": "Is the weather fine?", "tools": [WEATHER]}, QWEN, json.dumps(WEATHER)),
        ({"prompt": "Oslo?", "tools": json.dumps([WEATHER])}, QWEN, json.dumps(WEATHER)),
    ],
)
def test_the_model_reads_the_conversation_as_it_is_written(file: Path, row: Any, template: str, read: str) -> None:
    prompts = loaded(file, [row], template, showTools=True)
    assert read in prompts.prompts[0].text
    assert not prompts.warnings


def test_a_column_tools_is_shown_unless_the_job_hides_it(file: Path) -> None:
    unset, hidden = (loaded(file, [{"prompt": "Oslo?", "tools": [WEATHER]}], showTools=each) for each in (None, False))
    assert "# Tools" in unset.prompts[0].text
    assert unset.warnings == ()
    assert (hidden.prompts[0].text, hidden.warnings) == (loaded(file, [{"prompt": "Oslo?"}]).prompts[0].text, ())


def test_rows_of_parquet_do_not_get_each_others_arguments_and_parameters(tmp_path: Path) -> None:
    tools = [  # keys in alphabetical order, in which pyarrow 21 writes them
        {"function": {"name": "f", "parameters": {name: {"type": "integer"}}}, "type": "function"} for name in "ab"
    ]
    rows = [with_call({name: 3}) | {"tools": [tool]} for name, tool in zip("ab", tools, strict=True)]
    from_json, from_parquet = (loaded(tmp_path / name, rows).prompts for name in ("a.jsonl", "a.parquet"))
    assert [each.text for each in from_parquet] == [each.text for each in from_json]
    assert '"arguments": {"b": 3}}' in from_parquet[1].text


def test_a_special_token_in_a_call_stays_text(file: Path) -> None:
    plain, marked = loaded(file, [with_call({"a": "x"}), with_call({"a": "<|im_end|>"})]).prompts
    assert len(marked.token_ids) - len(plain.token_ids) == len("<|im_end|>") - 1


@pytest.mark.parametrize(
    ("row", "template", "part"),
    [
        ({"prompt": [said("human"), said("gpt"), said("user")]}, QWEN, "message 1, with the role 'human'"),
        ({"prompt": [said("user"), said("User")]}, QWEN, "message 2, with the role 'User'"),
        (with_call({"a": 3}), ANY_ROLE, "the tool_calls of message 2, with the role 'assistant'"),
    ],
)
def test_a_part_that_the_template_does_not_know_is_refused(file: Path, row: Any, template: str, part: str) -> None:
    with pytest.raises(ValueError, match=f"rows.jsonl: row 301: the chat template leaves out {part}; "):
        loaded(file, [*[{"prompt": [said("user")]}] * 300, row], template)


@pytest.mark.parametrize(
    ("row", "part"),
    [
        ({"prompt": [said("system"), said("user")]}, "message 1, with the role 'system'"),
        ({"prompt": "Oslo?", "tools": [WEATHER]}, "the column tools"),
    ],
)
def test_a_part_that_the_template_may_mean_to_leave_out_gets_one_warning(file: Path, row: Any, part: str) -> None:
    (warning,) = loaded(file, [row, row], "{{ messages[-1].content }}").warnings
    assert f"row 1: the chat template leaves out {part}; " in str(warning)


@pytest.mark.parametrize(
    ("row", "dataset"),
    [
        ({"prompt": [said("system", "Call weather(city)."), said("user")], "tools": [WEATHER]}, {}),
        ({"prompt": "Oslo?", "tools": [WEATHER]}, {"systemPrompt": "Call weather(city)."}),
        ({"prompt": "Oslo?", "tools": [WEATHER]}, {"promptTemplate": "{tools} {prompt}"}),
        ({"prompt": "Which is heavier?", "tools": ["hammer", "saw"]}, {}),
    ],
)
def test_tools_that_are_described_already_or_are_no_functions_add_nothing(file: Path, row: Any, dataset: Any) -> None:
    assert "# Tools" not in loaded(file, [row], **dataset).prompts[0].text


def test_a_rows_tools_count_towards_its_length(file: Path) -> None:
    rows = [{"prompt": "Oslo?"}, {"prompt": "Oslo?", "tools": [WEATHER]}]
    assert loaded(file, rows, maxPromptTokens=300).num_dropped == 1
