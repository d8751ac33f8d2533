"""Imports what a job names as "package.module:name"."""

import importlib
import inspect
import os
import sys
from annotationlib import Format
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from gvm_api import env
from gvm_api.errors import SpecError
from gvm_runs.disk.checksums import sha256
from gvm_tasks.workers.credentials import safe_to_record
from gvm_tasks.workers.text import UserCodeError

_INSTALLED = "site-packages"
_FIX = 'write "package.module:function", with the package on PYTHONPATH'


def resolve(path: str, *, field: str) -> Callable[..., Any]:
    """Import the function or class that `path` names.

    The user's folder goes first on the import path, also for processes that the user's code starts.

    Raises:
        ValueError: it cannot be imported, or is not callable. The message starts with `field`.
    """
    if (folder := os.environ.get(env.WORKER_PATH)) and sys.path[0] != folder:
        sys.path.insert(0, folder)
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [folder, os.environ.get("PYTHONPATH")]))
    return _import_callable(path, field=field)


def _import_callable(path: str, *, field: str) -> Callable[..., Any]:
    module_name, _, name = path.partition(":")
    if not module_name or not name:
        raise SpecError(field, f"{path!r} is not a function's name", _FIX)
    try:
        target = getattr(importlib.import_module(module_name), name, None)  # a lazy module imports only now
    except (Exception, SystemExit) as error:  # importing a user's module may raise anything
        cause = " ".join(safe_to_record(f"{type(error).__name__}: {error}").split())
        raise UserCodeError(field, f"{module_name!r} in {path!r} cannot be imported ({cause})", _FIX) from error
    if not callable(target):
        raise SpecError(field, f"{module_name!r} has no function {name!r}", _FIX)
    return target  # type: ignore[no-any-return]  # results are checked at each call


def resolve_in_learner(path: str, *, field: str) -> Callable[..., Any]:
    """`resolve` outside a worker. The user's folder then goes last in `sys.path`, so it shadows no library."""
    folder, before = os.environ.get(env.WORKER_PATH), list(sys.path)
    if not folder:
        return _import_callable(path, field=field)
    sys.path.insert(0, folder)
    try:
        return _import_callable(path, field=field)
    finally:
        sys.path.remove(folder)
        sys.path += [] if folder in before else [folder]


def checksum(path: str) -> str:
    """Checksum of the user's files, which may be edited while a run is stopped. Call it after `resolve`."""
    return "-".join(sha256(file) for file in _user_files(path.partition(":")[0]))


def user_modules(path: str) -> list[ModuleType]:
    """The modules of the files that `checksum` reads."""
    files = set(map(str, _user_files(path.partition(":")[0])))
    return [module for module in list(sys.modules.values()) if getattr(module, "__file__", None) in files]


def _user_files(module_name: str) -> list[Path]:
    """The module's file and those of the modules beside it that are loaded. Empty for a module in an archive."""
    file = Path(getattr(sys.modules[module_name], "__file__", None) or "")
    if not file.is_file():
        return []
    folder = file.parents[module_name.count(".") + (file.name == "__init__.py")]  # from which it was imported
    if folder.name == _INSTALLED:
        folder /= module_name.partition(".")[0]
    modules = [module for name, module in [*sys.modules.items()] if not name.startswith("gvm_")]
    loaded = [Path(path) for loaded_module in modules if (path := getattr(loaded_module, "__file__", None))]
    beside = {p for p in loaded if p.is_relative_to(folder) and _INSTALLED not in p.relative_to(folder).parts}
    return sorted({file, *filter(Path.is_file, beside)})


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """The signature of a user's function, whose type hints may name what only a type checker imports."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
