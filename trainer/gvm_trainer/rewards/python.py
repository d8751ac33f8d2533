"""The `python` reward: a user's function with our signature, TRL's or verl's, plain or async."""

import functools
import inspect
import reprlib
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any, Literal

from gvm_trainer.rewards import thinking
from gvm_trainer.rewards.context import NO_CONTEXT, Context
from gvm_trainer.rewards.score import Score, as_metrics, as_score
from gvm_trainer.workers import imports
from gvm_trainer.workers.text import CallError, raised

Signature = Literal["own", "trl", "verl"]

_OF_TRL = {"prompts", "completions", "completion_ids", "environments"}
_OF_VERL = {"data_source", "solution_str", "ground_truth", "extra_info"}


class PythonReward:
    """Calls a function in the way that its parameters ask for. The result of an async function is to be awaited.

    A class or function that takes just `arguments` is a factory, and what it returns is the reward.

    Raises:
        ValueError: the path cannot be imported, or names nothing that can be called in one of these ways.
    """

    def __init__(
        self,
        path: str,
        include_thinking: bool = True,
        arguments: Mapping[str, Any] | None = None,
        field: str = "reward",
    ) -> None:
        self._path, self._include_thinking, self._arguments = path, include_thinking, dict(arguments or {})
        self._function = imports.resolve(path, field=f"{field}.function")
        signature = _signature_of(self._function, self._arguments)
        if signature is None and _binds(self._function, **self._arguments):
            try:
                made = self._function(**self._arguments)
            except (Exception, SystemExit) as error:  # a user's function may raise anything
                raise ValueError(f"{field}.function: {path!r} {raised(error)}; correct it, or its arguments") from error
            if callable(made):
                self._function, self._arguments, signature = made, {}, _signature_of(made, {})
        if signature is None:
            raise ValueError(f"{field}.function: {path!r} {_why_not(self._function, path, self._arguments)}")
        self.signature: Signature = signature
        self.is_async = _is_async(self._function)
        self._names = set(parameters := _parameters(self._function))
        self._takes_any = any(each.kind is each.VAR_KEYWORD for each in parameters.values())
        self._required = _required(self._function) - set(self._arguments)
        self._wants_messages = False

    def checksum(self) -> str:
        """Changes if the user edits the function's files."""
        return imports.checksum(self._path)

    def __call__(self, completion: str, answer: Any, context: Context = NO_CONTEXT) -> Any:
        """Score one completion."""
        if self.signature == "own":
            return self._function(self._shown(completion), answer, **self._arguments)
        if self.signature == "verl":
            text = completion if context.ending is None else context.ending.transcript
            return self._by_keywords(_for_verl(self._shown(text), answer, context))
        metrics: dict[str, Any] = {}
        keywords = _for_trl(self._shown(completion), context, metrics, as_messages=self._wants_messages)
        if missing := self._required - set(keywords):
            raise CallError(f"needs the column {min(missing)!r}, but the row has {', '.join(context.row) or 'none'}")
        result = self._by_keywords(keywords)

        async def awaited() -> Score:
            return _from_trl(await result, metrics)

        return awaited() if inspect.isawaitable(result) else _from_trl(result, metrics)

    def learns_from(self, error: TypeError) -> bool:
        """Whether a call is worth repeating, because the function reads messages although the rows are plain text."""
        wants_messages = self.signature == "trl" and str(error).startswith("string indices")
        self._wants_messages |= wants_messages
        return wants_messages

    def _shown(self, text: str) -> str:
        return text if self._include_thinking else thinking.reply(text) or ""

    def _by_keywords(self, keywords: Mapping[str, Any]) -> Any:
        taken = {name: value for name, value in keywords.items() if self._takes_any or name in self._names}
        return self._function(**taken | self._arguments)


