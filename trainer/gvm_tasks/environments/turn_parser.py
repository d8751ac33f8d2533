"""Makes a message of the tokens that the policy drew, and notices its mistakes."""

from bisect import bisect_left
from collections.abc import Sequence

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.environments.chat_format import ChatFormat, Tools
from gvm_tasks.environments.events import Events
from gvm_tasks.environments.reading import Reading
from gvm_tasks.environments.tool_calls import converted_arguments, fits_a_tool, looks_like_call
from gvm_tasks.environments.turns import Turn, TurnRequest


class TurnParser:
    """Parses the turns of one episode."""

    def __init__(self, chat: ChatFormat, events: Events) -> None:
        self._chat = chat
        self._events = events
        self.tool_names: dict[str, str] = {}
        """By the ID of each call so far."""

    def stopped(self, drawn: Completion, stop: Sequence[str]) -> Completion:
        """The tokens up to the one that completes a stop text, as if the server had stopped there."""
        token_ids = drawn.token_ids.tolist()

        def has_stopped(length: int) -> bool:
            text = self._chat.decode(token_ids[:length])
            return any(stop_text in text for stop_text in stop)

        if not stop or not has_stopped(len(token_ids)):
            return drawn
        return drawn.stopped_after(bisect_left(range(len(token_ids)), True, key=has_stopped))

    def parse(self, completion: Completion, request: TurnRequest, reading: Reading) -> Turn:
        """The turn for a completion that is already `stopped`."""
        token_ids = completion.token_ids.tolist()
        is_cut_off = completion.finish_reason != "stop"
        tools = () if is_cut_off else _callable_tools(request)  # the parser would complete a call that was cut
        message = self._chat.read(token_ids, after=reading.ending, tools=tools)
        if calls := message.pop("tool_calls", [])[: request.max_calls]:
            message["tool_calls"] = calls
            for call in calls:
                call["id"] = f"call{len(self.tool_names) + 1:05d}"  # Mistral's templates want nine letters and digits
                self.tool_names[call["id"]] = call["function"]["name"]

        text = self._chat.decode(token_ids) if request.stop else ""
        stop_text = min((stop for stop in request.stop if stop in text), key=text.index, default=None)
        if stop_text is not None:
            head, found, _ = message["content"].partition(stop_text)
            message["content"] = head + found if request.keeps_stop else head
        return Turn(message, is_cut_off, len(reading.token_ids), len(token_ids), stop_text)

    def mistake_in(self, turn: Turn, completion: Completion, request: TurnRequest) -> str:
        """What is wrong with a turn, as in "the policy …". Empty if nothing is. It also counts the turn's events."""
        tools = _callable_tools(request)
        if turn.is_cut_off:
            return "was cut off"
        if functions := [call["function"] for call in turn.calls]:
            for name in converted_arguments(functions, self._chat.decode(completion.token_ids.tolist())):
                self._events.add(
                    "argument_converted",
                    f"the policy wrote the argument {name} in quotes, and the tool gets it as its declared type; vLLM "
                    "does not convert it, so do that too where you serve the model",
                )
            are_fitting = all(fits_a_tool(function, tools) for function in functions)
            return "" if are_fitting else "made a call that fits no tool"
        if tools and looks_like_call(turn.message["content"], tools):
            self._events.add(
                "call_unread",
                "a turn looks like a call of a tool, but cannot be read and counts as text; if it is well-formed, set "
                f"model.responseTemplate: {turn.message['content'][-150:]!r}",
            )
            return "made a call that cannot be read"
        return ""


def _callable_tools(request: TurnRequest) -> Tools:
    return () if request.max_calls == 0 else request.tools
