"""Finds out from the names of a function's parameters how it is to be called."""

import dis
import functools
import inspect
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from gvm_api.spec.reward import Signature
from gvm_tasks.workers.imports import signature_of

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
# Words in other names. They only tell which of the first two parameters is which.
_SUGGESTS_ANSWER = re.compile(
    r"(?<![a-z])(?:true|truth|gt|gold(?:en)?|ref(?:erence)?|expected|correct|target)s?(?![a-z])"
)
_SUGGESTS_RESPONSE = re.compile(r"(?<![a-z])(?:pred|hyp(?!er)|hat\b|cand|generated|guess|resp|(?:model|llm)_out)")
_SUGGESTS_EITHER = re.compile(r"_?(?:answer|ans|label|solution|sol|actual|y)s?")

_MAY_BE_RESPONSE = re.compile(r"(?:model_|llm_)?(?:output|text|reply|content)s?")


class Doubt(NamedTuple):
    """Why a function may not get what its author expects."""

    text: str
    column: str = ""
    """If set, the doubt only arises with a row that has this column, and not as its answer."""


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
        self.takes_any = any(parameter.kind is parameter.VAR_KEYWORD for parameter in self._all.values())
        free = [
            parameter
            for parameter in self._all.values()
            if not _is_variadic(parameter) and parameter.name not in arguments
        ]
        self.names = [parameter.name for parameter in free]
        self.required = {parameter.name for parameter in free if parameter.default is parameter.empty}

    def __str__(self) -> str:
        return ", ".join(
            str(parameter.replace(annotation=parameter.empty, default=parameter.empty))
            for parameter in self._all.values()
        )

    def binds(self, *arguments: Any, names: Collection[str] = ()) -> bool:
        """Whether the function can be called with these positional arguments and these keywords."""
        try:
            signature = signature_of(self._function, follow_wrapped=False)  # a decorator may add arguments
        except TypeError, ValueError:
            return True
        try:
            signature.bind(*arguments, **dict.fromkeys(names) | self._arguments)
        except TypeError:
            return False
        return self.takes_any or not self._all or {*names, *self._arguments} <= set(self._all)

    @property
    def reads_any(self) -> bool:
        """Whether the function may use keywords that it does not name. Many take **kwargs only to ignore them."""
        function = self._function
        if not self.takes_any or not inspect.isfunction(function) or hasattr(function, "__wrapped__"):
            return self.takes_any
        (name,) = (parameter.name for parameter in self._all.values() if parameter.kind is parameter.VAR_KEYWORD)
        operands = (instruction.argval for instruction in dis.get_instructions(function))
        return any(name in operand if isinstance(operand, tuple) else name == operand for operand in operands)

    @property
    def are_settings(self) -> bool:
        """Whether there are named parameters, but none with a reward's names. With defaults, this suggests a
        factory."""
        named = {name for name, parameter in self._all.items() if not _is_variadic(parameter)}
        return bool(named) and named.isdisjoint({*_NAMES["response"], *_OF_TRL})

    def convention(self, signature: Signature | None) -> Convention | None:
        """The convention that `reward.signature` sets, or else the names ask for. None if it is unclear, or unfit."""
        names = set(self.names)
        trl = Convention("trl") if self._takes_keywords(names) and (self.takes_any or names & _OF_TRL) else None
        verl = Convention("verl") if self._takes_keywords(names & _OF_VERL) and self.required <= _OF_VERL else None
        if signature is not None:
            return {"plain": self._positional_convention(), "trl": trl, "trl_chat": trl, "verl": verl}[signature]
        positional = None if self._contradicts_position() else self._positional_convention()
        if positional and "ground_truth" not in names and any(map(_may_be_answer, self.names[1:2])):
            verl = None  # it would leave out the answer
        if verl and "solution_str" in names and (self.takes_any or names & {"data_source", "extra_info"}):
            return verl
        if self._asks_for_trl() and (self.takes_any or not positional or {"prompts", "completions"} <= names):
            return trl or positional
        return positional or (verl if "solution_str" in names else None) or self._named_convention()

    def group_convention(self) -> Convention | None:
        """TRL's convention, which is the only one with lists. None if the function asks for a single response."""
        is_single = _OF_TRL.isdisjoint(self.names) and self.required and self.binds("", "")
        return None if is_single else self.convention("trl")

    def doubt(self, convention: Convention, field: str) -> Doubt | None:
        """A call by position passes the answer second, but that parameter may be meant for something else."""
        if not convention.is_positional or len(self.names) < 2:
            return None
        first, second, *_ = self.names
        fact, confirm = f"gets the row's answer as {second}", f"set {field}.signature: plain to confirm that"
        if first == "completions":
            return Doubt(f"gets one response and its answer; {confirm}, or trl for lists")
        if second in _ROLES or _may_be_answer(second) or self._all[second].kind is inspect.Parameter.KEYWORD_ONLY:
            return None
        if self._is_setting(second):
            return Doubt(f"{fact}, in place of its default; {confirm}, or put * before {second} to keep the default")
        if _may_be_answer(first) and _MAY_BE_RESPONSE.fullmatch(second):
            return Doubt(f"{fact}, and the response as {first}; {confirm}, or exchange the two parameters")
        return Doubt(f"{fact}, and not that column; {confirm}, or use TRL's signature for columns", column=second)

    def _asks_for_trl(self) -> bool:
        """Optional parameters with TRL's names do not count in f(completion, answer, prompts=None, **kwargs)."""
        trl_names = _OF_TRL.intersection(self.names)
        if self.required and trl_names.isdisjoint(self.required) and self.binds("", ""):
            return bool(trl_names - {"prompts"}) and _ROLES.get(self.names[0]) != "response"
        return bool(trl_names)

    def _is_setting(self, name: str) -> bool:
        """Whether a parameter has a value of its own, as target=200 has. None and "" only stand for a missing one."""
        default = self._all[name].default
        is_placeholder = default is None or (isinstance(default, str) and not default)
        return not (name in self.required or is_placeholder or name in ("completion", "answer", "ground_truth"))

    def _takes_keywords(self, names: Collection[str]) -> bool:
        return bool(names or self.takes_any) and self.binds(names=names)

    def _positional_convention(self) -> Convention | None:
        # A default such as prompt=JUDGE_PROMPT is a setting of the function, and stays.
        unset = [name for name in self.names[2:] if name in self.required or self._all[name].default is None]
        roles = {name: role for name, role in _roles(unset).items() if role not in ("response", "answer")}
        if self.binds("", "", names=roles):
            return Convention("plain", is_positional=True, roles=roles)
        return Convention("plain", is_positional=True) if self.binds("", "") else None

    def _named_convention(self) -> Convention | None:
        """A call by keywords alone, with roles inferred from the parameters' names.

        Optional parameters only get roles that are still free. None if no parameter is the response, two share a role,
        or the function cannot be called this way.
        """
        roles = _roles([name for name in self.names if name in self.required])
        if self._is_reversed():
            roles |= {self.names[0]: "answer", self.names[1]: "response"}
        for name, role in _roles(self.names).items():
            if role not in roles.values() and (name in self.names[:2] or not self._is_setting(name)):
                roles[name] = role
        is_clear = "response" in roles.values() and len(set(roles.values())) == len(roles)
        return Convention("plain", roles=roles) if is_clear and self.binds(names=roles) else None

    def _is_reversed(self) -> bool:
        """Whether the first two parameters are named like (y_true, y_pred)."""
        first, second, *_ = (re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower() for name in [*self.names, "", ""])
        if not second or _SUGGESTS_ANSWER.search(second) or first.startswith("pred"):
            return False
        if _SUGGESTS_RESPONSE.search(second):
            return _may_be_answer(first)
        is_response = self.names[1] in self.required and _ROLES.get(second) in (None, "response", "answer")
        return is_response and first not in _ROLES and bool(_SUGGESTS_ANSWER.search(first))

    def _is_named_later(self, position: int, role: Role) -> bool:
        """Whether a later parameter has the role. An optional one only takes it from an unrelated optional one."""
        later = [name for name in self.names[2:] if _ROLES.get(name) == role and not self._is_setting(name)]
        if not later or self.required.intersection(later):
            return bool(later)
        name = self.names[position]
        return not (name in self.required or _may_be_answer(name))

    def _contradicts_position(self) -> bool:
        """Whether a name says that the first parameter is not the response, or the second not the answer."""
        roles: list[str | None] = [*map(_ROLES.get, self.names), None, None]
        first, second, *_ = roles
        if first == "answer" and (second == "answer" or self.names[0] in _AMBIGUOUS):
            first = None
        if (first, second) == ("response", "response"):  # a data set may call its answers responses
            second = None
        return (
            first not in (None, "response")
            or second not in (None, "answer")
            or (first is None and self._is_named_later(0, "response"))
            or (second is None and self._is_named_later(1, "answer"))
            or self._is_reversed()
        )


def is_async(function: Any) -> bool:
    """A plain decorator around an async function does not count, because it may call asyncio.run."""
    if isinstance(function, functools.partial):
        return is_async(function.func)
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def _may_be_answer(name: str) -> bool:
    return bool(_SUGGESTS_ANSWER.search(name) or _SUGGESTS_EITHER.fullmatch(name))


def _roles(names: Collection[str]) -> dict[str, Role]:
    return {name: _ROLES[name] for name in names if name in _ROLES}


def _is_variadic(parameter: inspect.Parameter) -> bool:
    return parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)


def _parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    try:
        outer = signature_of(function, follow_wrapped=False).parameters
        is_decorator = all(map(_is_variadic, outer.values()))
        return signature_of(function).parameters if is_decorator else outer
    except TypeError, ValueError:  # some functions written in C do not tell
        return {}
