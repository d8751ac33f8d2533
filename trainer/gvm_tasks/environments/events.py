"""What happens in episodes that the user would not expect. Each kind is counted, and warned of once."""

from collections import Counter
from collections.abc import Callable
from typing import Literal

from gvm_tasks.workers.text import line

Event = Literal[
    "result_cut", "result_masked", "call_unread", "argument_converted", "episode_spoiled", "history_rewritten"
]

_MAX_WARNINGS = 64
"""Limit on the ignored fields that one run warns of, because an agent can send any number of names."""


class Events:
    """The events of one episode."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.warnings: dict[str, str] = {}
        """The first warning for each event and subject."""
        self.ignored_fields: set[str] = set()
        """Fields of an agent's requests that had no effect."""

    def add(self, event: Event, warning: str, *, subject: str = "") -> None:
        """Count an event. Each `subject` gets a warning of its own."""
        self.counts[event] += 1
        self.warnings.setdefault(f"{event} {subject}", warning)


class WarnOnce:
    """Passes on the warnings of episodes, unless an earlier one had the same topic."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._topics: set[str] = set()
        self._fields: set[str] = set()

    def __call__(self, events: Events) -> None:
        """Warn in one message, because the terminal and the job's status show only the newest."""
        new = [line(warning) for topic, warning in events.warnings.items() if topic not in self._topics]
        if fields := sorted(events.ignored_fields - self._fields)[: _MAX_WARNINGS - len(self._fields)]:
            new.append(f"the agent's requests have fields that are ignored: {', '.join(map(line, fields))}")
        self._topics.update(events.warnings)
        self._fields.update(fields)
        if new:
            self._warn(f"spec.environment: {'. '.join(new)}")