def _for_verl(text: str, answer: Any, context: Context) -> dict[str, Any]:
    row, ending = context.row, context.ending
    in_row = row["reward_model"].get("ground_truth") if isinstance(row.get("reward_model"), dict) else None
    is_number = isinstance(in_row, int | float) and answer in (str(in_row), str(in_row).removesuffix(".0"))
    extra_info = row.get("extra_info") or {}
    if isinstance(extra_info, dict):
        extra_info = {"num_turns": 1 + (len(ending.messages) if ending else 1)} | extra_info
    return {
        "data_source": row.get("data_source") or context.source,
        "solution_str": text,
        "ground_truth": in_row if is_number else answer,  # our answers are text, but verl passes the row's number
        "extra_info": extra_info,
    }


def _for_trl(text: str, context: Context, metrics: dict[str, Any], *, as_messages: bool) -> dict[str, Any]:
    prompt, ending = context.question, context.ending
    if isinstance(prompt, str) and (as_messages or ending):
        prompt = [{"role": "user", "content": prompt}]
    completion = text if isinstance(prompt, str) else [{"role": "assistant", "content": text}]
    columns = {name: [value] for name, value in context.row.items() if name not in ("prompt", "completion")}
    return columns | {
        "prompts": [prompt],
        "completions": [ending.messages if ending else completion],
        "completion_ids": [list(context.token_ids)],
        "trainer_state": SimpleNamespace(global_step=context.policy_version, max_steps=context.max_iterations),
        "log_metric": lambda name, value: metrics.update({name: value}),
        "log_extra": lambda column, values: metrics.update(zip([column], values, strict=False)),
        **({"environments": [SimpleNamespace(**ending.state)]} if ending else {}),
    }


def _from_trl(result: Any, metrics: Mapping[str, Any]) -> Score:
    values = result.tolist() if hasattr(result, "tolist") else result
    if not isinstance(values, list | tuple) or len(values) != 1:
        raise CallError(f"returned {reprlib.repr(result)} for one completion; return a list with one reward for each")
    score = Score(None) if values[0] is None else as_score(values[0])
    return Score(score.value, as_metrics({**score.metrics, **metrics}))


def _signature_of(function: Callable[..., Any], arguments: Mapping[str, Any]) -> Signature | None:
    parameters = _parameters(function)
    names = set(parameters)
    takes_any = any(each.kind is each.VAR_KEYWORD for each in parameters.values())
    takes_two = _binds(function, "", "", **arguments)
    takes_arguments = takes_any or names >= set(arguments)
    if "solution_str" in names and (names & {"data_source", "extra_info"} or not takes_two):
        if takes_arguments and _required(function) <= _OF_VERL | set(arguments):
            return "verl"
        takes_two &= "data_source" not in names
    if names & _OF_TRL and (takes_any or not takes_two or {"prompts", "completions"} <= names):
        return "trl" if takes_arguments else None
    return "own" if takes_two else None


def _why_not(function: Callable[..., Any], path: str, arguments: Mapping[str, Any]) -> str:
    parameters = _parameters(function)
    shown = ", ".join(str(each.replace(annotation=each.empty, default=each.empty)) for each in parameters.values())
    name = path.partition(":")[2]
    given = f" and is given the arguments ({', '.join(arguments)})" if arguments else ""
    return (
        f"takes ({shown}){given}; "
        f"write def {name}(completion, answer), TRL's {name}(completions, **kwargs) or verl's {name}(data_source, "
        "solution_str, ground_truth, extra_info), and give other parameters a default or a value in `arguments`"
    )


def _parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    try:
        outer = inspect.signature(function, follow_wrapped=False).parameters
        is_open = all(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in outer.values())
        return inspect.signature(function).parameters if is_open else outer  # behind a decorator
    except (TypeError, ValueError):  # some functions written in C do not tell
        return {}


def _required(function: Callable[..., Any]) -> set[str]:
    named = (
        each for each in _parameters(function).values() if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
    )
    return {each.name for each in named if each.default is each.empty}


def _binds(function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> bool:
    try:
        signature = inspect.signature(function, follow_wrapped=False)  # a decorator may add arguments
    except (TypeError, ValueError):
        return True
    try:
        signature.bind(*arguments, **keywords)
    except TypeError:
        return False
    return True


def _is_async(function: Any) -> bool:
    """A plain decorator around an async function does not count, because it may call asyncio.run."""
    if isinstance(function, functools.partial):
        return _is_async(function.func)
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
