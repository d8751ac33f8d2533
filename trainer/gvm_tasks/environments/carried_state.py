"""Finds the variables with which users' code goes from one episode to the next, inside a worker process.

Code that is written for one long-lived process may take each task from an iterator, pop it from a list, or count up an
index. Here every episode begins from the same state. This module only names the variables that look like that;
`same_task` finds out whether the task depends on them.
"""

import dataclasses
import io
import itertools
import json
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from types import ModuleType
from typing import Any, NamedTuple

OF_INSTANCE = "self"
_MAX_CHARACTERS = 100_000


class Variable(NamedTuple):
    """An iterator, a number or a collection, and where it stood before the episode."""

    name: str
    """Such as task.ROOMS, task.Game.ids or self.index."""
    owner: Any
    attribute: str
    position: int | None
    """See `_position`."""

    def may_have_advanced(self) -> bool:
        """Whether it has gone one step further. An iterator does not tell."""
        if self.position is None:
            return True
        return _position(vars(self.owner).get(self.attribute)) == self.position + 1


def module_variables(modules: Iterable[ModuleType]) -> list[Variable]:
    """The variables at the top of these modules, and in their classes."""
    variables = []
    for module in modules:
        variables += variables_of(module, module.__name__)
        for name, member in list(vars(module).items()):
            if issubclass(type(member), type) and member.__module__ == module.__name__:
                variables += variables_of(member, f"{module.__name__}.{name}")
    return variables


def variables_of(owner: Any, owner_name: str = OF_INSTANCE) -> list[Variable]:
    """The attributes of a module, a class or an instance that could advance."""
    return [
        Variable(f"{owner_name}.{name}", owner, name, _position(value))
        for name, value in list(getattr(owner, "__dict__", {}).items())
        if not name.startswith("__") and (_is_iterator(value) or _position(value) is not None)
    ]


class CarriedState:
    """Watches the `variables` of the user's modules, and those of an episode's instance."""

    def __init__(self, variables: Sequence[Variable]) -> None:
        self._of_modules = variables
        self._of_instance: list[Variable] = []
        self._is_tracing = False
        self._texts: dict[str, list[str]] = {}
        self._traced: set[str] = set()
        self.advanced: list[str] = []
        """The names of the variables that the episode may have advanced, as of `note_task`."""
        self.keeps_instance = False
        """Whether further plays in this process use the same instance, because it has a traced variable."""

    def note_instance(self, instance: Any) -> None:
        """Note where the variables of a new instance stand."""
        self._of_instance = variables_of(instance)
        if self._is_tracing:
            self._trace_iterators(self._of_instance)

    def note_task(self, instance: Any) -> None:
        """Look at the variables, now that the task has been chosen."""
        variables = (*self._of_modules, *self._of_instance)
        self.advanced = [variable.name for variable in variables if variable.may_have_advanced()]
        if self._is_tracing:
            for name, value in list(getattr(instance, "__dict__", {}).items()):
                self._note(f"{OF_INSTANCE}.{name}", value)

    def begin_tracing(self, names: Sequence[str]) -> None:
        """Note what plays take from iterators, and keep in their instance. Only for plays that do not count."""
        self._is_tracing = True
        self.keeps_instance = any(name.startswith(f"{OF_INSTANCE}.") for name in names)
        self._trace_iterators(self._of_modules)

    def take_traces(self) -> dict[str, str]:
        """The value in each place since the last call. An iterator that gave several is meant for one episode."""
        by_place, self._texts = self._texts, {}
        return {place: texts[0] for place, texts in by_place.items() if len(texts) == 1}

    def _trace_iterators(self, variables: Iterable[Variable]) -> None:
        for name, owner, attribute, _ in variables:
            value = vars(owner).get(attribute)
            is_counter = type(value) is itertools.count  # it may as well number the episodes as choose their tasks
            if _is_iterator(value) and not is_counter and name not in self._traced:
                self._traced.add(name)
                setattr(owner, attribute, map(partial(self._note, f"next({name})"), value))

    def _note(self, place: str, value: Any) -> Any:
        with suppress(ValueError, RecursionError):  # it contains itself
            text = json.dumps(value, default=_as_data, skipkeys=True)
            self._texts.setdefault(place, []).append(text[:_MAX_CHARACTERS])
        return value


def _is_iterator(value: Any) -> bool:
    return issubclass(type(value), Iterator) and not issubclass(type(value), io.IOBase)


def _position(value: Any) -> int | None:
    """A number that grows by one when an index is counted up, or an item is taken from a collection."""
    if type(value) is int:
        return value
    return -len(value) if type(value) in (list, deque, set) else None


def _as_data(value: Any) -> Any:
    """Other objects are left out, because their texts have addresses and descriptors, which differ between uses."""
    return getattr(value, "__dict__", None) if dataclasses.is_dataclass(type(value)) else None
