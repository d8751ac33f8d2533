"""How a chat template ends a turn and writes reasoning, found by rendering small conversations."""

import re
from collections.abc import Callable, Sequence
from functools import cached_property, partial

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.cells import Message
from gvm_tasks.prompts.problems import Problem
from gvm_tasks.prompts.rendering import PromptRenderer
from gvm_tasks.prompts.tokenizer import response_ending, stop_tokens
from gvm_tasks.rewards import thinking
from gvm_trainer.sft.parts import REASONING, REASONING_KEYS

PROBE = "seventeen\ue004"
"""A text that no data contains, to find where the template puts a part of a message."""


class TurnTemplate:
    """The form of the assistant's turns under the templates of one training set."""

    def __init__(self, spec: JobSpec, tokenizer: PreTrainedTokenizerBase, prompts: PromptRenderer) -> None:
        self.prompts, self.tokenizer = prompts, tokenizer
        self.ending = response_ending(tokenizer, spec.dataset)
        if not self.ending:
            reason = f"{spec.model.path!r} has no end token"
            raise SpecError("spec.sft", reason, "set eos_token in tokenizer_config.json")
        self.end_texts = [self.spell(token) for token in self.ending]
        self.stop_tokens = {self.ending[-1], *spec.rollout.stop_token_ids, *stop_tokens(tokenizer)}

    def spell(self, token: int) -> str:
        """The text of a token."""
        return str(self.tokenizer.decode([token]))

    def apply(self, problem: Problem, messages: Sequence[Message], *, is_finished: bool) -> str:
        """`PromptRenderer.chat_text`, with the reasoning under the name that the template reads."""
        key = self.reasoning_key or REASONING
        renamed = [{key if name == REASONING else name: value for name, value in m.items()} for m in messages]
        return self.prompts.chat_text(problem, renamed, is_finished=is_finished)

    @property
    def reasoning_key(self) -> str:
        """The entry of a message from which the template takes its reasoning. "" if it has none."""
        return self._reasoning_probe[0]

    @cached_property
    def reasoning_frame(self) -> tuple[str, str]:
        """What the template writes before and after reasoning, from tag to tag. Empty if it writes no known tags."""
        before, _, after = self._reasoning_probe[1].partition(PROBE)
        for tag, closing in thinking.TAGS.items():
            if tag in before and (end := re.match(rf"\s*{re.escape(closing)}\s*", after)):
                return before[before.rindex(tag) :], end[0]
        return "", ""

    @cached_property
    def _reasoning_probe(self) -> tuple[str, str]:
        """`reasoning_key`, and a conversation in which the template has written `PROBE` as the reasoning."""
        call = {"id": "123456789", "type": "function", "function": {"name": "f", "arguments": {}}}
        problem = Problem(0, "", "x", (), "", {}, ())
        for rest in ({"content": "y"}, {"content": "", "tool_calls": [call]}):
            for key in REASONING_KEYS:
                messages: list[Message] = [{"role": "user", "content": "x"}, {"role": "assistant", key: PROBE, **rest}]
                if PROBE in (text := attempt(partial(self.prompts.chat_text, problem, messages, is_finished=True))):
                    return key, text
        return "", ""


def attempt(render: Callable[[], str]) -> str:
    """The text, or "" if the template rejects the messages."""
    try:
        return render()
    except SpecError:
        return ""
