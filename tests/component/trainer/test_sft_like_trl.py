"""Tokens and mask of `sft` against those of TRL's SFTTrainer, for every chat template that TRL ships.

Each learned turn is compared with SFTTrainer's prompt and completion, and a whole conversation with its
`assistant_only_loss`. Every deliberate difference is a constant below.
"""

import itertools
import re
from functools import cache
from pathlib import Path

import pytest
import trl
from datasets import Dataset
from transformers import LlamaConfig, LlamaForCausalLM
from trl import SFTConfig, SFTTrainer
from worked_examples import examples_of, said, spelled, tokenizer_with

from gvm_tasks.rewards.thinking import without_tags
from gvm_trainer.sft.tokens import parts_of

DROPS_REASONING = "SFTTrainer loses reasoning that the template does not write; we put it between tags"
OTHER_PROMPT = "SFTTrainer trains after a prompt that the servers never send, as the template ends prompts differently"
TAGS_AS_TEXT = "SFTTrainer learns <think> as text; we move the reasoning to the template's own place for it"
LEFT_OUT = "the servers could not sample the turn, or a reward would misread it, so we leave the example out"
REWRITES = "TRL's training templates write earlier turns unlike the model's own; we keep the prompts of the servers"
# In addition, we never learn what follows the token at which the servers stop, such as a line break. If the template
# writes no such token (GLM), we add the EOS.

TEMPLATES = sorted(Path(trl.__file__).with_name("chat_templates").glob("*.jinja"))
NEEDS_PROCESSOR = re.compile(r"(idefics\d|llava_next|smolvlm)(_training)?")
"""These only read lists of parts, so no job without images can use them."""
WITHOUT_TRAINING_TEMPLATE = ("gemma4_v2", "diffusion_gemma")
"""For `assistant_only_loss`, TRL has no template, or one that adds a header after a tool's result."""

QUESTION, ANSWER = said("user", "Q1"), said("assistant", "A1")
TOOLS = [{"type": "function", "function": {"name": "add", "description": "Adds.", "parameters": {"type": "object"}}}]
TOOLS[0]["function"]["parameters"] |= {"properties": {"a": {"type": "integer", "description": "A."}}, "required": ["a"]}
CALL = {"id": "123456789", "type": "function", "function": {"name": "add", "arguments": {"a": 1}}}
FORMS = {
    "plain": [said("system", "S"), QUESTION, ANSWER],
    "reasoning": [QUESTION, said("assistant", "A1", reasoning_content="R1", thinking="R1")],
    "tags": [QUESTION, said("assistant", "<think>\nR1\n</think>\n\nA1")],
    "turns": [QUESTION, ANSWER, said("user", "Q2"), said("assistant", "A2")],
    "tools": [
        QUESTION,
        said("assistant", "", tool_calls=[CALL]),
        said("tool", "T1", name="add", tool_call_id=CALL["id"]),
        ANSWER,
    ],
}
DIFFERENCES = {
    "qwen2_5": {"reasoning": {DROPS_REASONING}},
    "qwen3": {"turns": {REWRITES}, "tools": {REWRITES}},
    "llama3_1": {"reasoning": {DROPS_REASONING}},
    "gptoss": {"tags": {TAGS_AS_TEXT}, "turns": {REWRITES}},
    "deepseek_r1_distill": {form: {OTHER_PROMPT if form in ("reasoning", "tags") else LEFT_OUT} for form in FORMS},
}
"""All differences for the common templates. Those of the others only have to be among the deliberate ones."""


@cache
def model():
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 1}
    return LlamaForCausalLM(LlamaConfig(vocab_size=512, **sizes))


def in_trl(template, rows, **settings):
    """The parts of each row as `parts_of` gives them."""
    trainer = SFTTrainer(
        model(),
        args=SFTConfig("out", max_length=None, bf16=False, use_cpu=True, report_to=[], **settings),
        train_dataset=Dataset.from_list(rows, on_mixed_types="use_json"),
        processing_class=tokenizer_with(template),
    )
    return [
        [
            ([token for token, _ in group], is_learned)
            for is_learned, group in itertools.groupby(
                zip(row["input_ids"], row["labels"], strict=True), lambda pair: pair[1] != -100
            )
        ]
        for row in trainer.train_dataset
    ]


