"""Carries an environment's object and its tools' lists from the worker of an episode to that of a reward.

Each attribute or item is pickled by itself, and the learner in between only passes on the text.
"""

import base64
import inspect
import io
import pickle
import pkgutil
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from typing import Any, TypedDict

from gvm_tasks.workers.text import CallError, raised

_MAX_BYTES = 4 * 2**20
"""Size limit for the pickle of one attribute, or of one list."""


class ObjectSnapshot(TypedDict):
    """An object at the end of its episode, as JSON."""

    type: str
    """module:Class"""
    values: dict[str, str]
    """Pickles in Base64, of its attributes and properties, and of the data in its class."""
    failures: dict[str, str]
    """Why other attributes are missing."""
    methods: list[str]


def snapshot_of(environment: object) -> ObjectSnapshot:
    """Pickle an environment's attributes. Properties are evaluated now, as they may need this process's connections."""
    kind = type(environment)
    snapshot = ObjectSnapshot(type=f"{kind.__module__}:{kind.__qualname__}", values={}, failures={}, methods=[])
    attributes = getattr(environment, "__dict__", {})
    for name in dict.fromkeys([*attributes, *(name for name in dir(kind) if not name.startswith("__"))]):
        is_method = name not in attributes and inspect.isroutine(getattr(kind, name, None))
        if is_method and not isinstance(inspect.getattr_static(kind, name, None), cached_property):
            snapshot["methods"].append(name)
            continue
        try:
            value = getattr(environment, name)
        except AttributeError:  # a slot that was never set
            continue
        except Exception as error:  # noqa: BLE001 - a property may raise anything, and no reward may need it
            snapshot["failures"][name] = raised(error)
            continue
        try:
            _Pickler(file := _LimitedFile()).dump(value)
            snapshot["values"][name] = base64.b64encode(file.getvalue()).decode()
        except Exception as error:  # noqa: BLE001 - likewise
            snapshot["failures"][name] = f"({type(value).__name__}) cannot leave its process: pickle {raised(error)}"
    return snapshot


def pack_list(items: Iterable[Any]) -> list[str]:
    """The first items as pickles in Base64, as many as fit into the limit. One that has no pickle becomes its text."""
    packed, size = [], 0
    for item in items:
        try:
            data = pickle.dumps(item)
        except Exception:  # noqa: BLE001 - a user's object may raise anything
            data = pickle.dumps(str(item))
        if (size := size + len(data)) > _MAX_BYTES:
            break
        packed.append(base64.b64encode(data).decode())
    return packed


def unpack_list(packed: Iterable[str]) -> list[Any]:
    """The list that `pack_list` was given."""
    return [pickle.loads(base64.b64decode(item)) for item in packed]


class Restored:
    """A proxy for the environment. Attributes are unpickled, and its class imported, only when a reward needs them."""

    __slots__ = ("_loaded_values", "_snapshot_data")

    def __init__(self, snapshot: ObjectSnapshot) -> None:
        object.__setattr__(self, "_snapshot_data", snapshot)
        object.__setattr__(self, "_loaded_values", {})

    @property  # type: ignore[misc]  # lets isinstance and super() see the user's class
    def __class__(self) -> type:
        with suppress(ImportError, AttributeError, ValueError):  # a class inside a function has no importable name
            user_class: type = pkgutil.resolve_name(self._snapshot_data["type"])
            return user_class
        return Restored

    @property
    def __dict__(self) -> dict[str, Any]:  # type: ignore[override]  # for vars()
        return {name: getattr(self, name) for name in self._snapshot_data["values"]}

    def __setattr__(self, name: str, value: Any) -> None:
        self._loaded_values[name] = value

    def __getattr__(self, name: str) -> Any:
        if name in Restored.__slots__:  # not set yet while the object is being copied
            raise AttributeError(name)
        snapshot, loaded = self._snapshot_data, self._loaded_values
        if name not in loaded and name in snapshot["values"]:
            loaded[name] = pickle.loads(base64.b64decode(snapshot["values"][name]))
        if name in loaded:
            return loaded[name]
        if name in snapshot["failures"]:  # no AttributeError, which getattr would replace by its default
            raise CallError(f"needs the environment's {name}, which {snapshot['failures'][name]}; use get_reward")
        if name in snapshot["methods"]:
            return inspect.getattr_static(self.__class__, name).__get__(self, self.__class__)
        raise AttributeError(f"{snapshot['type']} has no attribute {name!r}")


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        if type(value) is defaultdict and "<" in getattr(value.default_factory, "__qualname__", ""):
            return dict, (), None, None, iter(value.items())  # a lambda cannot be pickled, but the entries can
        return NotImplemented


class _LimitedFile(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _MAX_BYTES:
            raise OverflowError(f"more than {_MAX_BYTES // 2**20} MiB")
        return super().write(data)
