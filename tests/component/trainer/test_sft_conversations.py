"""What `sft` learns from conversations as people write them, and that its advice about them works."""

import json
import re

import numpy as np
import pandas as pd
import pytest
import safetensors.torch
import torch
import yaml
from safetensors.numpy import save_file
from worked_examples import chat, examples_of, said, spec_of, spelled, tokenizer_with

from gvm_api.errors import refusals
from gvm_tasks.prompts.loading import load_prompts
from gvm_trainer.sft.end_token import end_token_warnings
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples
from gvm_trainer.sft.resuming import resumed_examples
from gvm_trainer.sft.tokens import ExampleTokenizer

WHOLE = chat(
    "{% if m.reasoning_content %}<think>{{ m.reasoning_content }}</think>{% endif %}{{ m.content }}"
    "{% for c in m.tool_calls or [] %}[{{ c.function.name }} {{ c.function.arguments | tojson }}]{% endfor %}"
)
SWITCHED = chat(opening="a:<think>{{ '</think>' if enable_thinking is false else '' }}")
LAST_TURN = {"spec/sft/dataset/promptField": "messages.prompt", "spec/sft/responseField": "messages.answer"}
Q, A = said("user", "q"), said("assistant", "7")
CALL = {"name": "f", "arguments": '{"x": 1}'}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def shared(speaker, value, **others):
    return {"from": speaker, "value": value, **others}


def follow(advice):
    """The change of the job that a message recommends."""
    field, value = re.search(r"set (spec[\w.]+|it) to (\{.*?\}|\[.*?\]|[\w.]*\w)", str(advice), re.IGNORECASE).groups()
    field = str(advice).partition(":")[0] if field == "it" else field
    return {field.replace(".", "/"): yaml.safe_load(value)}


@pytest.mark.parametrize(
    ("reply", "learned"),
    [
        (said("assistant", "7", reasoning_content="r"), "<think>r</think>7"),
        (said("assistant", "7", thinking="r"), "<think>r</think>7"),
        (shared("gpt", "7", reasoning="<think>r</think>"), "<think>r</think>7"),
        (
            said("assistant", [{"type": "thinking", "thinking": "r"}, {"type": "text", "text": "7"}]),
            "<think>r</think>7",
        ),
        (said("assistant", "So.", tool_calls=[{"type": "function", "function": CALL}]), 'So.[f {"x": 1}]'),
        (said("assistant", None, function_call=CALL), '[f {"x": 1}]'),
        (shared("gpt", 7, weight=1, loss_scale=1.0, masked=False), "7"),
    ],
)
def test_the_whole_message_is_learned_in_every_spelling(reply, learned):
    rows = [
        ({"messages": [Q, reply]}, {}),
        ({"messages": [Q, reply]}, LAST_TURN),
        ([Q, reply], {}),
        ({"prompt": [Q], "response": [reply]}, {}),
        ({"prompt": "q", "response": reply}, {}),
        ({"prompt": json.dumps([Q]), "response": json.dumps(reply)}, {}),
    ]
    for row, changes in rows:
        assert spelled(examples_of([row, row], changes, WHOLE)) == [f"u:q<turn>\na:⟦{learned}<turn>⟧"] * 2


@pytest.mark.parametrize("suffix", ["json", "parquet", "csv"])
def test_other_file_formats_give_the_same_examples(suffix):
    calling = [Q, said("assistant", "", tool_calls=[{"function": CALL}]), said("tool", "1"), A]
    rows = [{"messages": calling}, {"messages": [Q, A | {"weight": 0}, Q, A | {"thinking": "r"}]}]
    table = pd.DataFrame(rows)
    {"json": lambda f: table.to_json(f, orient="records"), "parquet": table.to_parquet, "csv": table.to_csv}[suffix](
        f"other.{suffix}"
    )
    expected = spelled(examples_of(rows, {}, WHOLE))
    assert spelled(examples_of(rows, {"spec/sft/dataset/path": f"other.{suffix}"}, WHOLE)) == expected


