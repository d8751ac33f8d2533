"""An image file, and the pixels that learner and servers get from it: upright, in RGB, and within a size."""

import hashlib
import io
import math
import warnings
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

import PIL.Image
from PIL import ExifTags, UnidentifiedImageError
from PIL.Image import Transpose

MOST_PIXELS = 64_000_000
"""A larger image is refused unread, because a small file can take gigabytes when it is decoded."""
MOST_BYTES = 2**27

_FORMATS = ("PNG", "JPEG", "WEBP", "GIF", "BMP", "TIFF")
_UPRIGHT = {
    2: Transpose.FLIP_LEFT_RIGHT,
    3: Transpose.ROTATE_180,
    4: Transpose.FLIP_TOP_BOTTOM,
    5: Transpose.TRANSPOSE,
    6: Transpose.ROTATE_270,
    7: Transpose.TRANSVERSE,
    8: Transpose.ROTATE_90,
}
"""What undoes each EXIF orientation. Orientations 5 to 8 swap width and height."""
_THUMBNAIL = (256, 256)


@dataclass(frozen=True, slots=True)
class Image:
    """An image that has been checked. Images with the same content and size are equal."""

    digest: str
    """SHA-256 of the file."""
    size: tuple[int, int]
    """Width and height of `pixels`."""
    source: bytes | Path = field(compare=False, repr=False)
    name: str = field(default="", compare=False)
    """Its path or URL as the row has it. Empty if it has none."""

    @classmethod
    def of(cls, source: bytes | Path, *, max_pixels: int, name: str = "") -> Self:
        """Read and decode a file once.

        Raises:
            ValueError: it is damaged, too large, or no image. The message continues a sentence about the file.
        """
        data = _read(source)
        try:
            with _open(data) as opened:
                width, height = opened.size
                if width * height > MOST_PIXELS:
                    raise PIL.Image.DecompressionBombError
                opened.draft(None, (1, 1))  # a JPEG is read to its end, but decoded at an eighth of its size
                opened.load()
                if opened.format == "TIFF":  # Pillow turns these itself
                    width, height = opened.size
                elif _orientation(opened) >= 5:
                    width, height = height, width
                mode = opened.mode
        except PIL.Image.DecompressionBombError as error:
            raise ValueError(f"has more than {MOST_PIXELS:,} pixels; scale it down") from error
        except UnidentifiedImageError as error:
            raise ValueError(f"is damaged, or is not one of {', '.join(_FORMATS)}; replace it") from error
        except (OSError, SyntaxError, ValueError, EOFError) as error:
            raise ValueError(f"is damaged ({error}); replace it") from error
        if mode in ("F", "I"):
            raise ValueError("has 32-bit or signed pixels, whose range is unknown; save it with 8 or 16 bits")
        scale = min(1.0, math.sqrt(max_pixels / (width * height)))
        size = (max(1, int(width * scale)), max(1, int(height * scale)))
        return cls(hashlib.sha256(data).hexdigest(), size, source, name)

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the content instead of the path, because another rank's node may not have the file."""
        return type(self), (self.digest, self.size, self._data(), self.name)

    def pixels(self) -> PIL.Image.Image:
        """The image as the model gets it. What is transparent becomes white, and an animation its first frame."""
        with _open(self._data()) as opened:
            opened.draft(None, (2 * max(self.size),) * 2)  # a large JPEG is decoded at a part of its size
            upright = opened.copy()
            if opened.format != "TIFF" and (orientation := _orientation(opened)) in _UPRIGHT:
                upright = upright.transpose(_UPRIGHT[orientation])
        if upright.mode.startswith("I;16"):  # `convert` would cut off the values above 255
            upright = upright.convert("I").point(lambda value: value / 257)
        if upright.has_transparency_data:
            upright = PIL.Image.alpha_composite(PIL.Image.new("RGBA", upright.size, "white"), upright.convert("RGBA"))
        rgb = upright.convert("RGB").resize(self.size, PIL.Image.Resampling.BICUBIC)
        rgb.info.clear()
        return rgb

    def png(self) -> bytes:
        """`pixels` as a file that leaves nothing to the reader's interpretation."""
        return _encode(self.pixels(), "PNG", compress_level=1)

    def thumbnail(self) -> bytes:
        """A JPEG file of at most 256 × 256 pixels."""
        small = self.pixels()
        small.thumbnail(_THUMBNAIL)
        return _encode(small, "JPEG")

    def _data(self) -> bytes:
        if isinstance(self.source, bytes):
            return self.source
        data = self.source.read_bytes()
        if hashlib.sha256(data).hexdigest() != self.digest:
            raise OSError(f"{self.source} has changed since the run began; restore it")
        return data


def _read(source: bytes | Path) -> bytes:
    try:
        if (len(source) if isinstance(source, bytes) else source.stat().st_size) > MOST_BYTES:
            raise ValueError(f"has more than {MOST_BYTES >> 20} MiB; scale it down")
        return source if isinstance(source, bytes) else source.read_bytes()
    except OSError as error:
        raise ValueError(f"cannot be read: {error.strerror}") from error


def _open(data: bytes) -> PIL.Image.Image:
    with warnings.catch_warnings(action="ignore", category=PIL.Image.DecompressionBombWarning):  # our limit is lower
        return PIL.Image.open(io.BytesIO(data), formats=_FORMATS)


def _orientation(image: PIL.Image.Image) -> int:
    """The EXIF orientation. `ImageOps.exif_transpose` would rewrite other tags too, which fails for some cameras."""
    orientation = image.getexif().get(ExifTags.Base.Orientation)
    return orientation if isinstance(orientation, int) and orientation in _UPRIGHT else 1


def _encode(image: PIL.Image.Image, kind: str, **options: int) -> bytes:
    file = io.BytesIO()
    image.save(file, kind, **options)
    return file.getvalue()
