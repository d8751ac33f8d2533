"""Finds out from the names of a function's parameters how it is to be called."""

import functools
import inspect
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from gvm_api.spec.reward import Signature

_OF_TRL = {"prompts", "completions", "completion_ids", "environments"}
_OF_VERL = {"data_source", "solution_str", "ground_truth", "extra_info"}

Role = Literal["response", "answer", "prompt", "data_source", "extra_info"]
_NAMES: dict[Role, tuple[str, ...]] = {
    "response": ("completion", "completions", "response", "solution_str", "prediction", "predict_str", "generation"),
    "answer": ("answer", "label", "ground_truth", "reference", "gold", "target", "expected"),
    "prompt": ("prompt", "prompts", "question"),
    "data_source": ("data_source",),
    "extra_info": ("extra_info",),
}
_ROLES = {name: role for role, names in _NAMES.items() for name in names}
_AMBIGUOUS = ("answer", "label")
"""As the first parameter, these may also mean what the model said: f(answer, reference)."""


@dataclass(frozen=True, slots=True)
class Convention:
    """How a function is called.

    `plain` passes single values: the response and the answer by position if `is_positional`, and `roles` by name.
    """

    kind: Literal["plain", "trl", "verl"]
    is_positional: bool = False
    roles: Mapping[str, Role] = field(default_factory=dict)

    @property
    def needs_answer(self) -> bool:
        """Whether the function gets the row's answer."""
        return self.kind == "verl" or self.is_positional or "answer" in self.roles.values()


class Parameters:
    """The parameters of a function that is also given the keywords in `arguments`."""

    def __init__(self, function: Callable[..., Any], arguments: Collection[str] = ()) -> None:
        self._function, self._arguments = function, dict.fromkeys(arguments)
        self._all = dict(_parameters(function))
        self.takes_any = any(each.kind is each.VAR_KEYWORD for each in self._all.values())
        free = [each for each in self._all.values() if not _is_variadic(each) and each.name not in arguments]
        self.names = [each.name for each in free]
        self.required = {each.name for each in free if each.default is each.empty}

    def __str__(self) -> str:
        return ", ".join(str(each.replace(annotation=each.empty, default=each.empty)) for each in self._all.values())

    def binds(self, *arguments: Any, names: Collection[str] = ()) -> bool:
        """Whether it can be called with these arguments by position, and these names as keywords."""
        try:
            signature = inspect.signature(self._function, follow_wrapped=False)  # a decorator may add arguments
        except (TypeError, ValueError):
            return True
        try:
            signature.bind(*arguments, **dict.fromkeys(names) | self._arguments)
        except TypeError:
            return False
        return self.takes_any or not self._all or {*names, *self._arguments} <= set(self._all)

    @property
    def are_settings(self) -> bool:
        """Whether it names parameters, and none of them as a reward would. With defaults, it may then be a factory."""
        named = {name for name, each in self._all.items() if not _is_variadic(each)}
        return bool(named) and named.isdisjoint({*_NAMES["response"], *_OF_TRL})

    def convention(self, signature: Signature | None) -> Convention | None:
        """The convention that `reward.signature` sets, or else the names ask for. None if it is unclear, or unfit."""
        names = set(self.names)
        trl = Convention("trl") if self._takes_keywords(names) and (self.takes_any or names & _OF_TRL) else None
        verl = Convention("verl") if self._takes_keywords(names & _OF_VERL) and self.required <= _OF_VERL else None
        if signature is not None:
            return {"plain": self._positional(), "trl": trl, "trl_chat": trl, "verl": verl}[signature]
        positional = None if self._contradicts_position() else self._positional()
        if verl and "solution_str" in names and (self.takes_any or names & {"data_source", "extra_info"}):
            return verl
        if names & _OF_TRL and (self.takes_any or not positional or {"prompts", "completions"} <= names):
            return trl or positional
        return positional or (verl if "solution_str" in names else None) or self._named()

    def _takes_keywords(self, names: Collection[str]) -> bool:
        return bool(names or self.takes_any) and self.binds(names=names)

    def _positional(self) -> Convention | None:
        # A default such as prompt=JUDGE_PROMPT is a setting of the function, and stays.
        unset = [name for name in self.names[2:] if name in self.required or self._all[name].default is None]
        roles = {name: role for name, role in _roles(unset).items() if role not in ("response", "answer")}
        if self.binds("", "", names=roles):
            return Convention("plain", is_positional=True, roles=roles)
        return Convention("plain", is_positional=True) if self.binds("", "") else None

    def _named(self) -> Convention | None:
        roles = _roles(self.names)
        is_clear = "response" in roles.values() and len(set(roles.values())) == len(roles)
        return Convention("plain", roles=roles) if is_clear and self.binds(names=roles) else None

    def _contradicts_position(self) -> bool:
        """Whether a name says that the first parameter is not the response, or the second not the answer."""
        roles: list[str | None] = [*map(_ROLES.get, self.names), None, None]
        first, second, *rest = roles
        if first == "answer" and (second == "answer" or self.names[0] in _AMBIGUOUS):
            first = None
        if (first, second) == ("response", "response"):  # a data set may call its answers responses
            second = None
        return (
            first not in (None, "response")
            or second not in (None, "answer")
            or (first is None and "response" in rest)
            or (second is None and "answer" in rest)
        )


def is_async(function: Any) -> bool:
    """A plain decorator around an async function does not count, because it may call asyncio.run."""
    if isinstance(function, functools.partial):
        return is_async(function.func)
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def _roles(names: Collection[str]) -> dict[str, Role]:
    return {name: _ROLES[name] for name in names if name in _ROLES}


def _is_variadic(parameter: inspect.Parameter) -> bool:
    return parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)


def _parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    try:
        outer = inspect.signature(function, follow_wrapped=False).parameters
        is_decorator = all(map(_is_variadic, outer.values()))
        return inspect.signature(function).parameters if is_decorator else outer
    except (TypeError, ValueError):  # some functions written in C do not tell
        return {}
