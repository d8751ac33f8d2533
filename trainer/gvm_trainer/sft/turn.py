"""Renders one message of the assistant as the text that the model writes after its prompt."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import NamedTuple

from gvm_api.errors import SpecError
from gvm_tasks.prompts.cells import Message
from gvm_tasks.prompts.problems import Problem
from gvm_tasks.prompts.rendering import VARIABLES_FIELD
from gvm_tasks.rewards import thinking
from gvm_trainer.sft.column_names import RESPONSES
from gvm_trainer.sft.parts import REASONING
from gvm_trainer.sft.template import PROBE, TurnTemplate, attempt
from gvm_trainer.sft.unusable import UnusableError

_USUAL_TAG = "<think>"
_END_OF_HISTORY = "EndOfTheLastMessage"
_OTHER_TEMPLATE = "set another spec.model.chatTemplate"
_ADD_REASONING = "give the responses their reasoning, as with spec.sft.reasoningField"
_TURN_ON, _TURN_OFF = (
    f"set {VARIABLES_FIELD} to {{enable_thinking: {value}}} if the chat template has that switch"
    for value in ("true", "false")
)


class _Reply(NamedTuple):
    """An assistant's text, divided at the end of its reasoning."""

    lead: str
    """The reasoning with its tags and the white space after them, as it is written. Empty if the text has no tags."""
    reasoning: str
    text: str


