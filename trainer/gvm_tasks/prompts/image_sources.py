"""Finds the image that a cell stands for: bytes, a file, a data: URL, or a URL on a host that the job allows."""

import base64
import binascii
import reprlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from gvm_api.errors import SpecError
from gvm_tasks.images.image import Image

_KEYS = ("bytes", "image", "image_url", "url", "path", "base64")
"""Where `datasets`, transformers, OpenAI and verl put an image in an object. The first that has a value counts."""
_BASE64_STARTS = ("iVBORw0KGg", "/9j/", "UklGR", "R0lGOD")
"""How PNG, JPEG, WebP and GIF files begin in base64."""


def source_in(value: Any) -> Any:
    """The bytes or the text in a cell or in a part of a message. None if it has none."""
    if isinstance(value, dict):
        return next((source for key in _KEYS if (source := source_in(value.get(key)))), None)
    return value


def is_inline(source: Any) -> bool:
    """Whether the source is the content of a file, rather than its location."""
    return isinstance(source, bytes) or (isinstance(source, str) and source.startswith(("data:", *_BASE64_STARTS)))


def is_url(source: Any) -> bool:
    """Whether the source has to be downloaded."""
    return isinstance(source, str) and source[:8].lower().startswith(("http://", "https://"))


def read_image(value: Any, *, folders: Sequence[Path], download: Callable[[str], Path], max_pixels: int) -> Image:
    """Read and check an image. A relative path is looked for in `folders`.

    Raises:
        ValueError: it is missing or unusable. The message continues a sentence that starts with row and column.
    """
    source = source_in(value)
    if not isinstance(source, str | bytes):
        raise SpecError("", f"contains {reprlib.repr(value)}", "give an image as a path, a URL, or {bytes, path}")
    name = str((isinstance(value, dict) and value.get("path")) or "") if is_inline(source) else str(source)
    name = name.partition("?")[0] if "://" in name else name  # a signed URL's query is a credential
    try:
        if isinstance(source, str) and is_url(source):
            source = download(source)
        elif isinstance(source, str):
            source = _decode_base64(source) if is_inline(source) else _find_file(source, folders)
        return Image.of(source, max_pixels=max_pixels, name=name)
    except ValueError as error:
        image = f"the image {name[:200]!r}, which" if name else "an image that"
        raise SpecError.wrapping(error, context=f"has {image} ") from error


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text.rpartition(",")[2])
    except binascii.Error as error:
        raise SpecError("", f"is not valid base64 ({error})", "write it again") from error


def _find_file(text: str, folders: Sequence[Path]) -> Path:
    scheme = text.partition("://")[0].lower() if "://" in text else ""
    if scheme not in ("", "file"):
        raise SpecError("", f"has the scheme {scheme}, which is not supported", "download it, and give its path")
    path = unquote(urlsplit(text).path) if scheme else text.strip()
    tried = list(dict.fromkeys(folder / spelling for folder in folders for spelling in (path, path.replace("\\", "/"))))
    try:
        return next(file.absolute() for file in tried if file.is_file())
    except (StopIteration, OSError) as error:
        raise SpecError(
            "", f"does not exist (looked for {str(tried[0].absolute())[:400]})", "correct its path"
        ) from error
