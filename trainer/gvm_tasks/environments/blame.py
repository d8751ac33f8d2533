"""Decides whether an agent's exception is the policy's fault.

Both errors cost something. If a bug is blamed on the policy, correct episodes are trained on as wrong. If a mistake of
the policy is left unjudged, spoiling an episode is better than answering wrongly. So the exception is compared with the
policy's last turn, and what remains open is decided by the other episodes of the prompt, in `rewards.penalties`.
"""

import re
from typing import Literal

from gvm_tasks.environments.agent_result import AgentFailure
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.workers.credentials import safe_to_record
from gvm_tasks.workers.text import CallError, Cause, line

Blame = Literal["policy", "agent", "open"]


class AgentError(CallError):
    """An agent has raised an exception, which does not look like an outage."""

    def __init__(self, name: str, failure: AgentFailure, blame: Blame) -> None:
        cause = Cause("exception", failure.class_name)
        message = f"{name} {line(failure.message)}"  # the learner knows more keys than the worker
        super().__init__(message, cause=cause, traceback=safe_to_record(failure.traceback))
        self.name, self.blame = name, blame


def last_mistake(recorder: Recorder) -> str:
    """What the policy is known to have done wrong in the end, as in "the policy …". Empty if nothing."""
    return "reached a limit" if recorder.has_hit_limit else recorder.last_mistake


def blame_for(failure: AgentFailure, recorder: Recorder) -> Blame:
    """Who has caused the failure of the recorded episode."""
    if not recorder.num_turns:
        return "agent"
    if failure.kind == "undefined":  # unless the agent has evaluated the reply
        is_named = bool(failure.subject) and re.search(rf"\b{re.escape(failure.subject)}\b", recorder.last_text)
        return "open" if is_named else "agent"
    if failure.kind == "model" or last_mistake(recorder):
        return "policy"
    reply, subject = _squeezed(recorder.last_text), _squeezed(failure.subject)
    is_from_reply = subject in reply if subject else not reply
    has_calls = any("tool_calls" in message for message in recorder.messages[-1:])
    has_data = has_calls or "{" in reply or "[" in reply  # the agent may have taken it apart, or run it
    match failure.kind:
        case "unparsed" if is_from_reply:
            is_also_in_row = any(subject == _squeezed(str(cell)) for cell in recorder.prompt.row.values())
            return "open" if subject and is_also_in_row else "policy"
        case "unparsed":
            return "open" if has_data or _remains_of(reply, subject) else "agent"
        case "missing_key":
            return "open" if is_from_reply or has_data else "agent"
        case "misuse":
            return "open" if has_data else "agent"
        case _:
            return "open"


def _remains_of(reply: str, text: str) -> bool:
    """Whether the text is what is left of the reply without some of its characters, such as commas."""
    characters = iter(reply)
    return all(character in characters for character in text)


def _squeezed(text: str) -> str:
    """Agents strip a reply, or change its case, before they read it."""
    return "".join(text.casefold().split())