def turns_of(parts):
    """For each learned turn, all tokens before it, and its own."""
    before = itertools.accumulate((tokens for tokens, _ in parts), initial=[])
    return [(context, tokens) for context, (tokens, is_learned) in zip(before, parts, strict=False) if is_learned]


def are_equal(ours, theirs, tokenizer):
    """Up to our end token, which is the only one that may be missing in theirs."""
    (context, turn), (their_context, their_turn) = ours, theirs
    is_whole = their_turn[: len(turn)] == turn or (their_turn, turn[-1]) == (turn[:-1], tokenizer.eos_token_id)
    return context == their_context and is_whole


def difference(ours, theirs, tokenizer):
    """Why a turn differs from SFTTrainer's completion. Fails unless that is deliberate."""
    our_text, their_text = tokenizer.decode(ours[1]), tokenizer.decode(theirs[1])
    assert re.findall(r"A\d", our_text) == re.findall(r"A\d", their_text)
    if ours[0] != theirs[0]:
        return OTHER_PROMPT
    assert our_text.count("R1") == 1, (our_text, their_text)
    if "R1" not in their_text:
        return DROPS_REASONING
    assert "R1\n</think>" in their_text or "<think>\nR1" in tokenizer.decode(theirs[0] + theirs[1])
    return TAGS_AS_TEXT


def job_for(tokenizer):
    stops = [number for text, number in tokenizer.get_added_vocab().items() if text in ("<|call|>", "<|tool_response>")]
    return {"spec/dataset/maxPromptTokens": 8000, "spec/dataset/showTools": True, "spec/rollout/stopTokenIds": stops}


def differences(file, form):
    template = file.read_text(encoding="utf-8")
    messages, tokenizer = FORMS[form], tokenizer_with(template)
    extra = {"tools": TOOLS} if form == "tools" else {}
    try:
        (example,) = examples_of([{"messages": messages, **extra}], job_for(tokenizer), template)
    except ValueError as error:
        causes = "but the prompt (opens|ends)|chat template (leaves out|rejects|cannot write)"
        assert re.search(causes, str(error)), error  # noqa: PT017 (only some templates refuse)
        return {LEFT_OUT}
    sequences = [[(tokens.tolist(), learns) for tokens, learns in parts_of(s)] for s in example.sequences]
    ours = [turn for parts in sequences for turn in turns_of(parts)]
    learned = [at for at, message in enumerate(messages) if message["role"] == "assistant"]
    for at, (context, _) in zip(learned, ours, strict=True):
        prompt = tokenizer.apply_chat_template(messages[:at], add_generation_prompt=True, tokenize=False, **extra)
        assert tokenizer.decode(context) == prompt, "each turn follows the prompt that the servers would get"
    rows = [{"prompt": messages[:at], "completion": [messages[at]], **extra} for at in learned]
    pairs = zip(ours, (turns_of(parts)[0] for parts in in_trl(template, rows)), strict=True)
    reasons = {difference(*pair, tokenizer) for pair in pairs if not are_equal(*pair, tokenizer)}
    if len(sequences) > 1:
        return {*reasons, REWRITES}
    if len(learned) > 1 and not reasons and file.stem not in WITHOUT_TRAINING_TEMPLATE:
        (whole,) = in_trl(template, [{"messages": messages, **extra}], assistant_only_loss=True)
        for (context, turn), (their_context, their_turn) in zip(ours, turns_of(whole), strict=True):
            assert (their_context + their_turn)[: len(context + turn)] == context + turn
            assert not tokenizer.decode(their_context[len(context) :]).strip(), "TRL may not learn a first line break"
            assert len(their_context) >= len(context)
    return reasons


for_each_template = pytest.mark.parametrize(
    "file",
    [
        pytest.param(file, id=file.stem, marks=() if file.stem in DIFFERENCES else pytest.mark.slow)
        for file in TEMPLATES
        if not NEEDS_PROCESSOR.fullmatch(file.stem) and not file.stem.endswith("_training")
    ],
)


