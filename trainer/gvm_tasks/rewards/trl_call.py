"""One call of a reward function for TRL: the arguments that GRPOTrainer passes, and the reading of its result."""

import copy
import reprlib
from collections.abc import Iterable, Iterator, Sequence
from types import SimpleNamespace
from typing import Any

from gvm_tasks.rewards.context import Ending, Response
from gvm_tasks.rewards.score import Score, as_metrics, as_score
from gvm_tasks.rewards.snapshot import Restored, unpack_list
from gvm_tasks.workers.text import CallError


class TrlCall:
    """A call for one response or a group. With `as_chat`, rows of plain text are passed as messages too."""

    def __init__(self, responses: Sequence[Response], *, as_chat: bool) -> None:
        self._metrics: list[dict[str, Any]] = [{} for _ in responses]
        first, *others = (_items(response, as_chat=as_chat) for response in responses)
        rows = [first, *map(_unshared, others)]
        names = dict.fromkeys(name for row in rows for name in row)
        context = responses[0].context
        self.keywords: dict[str, Any] = {name: [row.get(name) for row in rows] for name in names}
        self.keywords |= {
            "completion_ids": [list(response.context.token_ids) for response in responses],
            "trainer_state": SimpleNamespace(global_step=context.step, max_steps=context.max_iterations),
            "log_metric": lambda name, value: self._log(name, [value] * len(responses)),
            "log_extra": self._log,
        }
        if states := [ending.state for response in responses if (ending := response.context.ending)]:
            self.keywords["environments"] = [Restored(state) if state else SimpleNamespace() for state in states]

    def scores(self, result: Any) -> list[Score | CallError]:
        """Each response's score, or what is wrong with its item. Raises CallError unless there is one item for each."""
        values, num = result.tolist() if hasattr(result, "tolist") else result, len(self._metrics)
        if not isinstance(values, list | tuple) or len(values) != num:
            asked = "one completion" if num == 1 else f"{num} completions"
            raise CallError(f"returned {reprlib.repr(result)} for {asked}; return a list with one reward for each")
        return list(map(_score, values, self._metrics, strict=True))

    def _log(self, column: str, values: Iterable[Any]) -> None:
        for metrics, value in zip(self._metrics, values, strict=False):
            metrics[column] = value


class ProbeText(str):
    """Behaves like its text, but notices if a function reads it as messages: `text[0]["content"]` and the like."""

    is_read_as_chat = False
    whole: ProbeText | None = None
    """The text that this is a slice of. Only that one keeps `is_read_as_chat`."""

    def __getitem__(self, key: Any) -> str:
        return self._piece(ProbeText if isinstance(key, slice) else _Character, super().__getitem__(key))

    def __iter__(self) -> Iterator[str]:
        return (self._piece(_Character, character) for character in super().__iter__())

    def _piece(self, kind: type[ProbeText | _Character], text: str) -> str:
        piece = kind(text)
        piece.whole = self if self.whole is None else self.whole
        return piece


class _Character(str):
    whole: ProbeText

    def __getitem__(self, key: Any) -> str:
        if isinstance(key, str):
            self.whole.is_read_as_chat = True
        return super().__getitem__(key)

    def __getattr__(self, name: str) -> Any:
        if name in ("get", "items", "keys", "values"):
            self.whole.is_read_as_chat = True
        raise AttributeError(name)


def _items(response: Response, *, as_chat: bool) -> dict[str, Any]:
    text, _, context = response
    prompt, ending = context.question, context.ending
    columns = {name: value for name, value in context.row.items() if name not in ("prompt", "completion")}
    if isinstance(prompt, str) and not (as_chat or ending):
        return columns | {"prompts": prompt, "completions": text}
    messages = [{"role": "user", "content": prompt}] if isinstance(prompt, str) else list(prompt)
    if ending and ending.observation:
        at = -2 if messages[-1]["role"] == "assistant" else -1
        messages[at] = messages[at] | {"content": messages[at]["content"] + ending.observation}
    turns = _with_lists(ending) if ending else [context.frame.trl_message or {"role": "assistant", "content": text}]
    if ending and turns and turns[-1]["role"] == "tool":  # functions take the last message for the model's answer
        turns = [*turns, {"role": "assistant", "content": ""}]
    return columns | {"prompts": messages, "completions": turns}


def _with_lists(ending: Ending) -> list[dict[str, Any]]:
    """The episode's messages. As in TRL, a tool's list is the content itself, although the policy has read its text."""
    messages = []
    for message in ending.messages:
        packed = ending.lists.get(message.get("tool_call_id", ""))
        messages.append(message if packed is None else message | {"content": unpack_list(packed)})
    return messages


def _unshared(row: dict[str, Any]) -> dict[str, Any]:
    """A function may change one response's prompt or columns, as by appending the response to its conversation."""
    return {name: copy.deepcopy(value) if isinstance(value, list | dict) else value for name, value in row.items()}


def _score(value: Any, metrics: dict[str, Any]) -> Score | CallError:
    try:
        score = Score(None) if value is None else as_score(value)
    except CallError as error:
        return error
    return Score(score.value, as_metrics({**score.metrics, **metrics}))
