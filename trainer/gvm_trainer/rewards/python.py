"""The `python` reward: a function written by the user, given as "package.module:function"."""

import importlib
import inspect
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

from gvm_trainer.checksums import sha256
from gvm_trainer.rewards import thinking

_ANSWERS = "[answer]"
_INSTALLED = "site-packages"
_FIX = 'write "package.module:function", with the package on PYTHONPATH'


class PythonReward:
    """Calls function(completion, answer), which returns a float or a bool.

    Only its path is sent to workers, so that any callable works. A worker imports the module when it starts, which does
    not count towards a sample's time limit.

    Raises:
        ValueError: the path is missing, cannot be imported, or does not name a plain callable.
    """

    def __init__(self, path: str | None, include_thinking: bool = True) -> None:
        if path is None:
            raise ValueError(f"reward.function: is missing, and type python needs it; {_FIX}")
        self._path = path
        self._include_thinking = include_thinking
        self._function = _resolve(path)

    def check_signature(self) -> None:
        """Raise a ValueError that names the fix if the function cannot be called as function(completion, answer)."""
        _check_signature(self._path, self._function)

    def checksum(self) -> str:
        """Read the user's files, which may be edited while a run is stopped. Looks at every loaded module."""
        return "-".join(sha256(file) for file in _own_files(self._path.partition(":")[0]))

    def __reduce__(self) -> tuple[type["PythonReward"], tuple[str, bool]]:
        return PythonReward, (self._path, self._include_thinking)

    def __call__(self, completion: str, answer: Any) -> object:
        """Score one completion."""
        return self._function(completion if self._include_thinking else thinking.reply(completion) or "", answer)


def _own_files(module_name: str) -> list[Path]:
    """The module's file and those of the modules beside it that are loaded. None of a module in an archive."""
    file = Path(getattr(sys.modules[module_name], "__file__", None) or "")
    if not file.is_file():
        return []
    folder = file.parents[module_name.count(".") + (file.name == "__init__.py")]  # from which it was imported
    if folder.name == _INSTALLED:
        folder /= module_name.partition(".")[0]
    others = [module for name, module in [*sys.modules.items()] if not name.startswith("gvm_")]
    loaded = [Path(path) for other in others if (path := getattr(other, "__file__", None))]
    beside = {p for p in loaded if p.is_relative_to(folder) and _INSTALLED not in p.relative_to(folder).parts}
    return sorted({file, *filter(Path.is_file, beside)})


def _resolve(path: str) -> Callable[[str, Any], object]:
    module_name, _, function_name = path.partition(":")
    if not module_name or not function_name:
        raise ValueError(f"reward.function: {path!r} is not a function's name; {_FIX}")
    try:
        with redirect_stdout(sys.stderr):  # `gvm score` writes its results to standard output
            module = importlib.import_module(module_name)
    except (Exception, SystemExit) as error:  # importing a user's module may raise anything
        cause = " ".join(f"{type(error).__name__}: {error}".split())
        raise ValueError(
            f"reward.function: {module_name!r} in {path!r} cannot be imported ({cause}); {_FIX}"
        ) from error
    function = getattr(module, function_name, None)
    if not callable(function):
        raise ValueError(f"reward.function: {module_name!r} has no function {function_name!r}; {_FIX}")
    if inspect.iscoroutinefunction(function):
        raise ValueError(f"reward.function: {path!r} is async; write a plain function, which may call asyncio.run")
    return function  # type: ignore[no-any-return]  # results are checked at each call


def _check_signature(path: str, function: Callable[..., object]) -> None:
    try:
        signature = inspect.signature(function, follow_wrapped=False)
        if all(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in signature.parameters.values()):
            named = inspect.signature(function)  # behind a decorator, which may add arguments
        else:
            named = signature
    except (TypeError, ValueError):  # some functions written in C do not tell
        return
    name, names = path.partition(":")[2], list(named.parameters)
    takes_columns = any(each.kind is each.VAR_KEYWORD for each in named.parameters.values())
    try:
        signature.bind("", "")
        fault = ""
    except TypeError as error:
        fault = str(error)
    if names[:1] == ["data_source"] and (fault or "solution_str" in names):
        call = f'{name}("", completion, answer{", {}" if "extra_info" in names else ""})'
        fix = f"that is verl's signature; name a wrapper instead: def reward(completion, answer): return {call}"
    elif "completions" in names and (fault or takes_columns):
        lists = {"prompts": '[""]', "completions": "[completion]"}
        needed = [n for n, p in named.parameters.items() if p.default is p.empty and p.kind is not p.VAR_KEYWORD]
        call = f"{name}({', '.join(f'{each}={lists.get(each, _ANSWERS)}' for each in needed)})[0]"
        fix = f"that is TRL's signature; name a wrapper instead: def reward(completion, answer): return {call}"
    elif fault:
        fix = f"{fault}; write def {name}(completion, answer), and give other parameters a default"
    else:
        return
    shown = ", ".join(
        str(each.replace(annotation=each.empty, default=each.empty)) for each in named.parameters.values()
    )
    raise ValueError(f"reward.function: {path!r} takes ({shown}), but is called as function(completion, answer): {fix}")
