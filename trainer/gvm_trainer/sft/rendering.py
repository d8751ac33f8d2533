"""Renders a conversation as the texts that the model reads and writes. The chat template decides what they are.

Each learned turn follows exactly the prompt that the servers would get for the messages before it. Many templates write
a turn differently once another one follows, most often without its reasoning. The next turn then begins a new sequence.
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from transformers import PreTrainedTokenizerBase

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.cells import Message
from gvm_tasks.prompts.rendering import PromptRenderer
from gvm_tasks.rewards import thinking
from gvm_trainer.sft.columns import WorkedRow
from gvm_trainer.sft.parts import REASONING
from gvm_trainer.sft.template import TurnTemplate
from gvm_trainer.sft.turn import LearnedTurn
from gvm_trainer.sft.unlearned import Span, unlearned_spans
from gvm_trainer.sft.unusable import UnusableError


class Exchange(NamedTuple):
    """What the model reads, and what it then writes. Both texts have the marks of `SpecialText`."""

    prompt: str
    """In a sequence's later exchanges, only what follows the previous ending."""
    response: str
    ending: Sequence[int]
    """The tokens after the response. The servers stop at the last one."""
    unlearned: Sequence[Span] = ()
    """The characters of the response that have no loss."""


class RenderedRow(NamedTuple):
    """The sequences of a conversation, and what the user should know about it, each with a fix."""

    sequences: list[list[Exchange]]
    remarks: list[tuple[str, str]]


class ConversationRenderer:
    """Renders the rows that have the templates of one training set."""

    def __init__(self, spec: JobSpec, tokenizer: PreTrainedTokenizerBase, prompts: PromptRenderer) -> None:
        self.prompts, self._stop = prompts, spec.rollout.stop
        self.template = TurnTemplate(spec, tokenizer, prompts)
        self._marked_tags = {mark: tag for tag in thinking.ALL_TAGS if (mark := prompts.special.marked(tag)) != tag}

    def render(self, row: WorkedRow) -> RenderedRow:
        """The row's sequences.

        Raises:
            UnusableError: the servers could not sample one of its turns, or a reward would misread it.
        """
        messages = self._conversation(row, [turn.message for turn in row.turns])
        first = len(messages) - len(row.turns)
        rendered, so_far = RenderedRow([], []), ""
        for at in (at for at, turn in enumerate(row.turns, first) if turn.is_learned):
            turn = LearnedTurn(self.template, row.problem, messages[:at], messages[at], row.is_text)
            response, ending = turn.written()
            rendered.remarks.extend(remark for remark in turn.remarks if remark not in rendered.remarks)
            self._check_stop_texts(response)
            in_file, unlearned = row.turns[at - first], list[Span]()
            if in_file.pieces:
                unlearned = unlearned_spans(in_file, response, partial(self._response, row, messages[:at]))
            if so_far and turn.prompt.startswith(so_far):
                rendered.sequences[-1].append(Exchange(turn.prompt[len(so_far) :], response, ending, unlearned))
            else:
                rendered.sequences.append([Exchange(turn.prompt, response, ending, unlearned)])
            messages[at] = turn.as_history()
            so_far = turn.prompt + response + "".join(map(self.template.spell, ending))
        return rendered

    def _conversation(self, row: WorkedRow, later: Sequence[Message]) -> list[Message]:
        """The row's question and these messages after it, as the chat template gets them."""
        trimmed = [{**message, "content": self._without_ending(message["content"])} for message in later]
        messages = self.prompts.conversation(row.problem, trimmed)
        first = len(messages) - len(later)
        return [*messages[:first], *map(self._with_tags, messages[first:])]

    def _response(self, row: WorkedRow, history: Sequence[Message], message: Message) -> str:
        adapted = self._conversation(row, [message])[-1]
        return LearnedTurn(self.template, row.problem, history, adapted, row.is_text).written()[0]

    def _without_ending(self, text: str) -> str:
        for end_text in reversed(self.template.end_texts):
            if text.rstrip().endswith(end_text):
                text = text.rstrip().removesuffix(end_text)
        return text

    def _with_tags(self, message: Message) -> Message:
        if message["role"] != "assistant":
            return message
        return message | {key: self._unmark_tags(message[key]) for key in ("content", REASONING) if key in message}

    def _unmark_tags(self, text: str) -> str:
        """A model writes the tags around its reasoning itself, even if they are special tokens."""
        for mark, tag in self._marked_tags.items():
            text = text.replace(mark, tag)
        return text

    def _check_stop_texts(self, response: str) -> None:
        text = self.prompts.special.unmarked(response).removesuffix("".join(self.template.end_texts[:-1]))
        if stop := next((stop for stop in self._stop if text.partition(stop)[2].strip()), None):
            raise UnusableError(
                f"because text follows {stop!r}, where sampling ends", "remove it there, or from rollout.stop"
            )