def test_all_turns_are_learned_unless_they_are_switched_off():
    rows = [
        [shared("human", "q"), shared("gpt", "1"), shared("human", "r"), shared("gpt", "2"), shared("human", "Thanks")],
        [Q, said("assistant", "1", weight=0), Q, said("assistant", "2"), Q, said("assistant", "3", loss=False)],
        [
            said("assistant", "Hi"),
            Q,
            shared("gpt", "So"),
            shared("function_call", json.dumps(CALL)),
            shared("observation", 1),
            A,
        ],
        [Q, said("assistant", "1", weight=0.0)],
        [Q, A, A],
    ]
    examples = examples_of(rows, {"spec/dataset/promptTemplate": "{prompt}!"}, WHOLE)
    assert spelled(examples) == [
        "u:q!<turn>\na:⟦1<turn>⟧\nu:r<turn>\na:⟦2<turn>⟧",
        "u:q<turn>\na:1<turn>\nu:q!<turn>\na:⟦2<turn>⟧",
        'a:Hi<turn>\nu:q!<turn>\na:⟦So[f {"x": 1}]<turn>⟧\nt:1<turn>\na:⟦7<turn>⟧',
    ]
    without_schema, switched_off, repeated = map(str, examples.warnings)
    assert "a tool that the prompt does not name (sft.jsonl: row 3)" in without_schema
    assert "weight: 0 or loss: false leaves no turn to learn (sft.jsonl: row 4)" in switched_off
    assert "two messages of the assistant follow each other (sft.jsonl: row 5)" in repeated


@pytest.mark.parametrize("switch", [{"loss_scale": 0}, {"masked": True}, {"masked": "true"}, {"train": False}])
def test_the_switches_of_other_trainers_are_honoured(switch):
    examples = examples_of([{"messages": [Q, A | switch, Q, A | dict.fromkeys(switch)]}], {}, chat())
    assert spelled(examples) == ["u:q<turn>\na:7<turn>\nu:q<turn>\na:⟦7<turn>⟧"]
    assert not examples.warnings


def test_a_message_from_function_call_may_begin_with_reasoning():
    rows = [{"conversations": [Q, shared("function_call", f"<think>\nr\n</think>\n\n{json.dumps(CALL)}")]}]
    assert spelled(examples_of(rows, {}, WHOLE)) == ['u:q<turn>\na:⟦<think>r</think>[f {"x": 1}]<turn>⟧']


def test_a_response_that_the_template_would_begin_differently_is_named():
    template = chat("{{ '[reply]' if m.role == 'assistant' }}{{ m.content }}{{ m.tool_calls or '' }}", opening="b:")
    calling = [Q, said("assistant", "", tool_calls=[CALL], weight=0), said("tool", "1"), A]
    examples = examples_of([[Q, A], calling], {}, template)
    assert spelled(examples) == ["u:q<turn>\nb:⟦7<turn>⟧"]
    appended, left_out = sorted(map(str, examples.warnings))
    assert "appended to the prompt as plain text, because the chat template does not write" in appended
    assert "left out because the chat template does not write the response after its own prompt" in left_out


def test_a_question_about_an_image_is_left_out_and_the_advice_is_allowed():
    rows = [{"prompt": prompt, "response": "7", "images": ["1.jpg"]} for prompt in ("q", "<image>q")]
    examples = examples_of(rows, {}, chat())
    assert spelled(examples) == ["u:q<turn>\na:⟦7<turn>⟧"]
    unseen, left_out = map(str, examples.warnings)
    assert unseen.endswith('sft does not work with images, so remove rows that need them, and set imageField: ""')
    assert "left out because <image> refers to the column 'images'" in left_out
    examples = examples_of(rows, {"spec/sft/dataset/imageField": ""}, chat())
    assert (len(spelled(examples)), examples.warnings) == (2, [])


def test_the_tools_of_examples_need_no_confirmation():
    rows = [{"messages": [Q, A], "tools": [{"type": "function", "function": {"name": "f"}}]}]
    examples = examples_of(rows, {}, "{{ tools[0].function.name if tools }} " + chat())
    assert (spelled(examples), examples.warnings) == (["f u:q<turn>\na:⟦7<turn>⟧"], [])


def test_an_alpaca_file():
    rows = [{"instruction": "q", "input": "i", "output": "7", "system": "s", "thought": "r"}]
    settings = {"dataset/promptField": "instruction", "responseField": "output", "reasoningField": "thought"}
    settings |= {"contextFields": ["input", "system"]}
    examples = examples_of(rows, {f"spec/sft/{key}": value for key, value in settings.items()}, WHOLE)
    assert spelled(examples) == ["s:s<turn>\nu:q\n\ni<turn>\na:⟦<think>r</think>7<turn>⟧"]
    assert not examples.warnings


def test_a_template_that_drops_earlier_reasoning_gives_each_turn_its_own_sequence():
    template = chat("{% if loop.last and m.thinking %}<think>{{ m.thinking }}</think>{% endif %}{{ m.content }}")
    rows = [{"messages": [Q, said("assistant", "<think>a</think>1"), Q, said("assistant", "2", reasoning="b")]}]
    assert spelled(examples_of(rows, {}, template)) == [
        "u:q<turn>\na:⟦<think>a</think>1<turn>⟧",
        "u:q<turn>\na:1<turn>\nu:q<turn>\na:⟦<think>b</think>2<turn>⟧",
    ]


