"""Recognises rarer units, and those of other languages. An unlisted word is no unit, as it may change the value."""

import re
import tomllib
from functools import cache
from pathlib import Path

_PREPOSITION = re.compile(r"(?<=\w) (?:of|pro|am|im|de|di|al|par|por|в|за|на) (?=\w)")


def is_unit_name(text: str) -> bool:
    """Whether all of its words are in unit_names.toml, apart from prepositions as in "Stunden pro Tag"."""
    text = _PREPOSITION.sub(" ", text)
    words = re.split(r"[\s./*-]+", re.sub(r"\^\{-?\d\}|[{}()]", " ", text).strip(" ."))
    is_multiple = len(words) > 1 and words[0] in ("M", "G")  # 5 M CHF
    return not is_multiple and all(map(_pattern().fullmatch, words))


@cache
def _pattern() -> re.Pattern[str]:
    lists = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
    prefixed, symbols, names = (
        "|".join(entries.split())
        for entries in (lists["prefixed"], lists["symbols"], " ".join(lists["names"].values()))
    )
    return re.compile(f"[fpnµumcdhkMGTP]?(?:{prefixed})|{symbols}|(?i:{names})")
