"""An image as characters, which needs no support from the terminal. Pure."""

import base64
import io

from rich.text import Text

_SIZE = (32, 32)
"""Pixels, of which a character has two."""
_SHADES = "@%#*+=-:. "
"""From dark to light."""


def picture(thumbnail: str, *, indent: int, has_colours: bool) -> Text:
    """The lines of a JPEG file in base64: half blocks in two colours, or else characters of about its darkness."""
    import numpy as np
    from PIL import Image

    try:
        image = Image.open(io.BytesIO(base64.b64decode(thumbnail)), formats=["JPEG"]).convert("RGB")
    except OSError, ValueError, Image.DecompressionBombError:
        return Text(f"{'':{indent}}(damaged)\n")
    image.thumbnail(_SIZE)
    pixels, shown = np.asarray(image), Text()
    for at in range(0, len(pixels), 2):
        shown.append(" " * indent)
        for pair in pixels[at : at + 2].swapaxes(0, 1):
            if has_colours:
                shown.append("▀", f"#{pair[0].tobytes().hex()} on #{pair[-1].tobytes().hex()}")
            else:
                shown.append(_SHADES[int(pair.mean()) * len(_SHADES) // 256])
        shown.append("\n")
    return shown