def test_the_last_turn_alone_stays_and_the_advice_learns_the_rest():
    rows = [{"messages": [Q, said("assistant", "1"), Q, A | {"reasoning": "r"}]}, {"messages": [Q, A, Q]}]
    examples = examples_of(rows, LAST_TURN, chat())
    assert spelled(examples) == ["u:q<turn>\na:1<turn>\nu:q<turn>\na:⟦7<turn>⟧"]
    ends_with_user, reasoning = map(str, examples.warnings)
    assert "does not end with the assistant (sft.jsonl: row 2)" in ends_with_user
    assert "reasoning that is not learned" in reasoning
    examples = examples_of(rows, LAST_TURN | follow(ends_with_user), chat())
    assert spelled(examples) == [
        "u:q<turn>\na:⟦1<turn>⟧\nu:q<turn>\na:⟦<think>\nr\n</think>\n\n7<turn>⟧",
        "u:q<turn>\na:⟦7<turn>⟧",
    ]
    assert not examples.warnings


@pytest.mark.parametrize(
    ("row", "changes", "fix"),
    [
        ({"messages": [Q, A]}, {"dataset/promptField": "messages.prompt"}, {"responseField": "messages"}),
        ({"messages": [Q, A]}, {"responseField": "messages.answer"}, {"responseField": "messages"}),
        (
            {"messages": [Q, A]},
            {"dataset/promptField": "messages", "responseField": "messages.answer"},
            {"responseField": "messages"},
        ),
        ({"prompt": "q", "messages": [Q, A]}, {}, {"responseField": "messages"}),
        ({"dialogue": [Q, A]}, {}, {"responseField": "dialogue"}),
        ({"prompt": [Q], "completion": [A]}, {}, {"responseField": "completion"}),
        ({"instruction": "q", "response": "7"}, {}, {"dataset/promptField": "instruction"}),
    ],
)
def test_a_refusal_names_the_setting_that_ends_it(row, changes, fix):
    def examples(settings):
        return examples_of([row], {f"spec/sft/{key}": value for key, value in settings.items()}, chat())

    with pytest.raises(ValueError, match="spec.sft." + next(iter(fix)).replace("/", ".")):
        examples(changes)
    assert spelled(examples(changes | fix)) == ["u:q<turn>\na:⟦7<turn>⟧"]


def test_columns_that_the_model_would_not_see_are_named_with_the_setting_that_shows_them():
    empty = {"prompt": "q", "response": "7", "input": "", "system": None, "history": [], "thought": ""}
    rows = [empty, empty | {"input": "1 and 2", "system": "s", "history": [["a", "b"]], "thought": "r"}]
    warnings = list(map(str, examples_of(rows, {}, WHOLE).warnings))
    assert [re.search("column '(.*)'", warning)[1] for warning in warnings] == ["thought", "input", "system", "history"]
    examples = examples_of(rows, follow(warnings[0]) | follow(warnings[1]), WHOLE)
    assert spelled(examples) == [
        "u:q<turn>\na:⟦7<turn>⟧",
        "s:s<turn>\nu:a<turn>\na:b<turn>\nu:q\n\n1 and 2<turn>\na:⟦<think>r</think>7<turn>⟧",
    ]
    assert not examples.warnings


@pytest.mark.parametrize(
    ("response", "is_on", "fault", "learned"),
    [
        ("7", True, "has no reasoning, but the prompt opens it", "<think></think>⟦7<turn>⟧"),
        ("<think>r</think>7", False, "has reasoning, but the prompt ends with </think>", "<think>⟦r</think>7<turn>⟧"),
    ],
)
def test_a_response_that_does_not_fit_the_prompt_is_left_out_and_the_advice_ends_that(response, is_on, fault, learned):
    rows = [{"prompt": "q", "response": response}]
    with pytest.raises(ValueError, match=f"no example can be used; 1 example left out .*{fault}") as refusal:
        examples_of(rows, {"spec/model/chatTemplateKwargs": {"enable_thinking": is_on}}, SWITCHED)
    assert spelled(examples_of(rows, follow(refusal.value), SWITCHED)) == [f"u:q<turn>\na:{learned}"]


@pytest.mark.parametrize(
    ("row", "changes", "warning"),
    [
        ([Q, said("assistant", "<think>r")], {}, "left out because the reasoning is never closed"),
        (
            [said("user", "Call f(x)."), said("assistant", "", tool_calls=[CALL])],
            {},
            "left out because the chat template leaves out a tool call",
        ),
        ([Q, said("asistant", "1"), Q, A], {}, "with the unknown role 'asistant'"),
        ([Q, A | {"ignore_loss": True}], {}, "with the unknown key 'ignore_loss' in a learned message"),
        ([Q, A | {"weight": 0.5}], {}, "left out because the weight of a message is neither 0 nor 1"),
        ([Q, A] * 9, {"spec/dataset/maxPromptTokens": 20, "spec/rollout/maxResponseTokens": 2}, "together, 22"),
        ([said("user", "u:q<turn>"), A], {}, "whose prompts contain <turn>"),
    ],
)
def test_a_faulty_row_is_named(row, changes, warning):
    (text,) = examples_of([[Q, A], row], changes, chat()).warnings
    assert warning in str(text)
    assert "row 2" in str(text)


