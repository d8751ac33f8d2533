"""The user's tools, class or agent, inside a worker process. Loads no torch, and returns only plain data."""

import asyncio
import inspect
import json
import math
import random
import sys
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from pydantic import ValidationError

from gvm_api.outages import Transient, as_transient
from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments import routing
from gvm_tasks.rewards.score import as_number
from gvm_tasks.rewards.snapshot import ObjectSnapshot, snapshot_of
from gvm_tasks.workers import imports
from gvm_tasks.workers.credentials import known_keys_masked
from gvm_tasks.workers.imports import signature_of
from gvm_tasks.workers.text import CallError, line, raised

ROUTE_COLUMN = "environment"
"""Chooses the class of a row, if `environment.class` names a dictionary of them."""

END_METHOD = "__end_episode__"
"""The optional method that tells a class that its episode is over. With a public name, it would be a tool."""

DONE_METHOD = "__is_done__"
"""The optional method with which a class ends its episode. It is asked after each call of a tool."""

RESPONSE_ID = "chatcmpl-"
"""Begins the ID of each of the endpoint's responses."""

MAX_CHARACTERS_PER_TOKEN = 64
_MAX_CHARACTERS = 2**20

type EpisodeTools = Mapping[str | None, list[dict[str, Any]]]
"""`Description.tools` by name."""
_POLICY_ERROR_CLASSES = {
    *("MaxTurnsExceeded", "ModelBehaviorError", "ModelRefusalError"),  # openai-agents
    *("GraphRecursionError", "OutputParserException"),  # LangGraph, LangChain
}
"""Classes of exceptions by which libraries report a model's mistake."""


class Description(NamedTuple):
    """What the learner needs to know before the first episode."""

    tools: list[tuple[str | None, list[dict[str, Any]]]]
    """The name of each class in its dictionary, or None, with the JSON schemas of its tools."""
    has_reward: bool
    checksum: str


class AgentResult(NamedTuple):
    """How an agent ended."""

    reward: float | None = None
    failure: str = ""
    """An exception for which the policy is to blame. With `unparsed`, only if the policy wrote that text."""
    unparsed: str | None = None


def max_result_characters(spec: EnvironmentSpec) -> int:
    """How much of a result the learner gets. It is more than is kept, so that no key is cut before it is masked."""
    return 2 * spec.max_tool_result_tokens * MAX_CHARACTERS_PER_TOKEN + 4096


def prepare(spec: EnvironmentSpec) -> None:
    """Import the user's modules. Raises ValueError if that fails."""
    with routing.importing(spec):
        Hosted(spec)


def load(spec: EnvironmentSpec) -> tuple[Callable[..., Any], None]:
    """A worker's handler, which takes the name of a method of `Hosted` and its arguments."""
    hosted = Hosted(spec)
    return lambda method, *arguments: getattr(hosted, method)(*arguments), None