@for_each_template
def test_tokens_and_mask_are_those_of_sft_trainer(file, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    reasons = {form: reasons for form in FORMS if (reasons := differences(file, form))}
    assert reasons == DIFFERENCES.get(file.stem, reasons)
    assert any(reasons.get(form) != {LEFT_OUT} for form in ("plain", "reasoning"))


def shipped(name):
    return TEMPLATES[0].with_stem(name).read_text(encoding="utf-8")


def thinking(text, reasoning):
    return said("assistant", text, **dict.fromkeys(("reasoning_content", "thinking") if reasoning else (), reasoning))


def after_call(call, reply):
    return {"messages": [QUESTION, call | {"tool_calls": [CALL]}, FORMS["tools"][2], reply], "tools": TOOLS}


@for_each_template
def test_the_turn_after_a_tool_call_is_written_as_the_template_writes_it(file, tmp_path, monkeypatch):
    def after_result(text):
        """Without the tags around reasoning, and the name of Gemma's channel for it."""
        return re.sub(r"\s|<eos>|thought", "", without_tags(text.rpartition("T1")[2]))

    monkeypatch.chdir(tmp_path)
    template = shipped(file.stem)
    tokenizer = tokenizer_with(template)
    calls, replies = (thinking("", "R1"), thinking("A1", "")), (thinking("A2", "R2"), thinking("A2", ""))
    rows = [after_call(call | {"weight": 0}, reply) for call in calls for reply in replies]
    usable = [{"messages": FORMS[form][-2:]} for form in ("plain", "reasoning")]
    try:
        examples = examples_of(rows + usable, job_for(tokenizer), template)
    except ValueError as error:
        assert re.search("chat template (leaves out|rejects)", str(error)), error  # noqa: PT017 (it has no tools)
        return
    for example in (example for example in examples if example.row.problem.number <= len(rows)):
        (sequence,) = example.sequences
        ours = after_result(tokenizer.decode([*sequence.prompt_token_ids, *sequence.response_token_ids]))
        theirs = tokenizer.apply_chat_template(rows[example.row.problem.number - 1]["messages"], TOOLS, tokenize=False)
        if "R2" not in theirs:  # see DROPS_REASONING
            ours = ours.replace("R2", "")
        assert after_result(theirs).startswith(ours)


@pytest.mark.parametrize(
    ("name", "reasoning", "learned"),
    [
        ("gptoss", "", "<|start|>assistant⟦<|channel|>final<|message|>A2<|return|>⟧"),
        (
            "gptoss",
            "R2",
            "<|start|>assistant⟦<|channel|>analysis<|message|>R2<|end|>"
            "<|start|>assistant<|channel|>final<|message|>A2<|return|>⟧",
        ),
        ("lfm2_2_5_v4", "R2", "assistant\n⟦<think>R2</think>A2<|im_end|>⟧"),
        ("gemma4", "R2", "⟦<|channel>thought\nR2\n<channel|>A2<turn|>⟧"),
    ],
)
def test_a_reply_keeps_the_form_of_its_template_after_a_call_with_reasoning(
    name, reasoning, learned, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    template, row = shipped(name), after_call(thinking("", "R1"), thinking("A2", reasoning))
    examples = examples_of([row], job_for(tokenizer_with(template)), template)
    assert spelled(examples)[-1].endswith(learned)
    assert "R1" in spelled(examples)[-1], "the servers get the reasoning before the call"
    assert not examples.warnings


@pytest.mark.parametrize(
    ("name", "has_switch"), [("qwen3", True), ("qwen3_5_think", True), ("qwen3_thinking_2507", False)]
)
def test_empty_reasoning_is_learned_with_a_warning_whose_advice_ends_it(name, has_switch, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    row, job = {"messages": [QUESTION, ANSWER]}, {}
    examples = examples_of([row, row], job, shipped(name))
    assert spelled(examples)[0].endswith("\n</think>\n\nA1<|im_end|>⟧")
    (warning,) = examples.warnings
    assert "2 examples without reasoning, although the prompt asks for it" in str(warning)
    assert "set spec.model.chatTemplateKwargs to {enable_thinking: false}" in str(warning)
    if has_switch:
        job["spec/model/chatTemplateKwargs"] = {"enable_thinking": False}
    else:
        job["spec/sft/reasoningField"] = "r"
    assert not examples_of([row | {"r": "R1"}], job, shipped(name)).warnings
