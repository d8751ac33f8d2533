"""Separates a value from its unit, and decides whether two units agree. Nothing is converted."""

import re

CHANGES_VALUE = re.compile(
    r"\b(?:(?:hundred|thousand|million|billion|trillion|lakh|crore|(?<!\()dozen)s?|half(?!-)|halves|squared|cubed"
    r"|factorial|root(?: of|$)"
    r"|(?:third|fourth|fifth|sixth|seventh|eighth|ninth|tenth|hundredth|thousandth)(?:s|$| of)|power of|\w+ power"
    r"|plus|minus|divided|than|below|above|not|wrong"
    r"|(?:times|over) (?:as|the|that|\w+er|[b-z]))\b",
    re.IGNORECASE,
)
"""Words after which a number no longer stands for itself."""

_NUMBER = r"-?(?:\d[\d,]*(?:\.\d+)?|\d+:\d\d|\.\d+|\d+/\d+|\d*\s*\\frac\{\d+\}\{\d+\})"
_CONSTANT = r"(?:[-\d.,/:+^{}\s]|\\(?:frac|sqrt|pi|times|cdot)(?![a-zA-Z]))*(?:[\d}]|\\pi)"
_POWER = r"(?:\s*\^\s*\{?-?\d\}?)?"
_CURRENCY = re.compile(r"^(-?)\s*(\\\$|[€£¥₹])\s*(?=[\d.\\-])")
_PERCENT = re.compile(r"\s*(?:\\?%|\\text\{\s*(?:percent|\\?%)\s*\}|\bper ?cent|\((?:\\?%|percent)\))$")
_BASE = re.compile(r"^(\d+)_\{?(?:\\text\{)?\s*(\w+)\s*\}{0,2}$")
_DEGREES = r"(?:\^\s*\{?\s*\\circ\s*\}?|\\degrees?(?![a-zA-Z]))"
# After any value, a unit is marked as text or is a degree sign. After a constant it can also be a word.
_SET_UNIT = re.compile(
    rf"^(.+?)\s*((?:(?:{_DEGREES}(?:\s*[CF](?![a-zA-Z]))?|\\text\{{(?:[^{{}}\d]|\^\{{?-?\d\}}?)*\}}){_POWER}[\s/]*)+)$"
)
# Units in letters that can also be variables have to be separated from the number: "3 m" is three metres, 3m is 3·m.
_SYMBOL = r"(?:da|[kMGTmµncdh]|\\mu ?)?(?:mol|cal|bar|Hz|Pa|eV|Wh|\\Omega|[mgsAKNJWVCFHTLlΩ])|h"
_SYMBOLS = rf"(?:{_SYMBOL}){_POWER}(?: ?/ ?(?:{_SYMBOL}){_POWER})*"
_SPACED_UNIT = re.compile(rf"^(-?(?:\d[\d,]*(?:\.\d+)?|\.\d+)(?: ?\\times 10\^\{{-?\d+\}})?) ({_SYMBOLS})$")
_SHORT_UNIT = r"cm|mm|km|dm|nm|kg|mg|ml|mL|ft|in|yd|mi|lb|lbs|oz|hr|hrs|mph|kph|rpm|sq\.?|[aApP]\.?[mM]\.?|of"
_CODE = r"USD|EUR|pcs|[KMGT]B"
# Three letters are a word, and no product or function, if they have a vowel.
_WORD = r"[^\W\d_]{4,}|[^\W\d_]+-[^\W\d_]+|(?!sin|cos|tan|cot|log|exp|mod|abc|[ab]xy)(?=[a-z]{0,2}[aeiou])[a-z]{3}"
_WORDS = rf"(?:{_SHORT_UNIT}|{_CODE}|{_WORD})(?:[ /-][^\W\d_]+){{0,3}}{_POWER}"
_ANY_NAME = r"(?!(?:sin|cos|tan|cot|log|ln)\b)[^\W\d_](?:[^\W\d_]|&)(?:[^\W\d_]|[&'’./ -])*[23]?"
_BRACKETED = rf"{_SYMBOLS}|{_DEGREES}[CF]?|\\\$|{_ANY_NAME}"
_UNITS_AFTER = (
    _SET_UNIT,
    re.compile(rf"^({_CONSTANT})\s+({_WORDS})$"),
    re.compile(rf"^({_NUMBER})((?:cm|mm|km|kg|mg|ml|ft|mph|km/h|m/s){_POWER})$"),
    _SPACED_UNIT,
    re.compile(rf"^({_CONSTANT})\s*([€£¥₹]|[\u4e00-\u9fff]{{1,4}}(?<![万亿千百]))$"),
    # As in ASDiv: "9 (apples)".
    re.compile(rf"^({_CONSTANT})(?:\s*\(({_WORDS})\.?\)|\s+[(\[] ?({_BRACKETED}|) ?[)\]])$"),
)
_ALTERNATIVE = re.compile(r"^[^(]*\band\b|\b(?:or|maybe|perhaps)\b|\(and |[万亿]")
_MEGA = re.compile(r"(?<![A-Za-z])M(?=(?:Hz|Pa|eV|Wh?|[JNVΩ])(?![A-Za-z]))")
_SAME_UNIT = {
    "centimeter": "cm", "centimetre": "cm", "millimeter": "mm", "millimetre": "mm", "kilometer": "km",
    "kilometre": "km", "meter": "m", "metre": "m", "gram": "g", "kilogram": "kg", "milligram": "mg", "foot": "ft",
    "feet": "ft", "inch": "in", "yard": "yd", "mile": "mi", "pound": "lb", "ounce": "oz", "second": "s", "sec": "s",
    "minute": "min", "hour": "h", "hr": "h", "liter": "l", "litre": "l", "milliliter": "ml", "millilitre": "ml",
    "unit": "", "mph": "mi / h", "kph": "km / h", "usd": "dollar", r"\$": "dollar", "€": "euro", "eur": "euro",
    "£": "sterling", "celsius": "c", "fahrenheit": "f", "newton": "n", "joule": "j", "watt": "w", "volt": "v",
    "kelvin": "k", "ohm": "ω", "hertz": "hz", "mole": "mol", "people": "person", "children": "child",
}  # fmt: skip
_FILLERS = {"left", "more", "remaining", "altogether", "total"}
_MEASURES = {*_SAME_UNIT.values(), "/", "day", "week", "month", "year", "cent", "degree"} - {"person", "child"}