def loaded(rows, changes=None, template=None):
    spec, tokenizer = spec_of(rows, changes), tokenizer_with(template)
    training, held_out = load_prompts(spec, tokenizer)
    rows = read_examples(spec, training, held_out)
    return rows, example_tokenizer(spec, tokenizer, training)


def test_a_token_without_an_embedding_is_refused():
    rows, tokenizer = loaded([{"prompt": "q", "response": "<think>r</think>7"}], template=chat())
    with pytest.raises(ValueError, match=r"row 1\) contain the token '</think>'.*resize_token_embeddings"):
        choose_examples(rows, tokenizer, num_vocab=tokenizer.tokenizer.convert_tokens_to_ids("</think>"))


def test_a_resumed_phase_goes_on_with_the_next_batch_of_the_same_examples(tmp_path, monkeypatch):
    def tokens(batches):
        return [[sequence.prompt_token_ids for sequence in batch] for batch in batches]

    rows, job = [{"prompt": f"{n}?", "response": "1" * n} for n in range(1, 8)], {"spec/sft/batchSize": 2}
    begun = choose_examples(*loaded(rows, job | {"spec/rollout/maxResponseTokens": 6}))
    begun.save(tmp_path)
    with monkeypatch.context() as patch:
        patch.delattr(ExampleTokenizer, "tokenise")
        resumed = resumed_examples(*loaded(rows, job), tmp_path, is_finished=False)
        assert resumed.fingerprints == begun.fingerprints
    assert tokens(resumed.batches(after_step=3)) == tokens(begun.batches())[3:] != tokens(begun.batches())[:-3]


def conversation(reasoning="r", call=CALL, result="1", later="2", weight=1, system="system", **columns):
    calling = said("assistant", "", reasoning=reasoning, tool_calls=[call])
    last = said("assistant", [{"text": "So,", "weight": weight}, {"text": later}])
    return {"messages": [said(system, "s"), Q, calling, said("tool", result), last], **columns}


@pytest.mark.parametrize(
    ("changes", "is_in_checksum"),
    [
        ({"reasoning": "other"}, True),
        ({"call": CALL | {"arguments": '{"x": 2}'}}, True),
        ({"result": "2"}, True),
        ({"later": "3"}, True),
        ({"weight": 0}, True),
        ({"system": "user"}, False),
        ({"functions": [{"name": "f"}]}, False),
        ({"chat_template_kwargs": {"a": 1}}, False),
    ],
)
def test_any_change_of_an_example_is_refused_and_named(tmp_path, changes, is_in_checksum):
    other = {"messages": [Q, A]}
    begun = choose_examples(*loaded([other, conversation()], template=WHOLE))
    begun.save(tmp_path)
    rows, tokenizer = loaded([conversation(**changes), other], template=WHOLE)
    with pytest.raises(ValueError, match=r"1 has been changed or removed \(formerly row 2 of sft.jsonl\)"):
        resumed_examples(rows, tokenizer, tmp_path, is_finished=False)
    checksum = loaded([other, conversation(**changes)], template=WHOLE)[0].checksum
    assert (checksum != begun.rows.checksum) == is_in_checksum


@pytest.mark.parametrize(("alike", "lora", "warns"), [("a", {}, True), ("a", None, False), ("<eos>", {}, False)])
def test_an_end_token_that_an_adapter_cannot_single_out_is_refused(alike, lora, warns):
    _, tokenizer = loaded([{"prompt": "q", "response": "7"}], {"spec/model/lora": lora}, chat())
    end, other = tokenizer.tokenizer.convert_tokens_to_ids(["<turn>", alike])
    weight = np.random.default_rng(0).normal(size=(300, 32)).astype(np.float32)
    save_file({"model.embed_tokens.weight": weight}, "model.safetensors")
    assert not end_token_warnings(tokenizer, ".")
    weight[other] = 1.01 * weight[end]
    tensors = {"lm_head.weight": torch.from_numpy(weight).bfloat16(), "model.embed_tokens.weight": torch.eye(300)}
    safetensors.torch.save_file(tensors, "model.safetensors")
    warnings = refusals(end_token_warnings(tokenizer, "."))
    assert ["<turn>, which the model's output layer cannot tell from 1 other" in str(text) for text in warnings] == (
        [True] if warns else []
    )