@dataclass
class LearnedTurn:
    """One message of the assistant, after the messages that it responds to."""

    template: TurnTemplate
    problem: Problem
    history: Sequence[Message]
    message: Message
    is_text: bool
    remarks: list[tuple[str, str]] = field(default_factory=list)

    def written(self) -> tuple[str, Sequence[int]]:
        """The response and its ending.

        Raises:
            UnusableError: the servers could not sample it, or a reward would misread it.
        """
        reply = self._reply
        if markup := self.template.prompts.special.first_marked(reply.reasoning + reply.text):
            self.remarks.append((f"with {markup}, which is learned as text, not as a special token", "remove it"))
        if not self._is_own_turn or self._keeps_its_text(reply):
            if self._calls:
                raise UnusableError("because a tool call cannot continue the prompt's last message", "remove that one")
            return self._after_prompt(self._lead(reply)) + reply.text, self.template.ending
        if reply.reasoning and self.template.reasoning_key:
            whole = self._finished(reply.text, reply.reasoning)
        else:
            whole = self._finished(self._lead(reply) + reply.text)
        turn = whole[len(self.prompt) :] if whole.startswith(self.prompt) else ""
        is_closed = not self._opened or thinking.TAGS[self._opened] in turn
        if turn and is_closed and reply.reasoning in turn and reply.text.strip() in turn:
            self.remarks += self._skipped_reasoning(reply, turn)
            return self._until_end(turn)
        return self._assembled(reply)

    def _assembled(self, reply: _Reply) -> tuple[str, Sequence[int]]:
        """`written`, if the template begins a finished turn unlike its prompt, or writes it without its reasoning."""
        opening, closing = self.template.reasoning_frame
        is_framed = reply.reasoning and opening and opening.startswith(self._opened)
        lead = self._after_prompt(opening + reply.reasoning + closing if is_framed else self._lead(reply))
        whole, before = self._finished(reply.text), self._frame[0]
        if not whole or not self._continues(before):
            fault = "the chat template does not write the response after its own prompt"
            if any("tool_calls" in message for message in self.history):
                raise UnusableError(f"because {fault}", f"remove any text beside the tool calls, or {_OTHER_TEMPLATE}")
            self.remarks.append((f"appended to the prompt as plain text, because {fault}", _OTHER_TEMPLATE))
        if before and whole.startswith(before) and reply.text.strip() in whole[len(before) :]:
            return self._until_end(lead + whole[len(before) :])
        if self._calls:
            raise UnusableError(
                "because the chat template cannot write all parts of a turn with tool calls",
                f"remove the text beside the calls, or {_OTHER_TEMPLATE}",
            )
        return lead + reply.text, self.template.ending

    def _continues(self, before: str) -> bool:
        """Whether the prompt has all that the template writes `before` a turn's text, and has not ended that turn."""
        prompt, before = ("".join(thinking.without_tags(text).split()) for text in (self.prompt, before))
        return not before or (prompt.startswith(before) and self.template.end_texts[-1] not in prompt[len(before) :])

    def _skipped_reasoning(self, reply: _Reply, turn: str) -> Iterator[tuple[str, str]]:
        """A remark if the template gives a response empty reasoning, which the file does not ask for."""
        if reply.reasoning or reply.lead:
            return
        in_turn = _divided(turn, thinking.TAGS, self._opened)
        if in_turn.lead and not in_turn.reasoning:
            yield (
                "without reasoning, although the prompt asks for it, so the model learns to leave its reasoning empty",
                f"{_TURN_OFF}, or {_OTHER_TEMPLATE}, or {_ADD_REASONING}",
            )

    def as_history(self) -> Message:
        """The message as later prompts have it: with its reasoning where the template looks for it."""
        reply = self._reply
        if not reply.reasoning:
            return self.message
        if self.template.reasoning_key:
            return self.message | {"content": reply.text, REASONING: reply.reasoning}
        return self.message | {"content": self._lead(reply) + reply.text}

    @cached_property
    def prompt(self) -> str:
        """What the servers would get for the messages before this one."""
        if not self.template.prompts.is_chat:
            return self.template.prompts.text(self.problem)
        try:
            return self.template.apply(self.problem, self.history, is_finished=False)
        except SpecError as error:
            raise UnusableError(f"because {error.reason}", error.fix) from error

    @property
    def _is_own_turn(self) -> bool:
        """False if the response continues plain text, or an assistant message at the end of the prompt."""
        return self.template.prompts.is_chat and self.history[-1]["role"] != "assistant"

    @property
    def _calls(self) -> list[Message]:
        return list(self.message.get("tool_calls", ()))

    @cached_property
    def _opened(self) -> str:
        prompts = self.template.prompts
        last = {**self.history[-1], "content": prompts.special.unmarked(self.history[-1]["content"])}
        return thinking.opening(prompts.special.unmarked(self.prompt), [last] if prompts.is_chat else ()).tag

    @cached_property
    def _reply(self) -> _Reply:
        """The message's reasoning and text, if they fit the prompt."""
        closed = thinking.closed_by(self.template.prompts.special.unmarked(self.prompt[-200:]))
        reply = _divided(self.message["content"], thinking.TAGS if self._opened else (_USUAL_TAG, closed), self._opened)
        if apart := self.message.get(REASONING, "").strip():
            apart = _divided(apart, thinking.TAGS, _USUAL_TAG).reasoning or apart
            if reply.reasoning not in ("", apart):
                raise UnusableError("because it has reasoning both in the text and apart from it", "remove one of them")
            if not reply.reasoning and self._has_place_for_reasoning():
                reply = _Reply("", apart, reply.text.lstrip())
        if thinking.is_open(reply.text):
            raise UnusableError(
                "because the reasoning is never closed, so rewards find no reply", "complete or remove these rows"
            )
        if closed and reply.reasoning:
            raise UnusableError(
                f"because the response has reasoning, but the prompt ends with {thinking.TAGS[closed]}",
                f"{_TURN_ON}, or remove that tag or the reasoning",
            )
        return reply._replace(lead="") if closed else reply

    def _has_place_for_reasoning(self) -> bool:
        """A job that names a message's text gets its reasoning only if the template asks for it."""
        if not self.is_text or self._opened or self.template.reasoning_key:
            return True
        fix = f"to learn it between {_USUAL_TAG} and {thinking.TAGS[_USUAL_TAG]}, remove .answer from {RESPONSES}"
        self.remarks.append(("with reasoning that is not learned, because the chat template does not read it", fix))
        return False

    def _keeps_its_text(self, reply: _Reply) -> bool:
        """A text with tags is learned as it is written, unless the template's turns need a header."""
        is_tagged = bool(reply.lead) or any(tag in reply.text for tag in thinking.ALL_TAGS)
        if not (self.is_text and is_tagged) or self._calls or (reply.reasoning and not reply.lead):
            return False
        before = self._frame[0]
        return not before.startswith(self.prompt) or not thinking.without_tags(before[len(self.prompt) :]).strip()

    def _lead(self, reply: _Reply) -> str:
        """The reasoning between tags, for a template that does not write it."""
        tag = self._opened or _USUAL_TAG
        if reply.lead.rstrip().endswith(thinking.TAGS[tag]):
            return reply.lead
        return f"{tag}\n{reply.reasoning}\n{thinking.TAGS[tag]}\n\n" if reply.reasoning or reply.lead else ""

    def _after_prompt(self, lead: str) -> str:
        """The reasoning, without what the prompt has written of it."""
        if not (tag := self._opened):
            return lead
        if not lead:
            raise UnusableError(
                f"because the response has no reasoning, but the prompt opens it with {tag}",
                f"{_TURN_OFF}, or remove that tag, or {_ADD_REASONING}",
            )
        if not lead.lstrip().startswith(tag):
            return lead
        return lead.lstrip().removeprefix(tag).removeprefix(self.prompt.rpartition(tag)[2])

    def _finished(self, content: str, reasoning: str = "") -> str:
        """The conversation up to the end of this turn, with another text. "" if the template rejects it."""
        message = {key: value for key, value in self.message.items() if key != REASONING} | {"content": content}
        if reasoning:
            message[REASONING] = reasoning
        if not self._calls:
            return attempt(lambda: self._ending_with(message))
        try:
            whole = self._ending_with(message)
        except SpecError as error:
            raise UnusableError(f"because {error.reason}", _OTHER_TEMPLATE) from error
        fewer = {key: value for key, value in message.items() if key != "tool_calls"}
        if others := self._calls[:-1]:
            fewer["tool_calls"] = others
        if whole == attempt(lambda: self._ending_with(fewer)):
            raise UnusableError("because the chat template leaves out a tool call", _OTHER_TEMPLATE)
        return whole

    def _ending_with(self, message: Message) -> str:
        """The conversation with this turn, in which the earlier messages are written as in the prompt.

        A template may rewrite them once the turn follows, as gpt-oss drops the reasoning before its tool calls.
        """
        render = partial(self.template.apply, self.problem)
        whole = render([*self.history, message], is_finished=True)
        if whole.startswith(self.prompt):
            return whole
        *earlier, last = self.history
        marked = [*earlier, {**last, "content": last["content"] + _END_OF_HISTORY}]
        _, is_in_prompt, header = attempt(lambda: render(marked, is_finished=False)).rpartition(_END_OF_HISTORY)
        _, is_in_whole, rest = attempt(lambda: render([*marked, message], is_finished=True)).rpartition(_END_OF_HISTORY)
        is_aligned = is_in_prompt and is_in_whole and self.prompt.endswith(header)
        return self.prompt.removesuffix(header) + rest if is_aligned else whole

    @cached_property
    def _frame(self) -> tuple[str, str]:
        """What the template writes before and after the text of a plain turn."""
        whole = attempt(lambda: self._ending_with({"role": "assistant", "content": PROBE}))
        before, is_there, after = whole.rpartition(PROBE)
        return (before, after) if is_there else ("", "")

    def _until_end(self, turn: str) -> tuple[str, Sequence[int]]:
        """Divides the template's text at the token where the servers stop, and drops what follows that token."""
        template = self.template
        response, is_there, _ = turn.rpartition(template.end_texts[-1])
        if is_there:
            return response, template.ending[-1:]
        if template.end_texts[-1] not in self._frame[1]:  # the template leaves the end of a turn to the model
            return turn.removesuffix(self._frame[1]), template.ending
        *_, last = template.prompts.special.token_ids([turn.rstrip()])[0]
        if last not in template.tokenizer.added_tokens_decoder:
            return turn, template.ending
        if last not in template.stop_tokens:
            raise UnusableError(
                f"because a turn ends with {template.spell(last)}, where sampling does not end",
                f"add {last} to spec.rollout.stopTokenIds",
            )
        return turn.rstrip().removesuffix(template.spell(last)), [last]


def _divided(content: str, tags: Sequence[str] | Mapping[str, str], opened: str) -> _Reply:
    """Finds reasoning that begins with one of `tags`, or without a tag if the prompt has `opened` it."""
    begun = content.lstrip()
    tag = next((tag for tag in tags if tag and begun.startswith(tag)), opened)
    reasoning, is_closed, text = begun.removeprefix(tag).partition(thinking.TAGS[tag]) if tag else ("", "", "")
    if not is_closed:
        return _Reply("", "", content)
    text = text.lstrip()
    return _Reply(content[: len(content) - len(text)], reasoning.strip(), text)
