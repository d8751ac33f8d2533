"""An agent's prompt is what the chat template and the tokenizer make of its whole request, however it is computed."""

import random

import pytest
from scripted_episodes import END, spec_with, tokenizer_with
from trl.chat_template_utils import qwen3_chat_template

from gvm_tasks.environments.chat_format import ChatFormat
from gvm_tasks.environments.served_prompt import ServedPrompt

TOOLS = [{"type": "function", "function": {"name": "add", "description": "Add.", "parameters": {"type": "object"}}}]
QWEN = ("<|im_start|>", END)
TURN = "<|im_start|>{{ m.role }}\n{{ m.content }}<|im_end|>\n"
TEMPLATES = {
    "qwen2_5": ("qwen2_5", QWEN),
    "qwen3": ("qwen3", QWEN),
    "qwen3_5": ("qwen3_5_think", QWEN),
    "llama": ("llama3_2", ("<|start_header_id|>", "<|end_header_id|>", "<|eot_id|>")),
    "drops_earlier_reasoning": (qwen3_chat_template + "{# edited #}", QWEN),
    "numbers_its_messages": ("{% for m in messages %}{{ loop.index }}" + TURN + "{% endfor %}", QWEN),
    "keeps_the_last_three": ("{% for m in messages[-3:] %}" + TURN + "{% endfor %}", QWEN),
}


def next_messages(generator, has_tools):
    turn = {"role": "assistant", "content": generator.choice(["", "This is it.", "\n\nso", "s"])}
    if generator.random() < 0.4:
        turn["reasoning_content"] = "Hm."
    question = {"role": "user", "content": generator.choice(["More.", "Use <think> tags."])}
    if not has_tools or generator.random() < 0.4:
        return [turn, question]
    turn["tool_calls"] = [{"type": "function", "id": "call00001", "function": {"name": "add", "arguments": {"a": 1}}}]
    result = {"role": "tool", "content": "7", "tool_call_id": "call00001"}
    return [turn, result] if generator.random() < 0.8 else [turn, result, question]


@pytest.mark.parametrize("name", TEMPLATES)
def test_every_prompt_of_a_growing_conversation_is_the_whole_rendering(name):
    tokenizer = tokenizer_with(*TEMPLATES[name])
    chat = ChatFormat(spec_with({"agent": "own:Agent"}), tokenizer)
    tools = [] if chat.why_no_tools else TOOLS
    for seed in range(6):
        generator, messages = random.Random(seed), [{"role": "user", "content": "Go."}]
        prompt = ServedPrompt.of(chat, messages, tools, {})
        for _ in range(14):
            messages = messages + next_messages(generator, bool(tools))
            prompt = prompt.extended(chat, messages, tools, {})
            whole = tokenizer.apply_chat_template(
                messages, tools or None, add_generation_prompt=True, return_dict=False
            )
            assert list(prompt.token_ids) == whole


def test_a_long_conversation_is_rarely_rendered_whole():
    class Counting(ChatFormat):
        num_whole = 0

        def text_of(self, *arguments, **keywords):
            self.num_whole += 1
            return super().text_of(*arguments, **keywords)

    chat, messages = Counting(spec_with({"agent": "own:Agent"}), tokenizer_with()), [{"role": "user", "content": "Go."}]
    prompt = ServedPrompt.of(chat, messages, TOOLS, {})
    for _ in range(99):
        messages = [*messages, {"role": "assistant", "content": "So."}, {"role": "user", "content": "More."}]
        prompt = prompt.extended(chat, messages, TOOLS, {})
    assert chat.num_whole == 8  # in the turns 1, 2, 3, 4, 8, … 64