class Hosted:
    """One episode, or the description of the user's code."""

    def __init__(self, spec: EnvironmentSpec) -> None:
        self._spec = spec
        self._functions = [imports.resolve(path, field="spec.environment.tools") for path in spec.tools]
        self._agent = imports.resolve(spec.agent, field="spec.environment.agent") if spec.agent else None
        self._factories = _factories(spec.class_) if spec.class_ else {}
        self._current: Any = None
        self._tools: dict[str, Callable[..., Any]] = {}
        self._runner = asyncio.Runner()  # one loop, because objects keep connections that belong to it

    def describe(self) -> Description:
        """Check the user's code. This loads transformers, so the process should not be used afterwards."""
        spec, tools, has_reward = self._spec, [], False
        checksum = "-".join(imports.checksum(path) for path in (*spec.tools, spec.class_, spec.agent) if path)
        if self._agent is not None:
            self._run_method()
            return Description([], has_reward=False, checksum=checksum)
        for route in self._factories or [None]:
            self._select(route)
            tools.append((route, [_schema(name, tool) for name, tool in self._tools.items()]))
            has_reward |= hasattr(self._current, "get_reward")
        return Description(tools, has_reward, checksum)

    def reset(self, route: str | None, row: dict[str, Any], seed: int) -> tuple[str, bool]:
        """Begin the episode. Returns the text to append to the prompt, and whether `is_done` can be asked."""
        self._select(route)
        _seed_generators(seed)
        if self._current is None:
            return "", False
        observation = self._await_if_needed(self._current.reset(**_accepted_keywords(self._current.reset, row)))
        if (text := "" if observation is None else _as_text(observation)) is None:
            raise CallError(f"returned {observation!r} ({type(observation).__name__}); return text or None")
        return text[:_MAX_CHARACTERS], hasattr(type(self._current), DONE_METHOD)

    def call(self, name: str, arguments: Any) -> tuple[str, str, bool, Transient | None]:
        """A tool's result as TRL writes it, what it raised, whether it ran, and whether its failure may pass.

        A call that fits no tool is not the tool's fault.
        """
        fault, has_begun, transient = "", True, None
        try:
            if name not in self._tools:
                raise ValueError(f"Tool {name} not found.")
            result = self._await_if_needed(self._tools[name](**arguments))
            text = _as_text(result)
            text = str(result) if text is None else text
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the policy is told, and may try again
            has_begun = error.__traceback__ is not None and error.__traceback__.tb_next is not None
            text = str({"error": known_keys_masked(str(error))})
            fault = raised(error) if has_begun else ""
            transient = as_transient(error)
        return text[: max_result_characters(self._spec)], fault, has_begun, transient

    def is_done(self) -> bool:
        """Whether the object has ended its episode."""
        return bool(self._await_if_needed(getattr(self._current, DONE_METHOD)()))

    def finish(self, wants_reward: bool, wants_state: bool) -> tuple[float | None, ObjectSnapshot | None]:
        """The result of `get_reward` if there is one, and the object."""
        has_reward = wants_reward and hasattr(self._current, "get_reward")
        reward = self._await_if_needed(self._current.get_reward()) if has_reward else None
        return None if reward is None else as_number(reward), snapshot_of(self._current) if wants_state else None

    def end(self) -> None:
        """Let the object release what its episode has held, also if `reset` has failed halfway."""
        if hasattr(type(self._current), END_METHOD):
            self._await_if_needed(getattr(self._current, END_METHOD)())

    def run(self, data: dict[str, Any], access: tuple[str, str], seed: int) -> AgentResult:
        """Let the agent play an episode. An exception that does not point to the policy is raised."""
        keywords = routing.enter_episode(*access)
        run = self._run_method()
        _seed_generators(seed)
        try:
            reward = self._await_if_needed(run(data, **_accepted_keywords(run, keywords)))
        except Exception as error:
            if any(error_class.__name__ in _POLICY_ERROR_CLASSES for error_class in type(error).__mro__):
                return AgentResult(failure=raised(error))
            if (text := _unparsed_text(error)) is not None and as_transient(error) is None:
                return AgentResult(failure=raised(error), unparsed=text[:_MAX_CHARACTERS])
            raise
        if isinstance(reward, dict) and reward and all(str(name).startswith(RESPONSE_ID) for name in reward):
            return AgentResult(math.fsum(map(as_number, reward.values())))  # AReaL's rewards by turn
        return AgentResult(None if reward is None else as_number(reward))

    def _run_method(self) -> Callable[..., Any]:
        run = getattr(self._agent(), "run", None) if inspect.isclass(self._agent) else self._agent
        if not callable(run):
            raise CallError("has no method run; add async def run(self, data, **kwargs)")
        return run

    def _select(self, route: str | None) -> None:
        factory = self._factories.get(route)
        chosen = None if factory is None else factory()
        if factory is not None and not callable(getattr(chosen, "reset", None)):
            raise CallError("has no method reset; add def reset(self, **row)")
        # From the class, because looking at the object's members would evaluate its properties.
        names = [name for name, _ in inspect.getmembers(type(chosen), inspect.isfunction) if not name.startswith("_")]
        tools = [(getattr(function, "__name__", ""), function) for function in self._functions]
        tools += [(name, getattr(chosen, name)) for name in names if name not in ("reset", "get_reward")]
        self._current, self._tools = chosen, dict(tools)
        if twice := [name for name, tool in tools if self._tools[name] is not tool]:
            raise CallError(f"has two tools with the name {twice[0]}; rename one")

    def _await_if_needed(self, result: Any) -> Any:
        return self._runner.run(result) if inspect.isawaitable(result) else result


def _unparsed_text(error: Exception) -> str | None:
    """The text that a parser of JSON has rejected. The policy is to blame if it wrote that text."""
    if isinstance(error, json.JSONDecodeError):
        return error.doc
    if isinstance(error, ValidationError):
        return next((str(detail["input"]) for detail in error.errors() if detail["type"] == "json_invalid"), None)
    return None


def _factories(path: str) -> Mapping[str | None, Callable[[], Any]]:
    try:
        return {None: imports.resolve(path, field="spec.environment.class")}
    except ValueError:
        module, _, name = path.partition(":")
        classes = getattr(sys.modules.get(module), name, None)
        if not (isinstance(classes, dict) and classes and all(map(callable, classes.values()))):
            raise
        return {str(route): factory for route, factory in classes.items()}


def _schema(name: str, tool: Callable[..., Any]) -> dict[str, Any]:
    from transformers.utils import chat_template_utils  # only one process needs it

    if "torch" not in sys.modules:  # it would be loaded, only to see whether a type hint is a tensor
        vars(chat_template_utils)["is_torch_available"] = lambda: False
    try:
        return chat_template_utils.get_json_schema(tool)
    except Exception as error:  # transformers has two classes for this, and type hints may raise anything
        raise CallError(
            f"has the tool {name}, which cannot be described ({line(str(error))}); give it type hints and a docstring "
            "with an `Args:` section, or begin a method's name with _ if it is no tool"
        ) from error


def _accepted_keywords(function: Callable[..., Any], keywords: dict[str, Any]) -> dict[str, Any]:
    """The subset of the keywords that the function accepts."""
    parameters = signature_of(function).parameters
    takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    return {name: value for name, value in keywords.items() if takes_all or name in parameters}


def _as_text(value: Any) -> str | None:
    """Text, or the text of a list of parts such as {"type": "text", "text": "…"}. Otherwise None."""
    if isinstance(value, list) and value and all(isinstance(p, dict) and p.get("type") == "text" for p in value):
        return "\n".join(str(part.get("text", "")) for part in value)
    return value if isinstance(value, str) else None


def _seed_generators(seed: int) -> None:
    """Seed the global generators, so that episodes differ between forked processes and repeat after a resume."""
    random.seed(seed)
    if (numpy := sys.modules.get("numpy")) is not None:
        numpy.random.seed(seed)
