"""Calls a user's loss or advantage in the learner's own process, with the arguments that it names."""

import traceback
from collections.abc import Collection
from typing import Any, NoReturn

from gvm_api.errors import InvalidInputError
from gvm_tasks.workers.imports import resolve_in_learner, signature_of
from gvm_tasks.workers.text import UserCodeError, raised


class _FunctionError(InvalidInputError, UserCodeError):
    """The function has raised an exception, which a restart would not change."""


class UserFunction:
    """The function that `field` names as "package.module:function". It may take any of the `offered` arguments.

    Raises:
        ValueError: it cannot be imported, or needs another argument.
    """

    def __init__(self, name: str, *, field: str, offered: Collection[str]) -> None:
        self._name, self._field = name, field
        self._function = resolve_in_learner(name, field=field)
        parameters = signature_of(self._function).parameters.values()
        by_name = [param for param in parameters if param.kind not in (param.VAR_POSITIONAL, param.VAR_KEYWORD)]
        if unknown := [param.name for param in by_name if param.name not in offered and param.default is param.empty]:
            self.refuse(f"needs the argument {unknown[0]!r}", f"take any of {', '.join(offered)}")
        takes_all = any(param.kind is param.VAR_KEYWORD for param in parameters)
        self._taken = set(offered) if takes_all else {param.name for param in by_name} & set(offered)

    def __call__(self, **arguments: Any) -> Any:
        """Call the function. Raises InvalidInputError if it fails, unless memory ran out."""
        try:
            return self._function(**{name: arguments[name] for name in self._taken})
        except (Exception, SystemExit) as error:
            if isinstance(error, MemoryError) or type(error).__name__ == "OutOfMemoryError":
                raise
            user_frames = traceback.extract_tb(error.__traceback__)[1:2]
            place = "".join(f" (line {frame.lineno} of {frame.filename})" for frame in user_frames)
            raise _FunctionError(self._field, f"{self._name} {raised(error)}{place}", "correct it") from error

    def refuse(self, problem: str, fix: str) -> NoReturn:
        """Raise InvalidInputError. `problem` continues a sentence that starts with the function's name."""
        raise InvalidInputError(self._field, f"{self._name} {problem}", fix)
