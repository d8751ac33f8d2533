"""The user's tools, class or agent, inside a worker process. Loads no torch, and returns only plain data."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, NamedTuple

from gvm_api.outages import Transient, as_transient
from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments import routing
from gvm_tasks.environments.agent_result import AgentResult, failure_of, result_of
from gvm_tasks.environments.carried_state import CarriedState, Variable, module_variables
from gvm_tasks.environments.randomness import find_generators, seed_episode, seed_instance
from gvm_tasks.environments.tool_values import as_text, has_image
from gvm_tasks.rewards.score import as_number
from gvm_tasks.rewards.snapshot import ObjectSnapshot, pack_list, snapshot_of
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

MAX_CHARACTERS_PER_TOKEN = 64
_MAX_CHARACTERS = 2**20

type EpisodeTools = Mapping[str | None, list[dict[str, Any]]]
"""`Description.tools` by name."""
type _Factories = Mapping[str | None, Callable[[], Any]]


class Description(NamedTuple):
    """What the learner needs to know before the first episode."""

    tools: list[tuple[str | None, list[dict[str, Any]]]]
    """The name of each class in its dictionary, or None, with the JSON schemas of its tools."""
    has_reward: bool
    checksum: str


class ToolResult(NamedTuple):
    """What came of a call of a tool."""

    text: str
    """The result or the exception, as TRL writes it for the policy."""
    fault: str = ""
    """What it raised."""
    has_begun: bool = True
    """False if there is no such tool, or the arguments do not fit it. That is not the tool's fault."""
    transient: Transient | None = None
    items: list[str] | None = None
    """A list that a reward may ask for; see `pack_list`."""
    has_image: bool = False


class _Imported(NamedTuple):
    """What every episode inherits from the process that has imported the user's code."""

    generators: list[Any]
    variables: list[Variable]


def max_result_characters(spec: EnvironmentSpec) -> int:
    """How much of a result the learner gets. It is more than is kept, so that no key is cut before it is masked."""
    return 2 * spec.max_tool_result_tokens * MAX_CHARACTERS_PER_TOKEN + 4096


def prepare(spec: EnvironmentSpec) -> None:
    """Import the user's modules. Raises ValueError if that fails."""
    with routing.importing(spec):
        _resolve(spec)
    _imported(*_paths(spec))


def load(spec: EnvironmentSpec) -> tuple[Callable[..., Any], None]:
    """A worker's handler, which takes the name of a method of `Hosted` and its arguments."""
    hosted = Hosted(spec)
    return lambda method, *arguments: getattr(hosted, method)(*arguments), None


