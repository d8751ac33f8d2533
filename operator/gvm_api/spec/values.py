"""Kinds of value that several parts of the spec share."""

import re
from typing import Annotated

from pydantic import Field

Positive = Annotated[int, Field(ge=1)]
Fraction = Annotated[float, Field(gt=0, le=1)]

# Limits where a natural one exists, so that the API server can calculate the cost of a validation rule in advance.
Name = Annotated[str, Field(max_length=253)]
"""A name in Kubernetes, on a model hub or in a data set."""

Location = Annotated[str, Field(min_length=1, max_length=4096)]
"""A path or a hub ID."""

Template = Annotated[str, Field(max_length=65536)]
"""A text that may be long."""


def refuse_escapes(name: str, text: str | None) -> None:
    r"""Raise ValueError if a text contains a control character, as YAML makes of \boxed in double quotes."""
    if text is not None and (found := re.search(r"[\x00-\x08\x0b\x0c\x0e-\x1f]", text)):
        raise ValueError(f"{name} contains the control character {found[0]!r}; use single quotes for text with \\")
