"""Turns what a tool returns into what the policy reads and what a TRL reward gets, inside a worker process."""

from typing import Any

_IMAGE_TYPES = ("image", "image_url", "input_image")
_IMAGE_KEYS = {"image", "image_url", "url", "path", "base64", "data", "source"}
_OTHER_KEYS = {"type", "detail", "mimeType", "mime_type"}


def as_text(value: Any) -> str | None:
    """Text, or the text of a list of parts such as {"type": "text", "text": "…"}. Otherwise None."""
    if isinstance(value, list) and value and all(isinstance(p, dict) and p.get("type") == "text" for p in value):
        return "\n".join(str(part.get("text", "")) for part in value)
    return value if isinstance(value, str) else None


def has_image(value: Any) -> bool:
    """Whether a value is or lists a picture, or a message's part with one. A record about a picture is not one."""
    if isinstance(value, list | tuple):
        return any(map(_is_image, value))
    return _is_image(value)


def _is_image(value: Any) -> bool:
    if not isinstance(value, dict):
        return _is_picture(value)
    kind, keys = value.get("type"), value.keys() - _OTHER_KEYS
    is_part = isinstance(kind, str) and kind in _IMAGE_TYPES and bool(keys) and keys <= _IMAGE_KEYS
    return is_part or any(map(_is_picture, value.values()))


def _is_picture(value: Any) -> bool:
    return any(kind.__module__ == "PIL.Image" and kind.__name__ == "Image" for kind in type(value).__mro__)