class Hosted:
    """One episode, or the description of the user's code."""

    def __init__(self, spec: EnvironmentSpec) -> None:
        self._spec = spec
        self._functions, self._agent, self._factories = _resolve(spec)
        self._state = CarriedState(_imported(*_paths(spec)).variables)
        self._current: Any = None
        self._tools: dict[str, Callable[..., Any]] = {}
        self._runner = asyncio.Runner()  # one loop, because objects keep connections that belong to it

    def describe(self) -> Description:
        """Check the user's code. This loads transformers, so the process should not be used afterwards."""
        spec, tools, has_reward = self._spec, [], False
        checksum = "-".join(map(imports.checksum, _paths(spec)))
        if self._agent is not None:
            self._current = self._new_agent()
            self._run_method()
            return Description([], has_reward=False, checksum=checksum)
        for route in self._factories or [None]:
            self._current = self._new_environment(route)
            self._find_tools()
            tools.append((route, [_schema(name, tool) for name, tool in self._tools.items()]))
            has_reward |= hasattr(self._current, "get_reward")
        return Description(tools, has_reward, checksum)

    def reset(self, route: str | None, row: dict[str, Any], seed: int) -> tuple[str, bool]:
        """Begin the episode. Returns the text to append to the prompt, and whether `is_done` can be asked."""
        self._begin(seed, lambda: self._new_environment(route))
        self._find_tools()
        if self._current is None:
            return "", False
        observation = self._await_if_needed(self._current.reset(**_accepted_keywords(self._current.reset, row)))
        self._state.note_task(self._current)
        if (text := "" if observation is None else as_text(observation)) is None:
            raise CallError(f"returned {observation!r} ({type(observation).__name__}); return text or None")
        return text[:_MAX_CHARACTERS], hasattr(type(self._current), DONE_METHOD)

    def call(self, name: str, arguments: Any, wants_list: bool) -> ToolResult:
        """Call a tool."""
        limit = max_result_characters(self._spec)
        try:
            if name not in self._tools:
                raise ValueError(f"Tool {name} not found.")
            result = self._await_if_needed(self._tools[name](**arguments))
            text = as_text(result)
            text = str(result) if text is None else text
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the policy is told, and may try again
            has_begun = error.__traceback__ is not None and error.__traceback__.tb_next is not None
            text = str({"error": known_keys_masked(str(error))})
            return ToolResult(text[:limit], raised(error), has_begun, as_transient(error))
        items = pack_list(result) if wants_list and isinstance(result, list) else None
        return ToolResult(text[:limit], items=items, has_image=has_image(result))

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
        """Let the agent play an episode. An exception that an outage may have caused is raised."""
        keywords = routing.enter_episode(*access)
        self._begin(seed, self._new_agent)
        run = self._run_method()
        try:
            return result_of(self._await_if_needed(run(data, **_accepted_keywords(run, keywords))))
        except Exception as error:
            if (failure := failure_of(error)) is None:
                raise
            return AgentResult(failure=failure)
        finally:
            self._state.note_task(self._current)

    def advanced(self) -> list[str]:
        """See `CarriedState.advanced`."""
        return self._state.advanced

    def begin_tracing(self, names: list[str]) -> None:
        """See `CarriedState.begin_tracing`."""
        self._state.begin_tracing(names)

    def traces(self) -> dict[str, str]:
        """See `CarriedState.take_traces`."""
        return self._state.take_traces()

    def _begin(self, seed: int, new_instance: Callable[[], Any]) -> None:
        """Make the instance. Its constructor may draw from generators, or make some, so they are seeded around it."""
        seed_episode(seed, _imported(*_paths(self._spec)).generators)
        if self._current is None or not self._state.keeps_instance:
            self._current = new_instance()
        seed_instance(seed, self._current)
        self._state.note_instance(self._current)

    def _new_agent(self) -> Any:
        return self._agent() if inspect.isclass(self._agent) else None

    def _run_method(self) -> Callable[..., Any]:
        run = getattr(self._current, "run", None) if inspect.isclass(self._agent) else self._agent
        if not callable(run):
            raise CallError("has no method run; add async def run(self, data, **kwargs)")
        return run

    def _new_environment(self, route: str | None) -> Any:
        if (factory := self._factories.get(route)) is None:
            return None
        environment = factory()
        if not callable(getattr(environment, "reset", None)):
            raise CallError("has no method reset; add def reset(self, **row)")
        return environment

    def _find_tools(self) -> None:
        chosen = self._current
        # From the class, because looking at the object's members would evaluate its properties.
        names = [name for name, _ in inspect.getmembers(type(chosen), inspect.isfunction) if not name.startswith("_")]
        tools = [(getattr(function, "__name__", ""), function) for function in self._functions]
        tools += [(name, getattr(chosen, name)) for name in names if name not in ("reset", "get_reward")]
        self._tools = dict(tools)
        if twice := [name for name, tool in tools if self._tools[name] is not tool]:
            raise CallError(f"has two tools with the name {twice[0]}; rename one")

    def _await_if_needed(self, result: Any) -> Any:
        return self._runner.run(result) if inspect.isawaitable(result) else result


def _paths(spec: EnvironmentSpec) -> list[str]:
    return [path for path in (*spec.tools, spec.class_, spec.agent) if path]


def _resolve(spec: EnvironmentSpec) -> tuple[list[Callable[..., Any]], Callable[..., Any] | None, _Factories]:
    """The user's functions, agent and classes."""
    functions = [imports.resolve(path, field="spec.environment.tools") for path in spec.tools]
    agent = imports.resolve(spec.agent, field="spec.environment.agent") if spec.agent else None
    return functions, agent, _factories(spec.class_) if spec.class_ else {}


@cache  # in the process that is forked, so that no episode has to search
def _imported(*paths: str) -> _Imported:
    modules = list(dict.fromkeys(module for path in paths for module in imports.user_modules(path)))
    return _Imported(find_generators([*modules, sys.modules]), module_variables(modules))


def _factories(path: str) -> _Factories:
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
