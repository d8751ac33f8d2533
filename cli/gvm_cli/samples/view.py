"""A sample as text for the terminal, or as a line of JSON. Pure."""

import base64
import io
import json
import re
from collections.abc import Sequence

from rich.text import Text

from gvm_api.wording import counted
from gvm_cli.records.sample_query import Row
from gvm_cli.records.samples import scores_of, texts_of
from gvm_cli.terminal import printable
from gvm_runs.display.summary import or_dash
from gvm_runs.display.transcript import Part

_STYLES = {"accepted": "bold green", "rejected": "bold red", "timeout": "bold yellow", "error": "bold yellow"}
_LABEL_COLUMNS = 12
_INDENT = " " * (2 + _LABEL_COLUMNS)
_PICTURE_SIZE = (32, 32)
"""Pixels, of which a character has two."""
_SHADES = "@%#*+=-:. "
"""From dark to light."""
# JSON only escapes characters below U+0020.
_CONTROL = re.compile("[\x7f-\x9f\u2028\u2029\ud800-\udfff]")


def sample_text(row: Row, *, has_colours: bool = False) -> Text:
    """A sample in a few lines: its ID and result, then prompt, answer, and the completion or the episode.

    Example:
        train-0448  iteration 16  sample 1  accepted  reward 1  20 tokens
          prompt      12+25=
          answer      37
          completion  2+5+0=7;1+2+0=3;#37
    """
    stage = "pilot sample" if row.get("stage") == "pilot" else "sample"
    number = "–" if row.get("index") is None else row["index"] + 1
    place = f"  iteration {or_dash(row.get('iteration'))}  {stage} {number}  "
    shown = Text.assemble((printable(str(row["prompt_id"])), "bold"), place, _result(row), f"  {_length(row)}\n")
    shown.append(_scores(row))
    return shown.append_text(_images(row, has_colours)).append_text(_texts(texts_of(row)))


def evaluations_text(rows: Sequence[Row], *, start: str = "before training", has_colours: bool = False) -> Text:
    """A held-out prompt, and its responses in several evaluations.

    Example:
        eval-0007  heldout
          prompt      12+25=
          answer      37
        before training  rejected  reward 0  20 tokens
          completion  2+5+0=8;1+2+0=3;#38
        after iteration 20  accepted  reward 1  20 tokens
          completion  2+5+0=7;1+2+0=3;#37
    """
    shown = Text.assemble((printable(str(rows[0]["prompt_id"])), "bold"), f"  {printable(rows[0]['source'])}\n")
    shown.append_text(_images(rows[0], has_colours)).append_text(_texts(texts_of(rows[0])[:2]))
    first = start if rows[-1]["iteration"] else "response"  # gvm eval only has an iteration 0
    for row in rows:
        when = f"after iteration {row['iteration']}" if row["iteration"] else first
        number = f", sample {row['index'] + 1}" if row["sample_size"] > 1 else ""
        shown.append_text(Text.assemble(f"{when}{number}  ", _result(row), f"  {_length(row)}\n"))
        shown.append(_scores(row)).append_text(_texts(texts_of(row)[2:]))
    return shown


def _scores(row: Row) -> str:
    scores = scores_of(row)
    return f"  {printable('  '.join(scores))}\n" if scores else ""


def _images(row: Row, has_colours: bool) -> Text:
    shown = Text()
    for number, image in enumerate(row.get("images") or (), start=1):
        shown.append_text(_labelled_text("image", image["name"] or f"number {number} of the row", _LABEL_COLUMNS))
        shown.append_text(_picture(image["thumbnail"], has_colours))
    return shown


def _picture(thumbnail: str, has_colours: bool) -> Text:
    """The lines of a JPEG file in base64: half blocks in two colours, or else characters of about its darkness."""
    import numpy as np
    from PIL import Image

    try:
        image = Image.open(io.BytesIO(base64.b64decode(thumbnail)), formats=["JPEG"]).convert("RGB")
    except OSError, ValueError, Image.DecompressionBombError:
        return Text(f"{_INDENT}(damaged)\n")
    image.thumbnail(_PICTURE_SIZE)
    pixels, shown = np.asarray(image), Text()
    for at in range(0, len(pixels), 2):
        shown.append(_INDENT)
        for pair in pixels[at : at + 2].swapaxes(0, 1):
            if has_colours:
                shown.append("▀", f"#{pair[0].tobytes().hex()} on #{pair[-1].tobytes().hex()}")
            else:
                shown.append(_SHADES[int(pair.mean()) * len(_SHADES) // 256])
        shown.append("\n")
    return shown


def _result(row: Row) -> Text:
    outcome = row.get("outcome") or "not judged"
    return Text.assemble((outcome, _STYLES.get(outcome, "")), f"  reward {or_dash(row.get('reward'), 'g')}")


def _length(row: Row) -> str:
    length = "– tokens" if row.get("num_tokens") is None else counted(row["num_tokens"], "token")
    reason = row.get("finish_reason") or "stop"
    return length if reason == "stop" else f"{length} ({'cut off' if reason == 'length' else printable(reason)})"


def _texts(parts: Sequence[Part]) -> Text:
    width = max(_LABEL_COLUMNS, *(len(printable(label)) + 2 for label, text in parts if text is not None))
    shown = Text()
    for label, text in parts:
        if text is None:
            shown.append(f"  {printable(label)}\n", "bold")
        else:
            shown.append_text(_labelled_text(printable(label), text, width))
    return shown


def sample_json(row: Row) -> str:
    """A sample as one line of strict JSON, without control characters."""
    text = json.dumps(row, allow_nan=False, ensure_ascii=False)
    return _CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _labelled_text(label: str, value: str, width: int) -> Text:
    """One line next to its label, or several lines below it, each marked with a bar."""
    lines = printable(value).split("\n")
    if len(lines) == 1:
        return Text.assemble((f"  {label:<{width}}", "dim"), lines[0], "\n")
    return Text.assemble((f"  {label}\n", "dim"), *(Text.assemble(("  | ", "dim"), line, "\n") for line in lines))
