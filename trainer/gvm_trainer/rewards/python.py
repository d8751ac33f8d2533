"""The `python` reward: a function written by the user, given as "package.module:function"."""

import importlib
import inspect
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path

from gvm_trainer.checksums import sha256

_INSTALLED = "site-packages"
_FIX = 'write "package.module:function", with the package on PYTHONPATH'


class PythonReward:
    """Calls function(completion, answer), which returns a float or a bool.

    Only its path is sent to workers, so that any callable works. A worker imports the module when it starts, which does
    not count towards a sample's time limit.

    Raises:
        ValueError: the path is missing, cannot be imported, or does not name a plain callable.
    """

    def __init__(self, path: str | None) -> None:
        if path is None:
            raise ValueError(f"reward.function: is missing, and type python needs it; {_FIX}")
        self._path = path
        self._function = _resolve(path)

    def checksum(self) -> str:
        """Read the user's files, which may be edited while a run is stopped. Looks at every loaded module."""
        return "-".join(sha256(file) for file in _own_files(self._path.partition(":")[0]))

    def __reduce__(self) -> tuple[type["PythonReward"], tuple[str]]:
        return PythonReward, (self._path,)

    def __call__(self, completion: str, answer: str) -> object:
        """Score one completion."""
        return self._function(completion, answer)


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


def _resolve(path: str) -> Callable[[str, str], object]:
    module_name, _, function_name = path.partition(":")
    if not module_name or not function_name:
        raise ValueError(f"reward.function: {path!r} is not a function's name; {_FIX}")
    try:
        with redirect_stdout(sys.stderr):  # `gvm score` writes its results to standard output
            module = importlib.import_module(module_name)
    except Exception as error:  # importing a user's module may raise anything
        raise ValueError(
            f"reward.function: {module_name!r} in {path!r} cannot be imported ({type(error).__name__}: {error}); {_FIX}"
        ) from error
    function = getattr(module, function_name, None)
    if not callable(function):
        raise ValueError(f"reward.function: {module_name!r} has no function {function_name!r}; {_FIX}")
    if inspect.iscoroutinefunction(function):
        raise ValueError(f"reward.function: {path!r} is async; write a plain function, which may call asyncio.run")
    return function  # type: ignore[no-any-return]  # results are checked at each call
