"""Reads and changes nested Kubernetes objects, and merges a user's pod template like `kubectl patch`. Pure."""

from pathlib import PurePosixPath
from typing import Any

_REPLACED = ("env", "volumeMounts", "volumes")
"""Lists whose items are replaced as a whole, because the parts of two sources would contradict each other."""


def merge(base: Any, overlay: Any, *, replaces_items: bool = False) -> Any:
    """Merge `overlay` into `base`: mappings by key, lists of named objects by name. Everything else is replaced.

    With `replaces_items`, an object in a list replaces the one of the same name, instead of being merged with it.

    Example:
        merge({"containers": [{"name": "a", "image": "x"}]}, {"containers": [{"name": "a", "tty": True}]})
        gives {"containers": [{"name": "a", "image": "x", "tty": True}]}.
    """
    if isinstance(base, dict) and isinstance(overlay, dict):
        shared = {
            key: merge(base[key], overlay[key], replaces_items=key in _REPLACED) for key in base.keys() & overlay.keys()
        }
        return {**base, **overlay, **shared}
    if _is_named(base) and _is_named(overlay):
        extra = {item_key(item): item for item in overlay}
        merged = [_item(item, extra.pop(item_key(item), None), replaces_items) for item in base]
        return merged + list(extra.values())
    return overlay


def _item(item: dict[str, Any], changes: dict[str, Any] | None, is_replaced: bool) -> Any:
    if changes is None:
        return item
    return changes if is_replaced else merge(item, changes)


def _is_named(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) and "name" in item for item in value)


def item_key(item: dict[str, Any]) -> Any:
    """What identifies an item in a list: its name, or the path of a mount, because a volume can have several."""
    return PurePosixPath(str(item["mountPath"])) if "mountPath" in item else item["name"]


def overlaid(base: object, top: dict[str, Any]) -> dict[str, Any]:
    """Like `merge`, but lists are replaced too."""
    base = base if isinstance(base, dict) else {}
    return base | {key: overlaid(base.get(key), new) if isinstance(new, dict) else new for key, new in top.items()}


def nested(value: object, *path: str) -> Any:
    """The value below these keys. None if one is missing, or if a user has written something other than an object."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value
