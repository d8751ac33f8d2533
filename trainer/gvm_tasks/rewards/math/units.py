"""Separates a value from its unit, and decides whether two units agree. Nothing is converted."""

import re
import tomllib
from functools import cache
from pathlib import Path

from gvm_tasks.rewards.math.formulas import FUNCTIONS, WORD
from gvm_tasks.rewards.math.tex import MULTIPLES

CHANGES_VALUE = re.compile(
    rf"(?i)\b(?:(?:{'|'.join(MULTIPLES)}|lakh|crore|(?<!\()dozen)s?|tens|half(?!-)|halves|squared|cubed|factorial"
    r"|root(?: of|$)|(?:third|fourth|fifth|sixth|seventh|eighth|ninth)(?:s|$| of)|\w*(?:te+n|lf|tie|dred|and)ths?"
    r"|power of|\w+ power|plus|minus|divided|than|below|above|not|wrong|(?:times|over) (?:as|the|that|\w+er|[b-z]))\b"
)
"""Words after which a number no longer stands for itself."""

_SYMBOL = r"(?:da|[kMGTmµncdh] ?)?(?:mol|cal|bar|Hz|Pa|eV|Wh|[mgsAKNJWVCFHTLlΩ])|h"
_SHORT = (
    r"[cmkdn]m|[km]g|m[lL]|ft|in|yd|mi|lbs?|oz|hrs?|[mk]ph|mmHg|rpm|sq|cu|cc|[aApP]\.?[mM]"
    r"|USD|EUR|pcs|[KMGT]B|km/h|m/s"
)
_PRIMES = r"'{1,2}|[\"′″]"  # feet and inches, or minutes and seconds
_POWER = r"(?:\^\{-?\d\})?"
_CONSTANT = r"(?:[-\d.,/:+*^{}\[\]\s]|\\(?:frac|sqrt|pi)(?![a-zA-Z]))*(?:[\d}]|\\pi)"
_PHRASE = r"(?:[^\W\d_]|[&'’./ -])*"
_NOUN = rf"[^\W\d_](?:[&.]|-?[^\W\d_]){_PHRASE}[23]?"
_SYMBOLS = rf"(?:{_SYMBOL}){_POWER}(?: ?/ ?(?:{_SYMBOL}){_POWER})*"
_UNITS_AFTER = (
    # After any value, a unit is a sign or is marked as text. After a constant it can also be a word.
    rf"(.+?)\s*((?:(?:%|°(?: ?[CF]\b)?|\\text\{{(?:[^{{}}\d]|\^\{{-?\d\}})*\}}){_POWER}[\s/*]*)+)",
    rf"({_CONSTANT})\s+((?!(?:{FUNCTIONS})\b ?\S)(?:(?:{_SHORT}|per|[^\W\d_]-)\b|{WORD}|[À-ӿ]\w\w){_PHRASE}{_POWER})",
    rf"({_CONSTANT})\s*((?:{_SHORT}){_POWER}|[€£¥₹]|(?:千[米克]|[一-鿿](?<![万亿千百半多或]))[一-鿿]{{0,3}}(?<![上下多半]))",
    rf"(-?[\d.,]*\d) ?(\\\$|{_PRIMES})",
    rf"(-?[\d.]+(?: ?\* ?10\^\{{-?\d+\}})?) ({_SYMBOLS})",  # "3 m" is three metres, and 3m a product
    rf"({_CONSTANT})(?:\s+|(?=\([a-z]{{4}}))[(\[] ?({_SYMBOLS}|°[CF]?|\\\$|%|{_NOUN}|) ?[)\]]",  # "9 (apples)"
)
_FOREIGN_WORDS = re.compile(rf"({_CONSTANT})\s+([A-Za-z]*[À-žά-ỿぁ-힣].*)")  # "12 Kühe" is no product
_CURRENCY = re.compile(r"(-?)\s*(\\\$|[€£¥₹])\s*(?=[\d.\\-])")
_ALTERNATIVE = re.compile(r"^[^(]*\band\b|\b(?:or|maybe|perhaps|if|most|least)\b|\(and |[万亿]")
_SAME_UNIT = {
    "centimeter": "cm", "millimeter": "mm", "kilometer": "km", "meter": "m", "gram": "g", "kilogram": "kg",
    "milligram": "mg", "foot": "ft", "feet": "ft", "inch": "in", "yard": "yd", "mile": "mi", "pound": "lb",
    "ounce": "oz", "second": "s", "sec": "s", "minute": "min", "hour": "h", "hr": "h", "liter": "l", "milliliter": "ml",
    "mph": "mi / h", "kph": "km / h", "usd": "dollar", r"\$": "dollar", "€": "euro", "eur": "euro", "£": "sterling",
    "celsius": "c", "fahrenheit": "f", "newton": "n", "joule": "j", "watt": "w", "volt": "v", "kelvin": "k",
    "ohm": "ω", "hertz": "hz", "mole": "mol", "percent": "%", "°": "degree", "deg": "degree", "radian": "rad",
    "unit": "", "people": "person", "children": "child",
}  # fmt: skip
_FILLERS = {"left", "more", "remaining", "altogether", "total", "each"}
_MEASURES = {*_SAME_UNIT.values(), "/", "day", "week", "month", "year", "cent"} - {"person", "child", "in"}
_LISTED = (
    rf"{_SYMBOL}|{_SHORT}|[%€£¥₹°]|[一-鿿]+|/\w+|(?i:{'|'.join([*_SAME_UNIT, *_FILLERS])}"
    r"|min|rad|atm|gal|tsp|tbsp|amu|psi|yen|yuan|rmb|day|week|month|year|cent|cup|per|every|daily|weekly|monthly|st|nd"
    r"|rd|th|teeth|geese|mice|dice|sheep|deer|cattle|shrimp|salmon|fruit|candy|corn|bread|sushi|staff|money|cash|change"
    r"|degree|dollar|profit|increase|interest|o'clock|\w*men|\w*fish)"
)
_PLURAL = r"(?!(?:[wh]as|t?his|its|does)\b)\w+[^\Wsu]s"
_AFTER_PLURAL = (
    r"of|on|at|to|for|from|by|an?|long|wide|tall|high|away|apart|remain|present|sold|spent|like|have|play|\w+ed"
    r"|around|took|take|(?:possible|available|exist|now|today|ahead|forward|north|south|east|west)(?=\W*$)"
    r"|(?:are|were|will be) (?:possible|needed|required|used|sold|bought|made|eaten|present)"
)
_NUMBERS = ("zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
_NO_UNIT = (
    rf"(?:{'|'.join(_NUMBERS)}|quarter|score|negative|loss|grand|pi)(?:e?s)?|(?<!ordered )pairs(?! of)|fewer|less|short"
    # Multiples and fractions, which would otherwise pass as a plural or as part of a listed unit.
    r"|\w+illi(?:on|ard)(?:th|e)?s?|[mb]il(?:lon|hõ)es|milliers|centaines|cientos|douzaines|docenas|dúzias|tercios"
    r"|\w*(?:déc|sép?t|és)im[ao]s|terços|moitiés|\w+lhões"
    r"|\w+ièmes|lacs|myriads|(?:k|[bm]l?n|[bm]il|mio|mrd)\.? (?:dollars?|euros?|pesos|reais|usd|eur)"
)
_NO_UNIT_WORD = re.compile(rf"(?i)\b(?:{_NO_UNIT})\b")
_KNOWN = re.compile(
    rf".*?(?<![\w'])(?:(?:{_LISTED})(?:e?s)?(?!\w).*|{_PLURAL}(?:[\W\d]*|/\w+\W*|\W+(?:{_AFTER_PLURAL})\b.*))|{_PRIMES}"
)
_PREPOSITION = re.compile(r"(?<=\w) (?:of|pro|am|im|de|di|al|par|por|в|за|на) (?=\w)")


def split_unit(text: str) -> tuple[str, str]:
    """The value and its unit as written, which is "" if there is none."""
    if base := re.fullmatch(r"([\dA-F.]*\d[\dA-F.]*)_\{\(?(?:\\text\{)?\s*(\w+)\s*\}?\)?\}", text):
        return base[1], f"base{base[2]}"
    if currency := _CURRENCY.match(text):
        value, unit = split_unit(text[currency.end() :])
        return (text, "") if re.search(r"\b[KMB]\b", unit) else (currency[1] + value, f"{currency[2]} {unit}")
    if (foreign := _FOREIGN_WORDS.fullmatch(text)) and _is_unit_name(foreign[2]):
        return foreign[1], foreign[2]
    match = next(filter(None, (re.fullmatch(pattern, text) for pattern in _UNITS_AFTER)), None)
    if not match or CHANGES_VALUE.search(text) or _ALTERNATIVE.search(text):
        return text, ""
    return (text, "") if match[2] == "°" and re.search(FUNCTIONS, text) else (match[1], match[2])


def is_known(unit: str, value: str) -> bool:
    """Whether words after a value are a unit: a listed word, or a plural that is last or as in "bags of flour"."""
    unit = re.sub(r"^(?:\\\$|[€£¥₹]|base\w+) ?|\\text", "", unit)
    is_spelt = (value, unit.strip("{( )}")) in ((str(number), word) for number, word in enumerate(_NUMBERS))
    if not unit or is_spelt:
        return True
    return not _NO_UNIT_WORD.search(unit) and (bool(_KNOWN.fullmatch(unit)) or _is_unit_name(unit))


def _is_unit_name(text: str) -> bool:
    """Whether all of its words are in unit_names.toml, apart from prepositions as in "Stunden pro Tag".

    That file has rarer units, and those of other languages. An unlisted word is no unit, as it may change the value.
    """
    text = _PREPOSITION.sub(" ", text)
    words = re.split(r"[\s./*-]+", re.sub(r"\^\{-?\d\}|[{}()]", " ", text).strip(" ."))
    is_multiple = len(words) > 1 and words[0] in ("M", "G")  # 5 M CHF
    return not is_multiple and all(map(_names().fullmatch, words))


@cache
def _names() -> re.Pattern[str]:
    lists = tomllib.loads(Path(__file__).with_name("unit_names.toml").read_text(encoding="utf-8"))
    prefixed, symbols, names = (
        "|".join(entries.split())
        for entries in (lists["prefixed"], lists["symbols"], " ".join(lists["names"].values()))
    )
    return re.compile(f"[fpnµumcdhkMGTP]?(?:{prefixed})|{symbols}|(?i:{names})")


def is_same_unit(first: str, second: str) -> bool:
    """Whether units agree. One may say more, as "red apples" and "cm long" do, but measure nothing else."""
    shorter, longer = sorted((canonical(first), canonical(second)), key=len)
    if not shorter or "".join(shorter) == "".join(longer) or shorter == longer[:1] == ["dollar"]:
        return True
    more = [word for word in longer if word not in shorter]
    is_within = any(longer[at : at + len(shorter)] == shorter for at in range(len(longer)))
    return is_within and bool(more) and not any(word in _MEASURES or word[0] == "^" for word in more)


def canonical(unit: str) -> list[str]:
    """Lower-case words in the singular, with the usual symbols: "square metres per second" is m, ^2, /, s."""
    unit = re.sub(r"\bM(?=(?:Hz|Pa|eV|Wh?|[AJNVΩgms])\b)", "mega", re.sub(r"\\text|[{}.()*]", "", unit)).lower()
    unit = re.sub(r"\b(?:(square|sq)|cubic|cu) ([a-z]+)", lambda m: f"{m[2]}^{2 if m[1] else 3}", unit)
    unit = re.sub(r"\bper\b", "/", re.sub(r"\bper cent\b", "%", unit.replace("tre", "ter").removesuffix("in total")))
    words = [_singular(word) for word in re.findall(r"\^ ?-?\d|[/°%]|[^\s/^°%-]+", unit)]
    if words[:2] in (["degree", "c"], ["degree", "f"], ["dollar", "dollar"]):
        del words[0]
    return [] if words[:1] == [""] else " ".join(word for word in words if word not in _FILLERS).strip("/ ").split()


def _singular(word: str) -> str:
    singular = re.sub(r"(?<=[sxz])es$|(?<=[cs]h)es$|(?<=\w[^s])s$", "", re.sub(r"(?<=\w\w)(?:ies|ie)$", "y", word))
    return _SAME_UNIT.get(word, _SAME_UNIT.get(singular, re.sub(r"(?<=[so])e$", "", singular)))  # "horses" lost an e
