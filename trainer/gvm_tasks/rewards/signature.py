"""Finds out from the names of a function's parameters how it is to be called."""

import dis
import functools
import inspect
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal

from gvm_api.spec.reward import Judge
from gvm_tasks.workers.imports import signature_of

_OF_TRL = {"prompts", "completions", "completion_ids", "environments"}
_OF_VERL = {"data_source", "solution_str", "ground_truth", "extra_info"}

Role = Literal["response", "answer", "prompt", "row", "data_source", "extra_info"]
_NAMES: dict[Role, tuple[str, ...]] = {
    "response": ("completion", "completions", "response", "solution_str", "prediction", "predict_str", "generation"),
    "answer": ("answer", "label", "ground_truth", "reference", "gold", "target", "expected"),
    "prompt": ("prompt", "prompts", "question"),
    "row": ("row", "example", "item", "record", "doc"),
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


@dataclass(frozen=True, slots=True)
class Convention:
    """How a function is called.

    `plain` passes single values. `roles` says what each parameter is for, and the others get the row's columns.
    """

    kind: Literal["plain", "trl", "verl"]
    roles: Mapping[str, Role] = field(default_factory=dict)
    num_positional: int = 0
    """So many of the first `roles` are passed by position."""


class Parameters:
    """The parameters of a function that is also given the keywords in `arguments`."""

    roles_by_name: ClassVar[dict[str, Role]] = _ROLES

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

    def column_names(self, convention: Convention) -> list[str] | None:
        """The names under which a function of single values gets columns. None for all.

        Keywords that are only passed on, by a decorator or as in verl's dispatchers, may not fit where they arrive.
        """
        named = [name for name in self.names if self._all[name].kind is not inspect.Parameter.POSITIONAL_ONLY]
        if not (self.names and self.takes_any):
            return named
        if hasattr(self._function, "__wrapped__"):
            inner = Parameters(inspect.unwrap(self._function), self._arguments)
            return None if inner.takes_any else list(dict.fromkeys([*named, *inner.names[convention.num_positional :]]))
        if convention.kind == "verl" and inspect.isfunction(self._function):
            return named if any(each.opname == "DICT_MERGE" for each in dis.get_instructions(self._function)) else None
        return None

    @property
    def defaults(self) -> dict[str, Any]:
        """The defaults that are values of the function's own. None and empty ones only stand for a missing cell."""
        found = {name: self._all[name].default for name in self.names if self._is_setting(name)}
        if self.takes_any and hasattr(self._function, "__wrapped__"):
            inner = Parameters(inspect.unwrap(self._function), self._arguments)
            found |= {name: default for name, default in inner.defaults.items() if name not in self._all}
        return {name: default for name, default in found.items() if not _is_empty_collection(default)}

    @property
    def are_settings(self) -> bool:
        """Whether there are named parameters, but none with a reward's names. With defaults, this suggests a
        factory."""
        named = {name for name, parameter in self._all.items() if not _is_variadic(parameter)}
        return bool(named) and named.isdisjoint({*_NAMES["response"], *_OF_TRL})

    def convention(self, spec: Judge) -> Convention | None:
        """The convention that `reward.signature` sets, or else the names ask for. None if it is unclear, or unfit."""
        names = set(self.names)
        trl = Convention("trl") if self._takes_keywords(names) and (self.takes_any or names & _OF_TRL) else None
        is_verl = self._takes_keywords(names & _OF_VERL) and self.required <= _OF_VERL
        verl = Convention("verl", self._roles(_OF_VERL)) if is_verl else None
        if (signature := spec.signature) is not None:
            return {"plain": self._positional_convention(2), "trl": trl, "trl_chat": trl, "verl": verl}[signature]
        if spec.scope == "group":  # only TRL's convention has lists
            is_single = _OF_TRL.isdisjoint(names) and self.required and self.binds("", "")
            return None if is_single else trl
        num_positional = 1 if any(map(self._is_own_setting, self.names[1:2])) else 2
        positional = None if self._contradicts_position() else self._positional_convention(num_positional)
        if positional and "ground_truth" not in names and any(map(_may_be_answer, self.names[1:2])):
            verl = None  # it would leave out the answer
        if verl and "solution_str" in names and (self.takes_any or names & {"data_source", "extra_info"}):
            return verl
        is_pair = positional is not None and self.required <= positional.roles.keys()
        if self._asks_for_trl() and (self.takes_any or not is_pair or {"prompts", "completions"} <= names):
            return trl or positional
        if positional:
            return None if self._leaves_position_unclear() else positional
        return (verl if "solution_str" in names else None) or self._named_convention()

    def _leaves_position_unclear(self) -> bool:
        """Whether the first parameter may want a list, or the second the response, as in f(sample, output)."""
        first, second, *_ = [*self.names, "", ""]
        return first == "completions" or (bool(_MAY_BE_RESPONSE.fullmatch(second)) and not _may_be_response(first))

    def _asks_for_trl(self) -> bool:
        """Optional parameters with TRL's names do not count in f(completion, answer, prompts=None, **kwargs)."""
        trl_names = _OF_TRL.intersection(self.names)
        if self.required and trl_names.isdisjoint(self.required) and self.binds("", ""):
            return bool(trl_names - {"prompts"}) and self.roles_by_name.get(self.names[0]) != "response"
        return bool(trl_names)

    def _is_setting(self, name: str) -> bool:
        """Whether a parameter has a value of its own, as target=200 has. None and "" only stand for a missing one."""
        default = self._all[name].default
        is_placeholder = default is None or (isinstance(default, str) and not default)
        return not (name in self.required or is_placeholder or name in ("completion", "answer", "ground_truth"))

    def _is_own_setting(self, name: str) -> bool:
        """Whether it is a setting that nothing in its name connects with the answer, as in limit=200."""
        return self._is_setting(name) and not (name in self.roles_by_name or _may_be_answer(name))

    def _roles(self, names: Collection[str]) -> dict[str, Role]:
        return {name: self.roles_by_name[name] for name in names if name in self.roles_by_name}

    def _takes_keywords(self, names: Collection[str]) -> bool:
        return bool(names or self.takes_any) and self.binds(names=names)

    def _positional_convention(self, num_positional: int) -> Convention | None:
        """The response and the answer by position. A function that does not name them has *0 and *1."""
        names = [name for name in self.names if self._all[name].kind is not inspect.Parameter.KEYWORD_ONLY]
        both: tuple[Role, Role] = ("response", "answer")
        roles = {names[at] if at < len(names) else f"*{at}": role for at, role in enumerate(both[:num_positional])}
        later = [name for name in self.names if name not in roles]
        # A default such as prompt=JUDGE_PROMPT is a setting of the function, and stays.
        unset = [name for name in later if name in self.required or self._all[name].default is None]
        named = {name: role for name, role in self._roles(unset).items() if role not in both}
        if not self.binds(*roles, names={*named, *self.required.intersection(later)}):
            return Convention("plain", roles, num_positional) if self.binds(*roles) else None
        return Convention("plain", roles | named, num_positional)

    def _named_convention(self) -> Convention | None:
        """A call by keywords alone, in which each role goes to one parameter. None if none is the response."""
        roles: dict[str, Role] = {}
        if self._is_reversed():
            roles = {self.names[0]: "answer", self.names[1]: "response"}
        by_rank = sorted(
            self._roles(self.names).items(), key=lambda each: (each[0] not in self.required, each[0] != "answer")
        )
        for name, role in by_rank:
            if role not in roles.values() and (name in self.names[:2] or not self._is_setting(name)):
                roles.setdefault(name, role)
        if "row" in roles.values() and "response" not in roles.values():
            roles |= dict.fromkeys(list(filter(_MAY_BE_RESPONSE.fullmatch, self.names))[:1], "response")
        is_clear = "response" in roles.values() and self.binds(names={*roles, *self.required})
        return Convention("plain", roles) if is_clear else None

    def _is_reversed(self) -> bool:
        """Whether the first two parameters are named like (y_true, y_pred)."""
        first, second, *_ = (re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower() for name in [*self.names, "", ""])
        if not second or _SUGGESTS_ANSWER.search(second) or first.startswith("pred"):
            return False
        if _SUGGESTS_RESPONSE.search(second):
            return _may_be_answer(first)
        is_response = self.names[1] in self.required and self.roles_by_name.get(second) in (None, "response", "answer")
        return is_response and first not in self.roles_by_name and bool(_SUGGESTS_ANSWER.search(first))

    def _is_named_later(self, position: int, role: Role) -> bool:
        """Whether a later parameter has the role. An optional one only takes it from an unrelated optional one."""
        later = [name for name in self.names[2:] if self.roles_by_name.get(name) == role and not self._is_setting(name)]
        if not later or self.required.intersection(later):
            return bool(later)
        name = self.names[position]
        return not (name in self.required or _may_be_answer(name))

    def _contradicts_position(self) -> bool:
        """Whether a name says that the first parameter is not the response, or the second not the answer."""
        roles: list[str | None] = [*map(self.roles_by_name.get, self.names), None, None]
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


def _may_be_response(name: str) -> bool:
    return _ROLES.get(name) == "response" or bool(_MAY_BE_RESPONSE.fullmatch(name) or _SUGGESTS_RESPONSE.search(name))


def may_be_written(name: str) -> bool:
    """Whether a parameter's name can mean what the model wrote, even if it can also mean the row's answer."""
    return _may_be_response(name) or bool(_SUGGESTS_EITHER.fullmatch(name))


def _may_be_answer(name: str) -> bool:
    return bool(_SUGGESTS_ANSWER.search(name) or _SUGGESTS_EITHER.fullmatch(name))


def _is_empty_collection(value: Any) -> bool:
    return isinstance(value, list | tuple | dict | set | frozenset) and not value


def _is_variadic(parameter: inspect.Parameter) -> bool:
    return parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)


def _parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    try:
        outer = signature_of(function, follow_wrapped=False).parameters
        is_decorator = all(map(_is_variadic, outer.values()))
        return signature_of(function).parameters if is_decorator else outer
    except TypeError, ValueError:  # some functions written in C do not tell
        return {}