def split_unit(text: str) -> tuple[str, str]:
    """Value and canonical unit, which is "" if there is none. In a list, the last unit counts for all: "5, 12 cm"."""
    value, unit = _split_last_unit(text)
    if not unit or "," not in value:
        return value, unit
    parts = [_split_last_unit(part.strip()) for part in value.split(",")]
    is_repeated = all(each == unit for _, each in parts[:-1])
    return (", ".join(part for part, _ in parts) if is_repeated else value), unit


def is_same_unit(first: str, second: str) -> bool:
    """Whether canonical units agree. One may say more, as "red apple" and "cm long" do, but measure nothing else."""
    shorter, longer = sorted((first.split(), second.split()), key=len)
    more = [word for word in longer if word not in shorter]
    if first.replace(" ", "") == second.replace(" ", ""):
        return True
    is_within = any(longer[at : at + len(shorter)] == shorter for at in range(len(longer)))
    return is_within and bool(more) and not any(word in _MEASURES - {"in"} or word[0] == "^" for word in more)


def _split_last_unit(text: str) -> tuple[str, str]:
    if percent := _PERCENT.search(text):
        return text[: percent.start()], "%"
    if base := _BASE.match(text):
        return base[1], f"base{base[2]}"
    if currency := _CURRENCY.match(text):
        return currency[1] + split_unit(text[currency.end() :])[0], _canonical(currency[2])
    unit = next(filter(None, (pattern.match(text) for pattern in _UNITS_AFTER)), None)
    if unit and not CHANGES_VALUE.search(text) and not _ALTERNATIVE.search(text):
        value, name = (group for group in unit.groups() if group is not None)
        return value, _canonical(name)
    return text, ""


def _canonical(unit: str) -> str:
    """Lower-case words in the singular, with the usual symbols: "square metres per second" is "m ^2 / s"."""
    unit = re.sub(_DEGREES, " degree ", re.sub(r"\\mu ?", "µ", unit).replace(r"\Omega", "Ω"))
    unit = _MEGA.sub("mega", re.sub(r"\\text|[{}.()]", "", unit)).lower()
    unit = re.sub(r"\b(?:(square|sq)|cubic|cu) ([a-z]+)", lambda m: f"{m[2]}^{2 if m[1] else 3}", unit)
    words = [_singular(word) for word in re.findall(r"\^ ?-?\d|/|[^\s/^-]+", re.sub(r"\bper\b", "/", unit))]
    if words[-2:] == ["in", "total"]:
        del words[-2:]
    if words[:1] == [""]:  # "units" and "square units"
        return ""
    if words[:2] in (["degree", "c"], ["degree", "f"]):
        del words[0]
    return " ".join(word for word in words if word not in _FILLERS).strip("/ ")


def _singular(word: str) -> str:
    singular = re.sub(r"(?<=[sxz])es$|(?<=[cs]h)es$|(?<=\w[^s])s$", "", re.sub(r"(?<=\w\w)(?:ies|ie)$", "y", word))
    stem = re.sub(r"(?<=[so])e$", "", singular)  # "horses" has lost its e, and "tomatoes" has not
    return _SAME_UNIT.get(word, _SAME_UNIT.get(singular, stem))
