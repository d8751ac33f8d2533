r"""Rewrites TeX and Unicode mathematics in one plain spelling, and leaves what it does not know.

It drops what only changes the look (delimiters, sizes, fonts, colours), and gives every argument its braces:
"$\left(\dfrac12, √3\right)$" becomes "(\frac{1}{2}, \sqrt{3})".
"""

import json
import re
import unicodedata
from typing import Any

from gvm_tasks.rewards.math.digits import ascii_digits

MULTIPLES = {"hundred": 10**2, "thousand": 10**3, "million": 10**6, "billion": 10**9, "trillion": 10**12}
GREEK = {
    unicodedata.name(letter).split()[-1].lower().replace("lamda", "lambda"): letter
    for letter in "αβγδεζηθικλνξπρστυφχψω"
}
"""Greek letters by their names in TeX. µ is also a prefix of units, and stays a character."""

_GREEK_WORD = "[Α-ώ]{0,20}[άέήίόύώ][Α-ώ]*"  # variables have no accents
_TOKEN = re.compile(rf"\\[a-zA-Z]+|\\.|[<>]=|[a-zA-Z]+|{_GREEK_WORD}|\d+(?:\.\d+)?|\s+|.", re.DOTALL)
_REWRITTEN: tuple[tuple[str, Any], ...] = (
    # \frac, \bar and the like in a text whose backslashes were read as escapes, e.g. in a JSON file written by hand.
    (r"\f(?=rac)|[\b](?=ar|inom)|\t(?=ext\{|imes|heta)|\r(?=ight|angle)", lambda m: json.dumps(m[0])[1:-1]),
    (r"\\(?:left|right)(?![a-z])\.?|\\[bB]igg?[lr]?(?![a-z])|\\(?:text)?color\{\w+\}|(?<=\\\\)\[\w+\]", ""),
    (r"(?<=\d)(?:\{,\}|,\\!|\\,) ?(?=\d{3}(?!\d))|\\!|\{([,:])\}|\\mathrm(\{[ei]\})", r"\1\2"),
    (r"\\operatorname\{([a-z]+)\}|\\([lgn]e)q?(?:slant)?(?![a-z])", r"\\\1\2 "),
    (r"(?<!\\)\\ar?(?=(?:sin|cos|tan|cot)h?(?![a-z]))", r"\\arc"),  # SymPy's asin, and the standard's arsinh
    (r"(?<![\w\\])([a-zA-Z])\{(\([^{}()]*\))\}", r"\1\2"),  # f{(x)}, as SymPy writes it
    (r"\\(nabla|partial)\{([a-zA-Z])\}", r"\\\1 \2"),
    (r"\^\s*(?:\{\s*\\circ\s*\}|\\circ)|\\degrees?\b", "°"),
    (r"\^\{((?: ?\\prime)+) ?\}|\^\\prime", lambda m: "'" * m[0].count("prime")),
    (r"(?<=[\w)])\*\*(?=[\w(-])", "^"),
    ("⁻?[⁰¹²³⁴⁵⁶⁷⁸⁹]+", lambda m: f"^{{{unicodedata.normalize('NFKC', m[0])}}}"),
    # A cross product gets a sign that does not parse, because its factors do not commute.
    (r"(?s)\\(?:vec|overrightarrow).*\\(?:vec|overrightarrow)", lambda m: re.sub(r"\\times|×", "⨯", m[0])),
    (r"(?s).+", lambda m: " ".join(_read_until("", _TOKEN.findall(m[0])[::-1]).split())),  # token by token
    (r"_\{\\text\{ ?([A-Za-z]+) ?\}\}", r"_{\1}"),
    (r"(?<=\\log)\(([a-z])\)(?=\)$)", r" \1"),  # O(n \log(n))
    (r"\\overline(?=\{[a-z]\})", r"\\bar"),
    (r"^[ :*]*(?:(?:≈|approximately |about ) ?)?|[\\ .,;:*]+$", ""),
    (r"^(\\text\{)?(?:[Oo]ption|[Cc]hoice)[ *]+(?=(?:\\text\{)?\(?[A-J]\b)", r"\1"),
    (r"^\{([^{}\\]*)\}$|^\\text\{([^{}]*[\d,)][^{}]*)\}$|\^\{(\\text\{(?:st|nd|rd|th)\})\}", r"\1\2\3"),
    (r"^\\\{ ?[a-z] ?(?:∈ ?\\mathbb\{R\} ?)?[|:](.+)\\\}$", r"\1"),
    # 4.5e33 as programs write it. Inside a formula, the e of 2e-1 is Euler's number.
    (r"(?<![\w.])(\d+\.\d+|\d+(?=[eE]\d)|^-?\d+(?=[eE][+-]\d+(?:$| [A-Za-z\\(])))[eE]\+?(-?\d+)\b", r"\1*10^{\2}"),
    (r"(?<![\d.}/])(\d+) (\d+)/(\d+)\b", r"\1\\frac{\2}{\3}"),
    (r"^(-?\d{1,3}) (\d{3})(?: (\d{3}))?(?=$| [A-Za-z(])", r"\1\2\3"),
    *((rf"(?<=\d) ?(?:\\text\{{ ?{word} ?\}}|(\\text\{{)? ?{word}\b)", rf"*{n}\1") for word, n in MULTIPLES.items()),
)
_SPELLINGS = {
    **{letter: rf"\{name}" for name, letter in GREEK.items()},
    **{letter.upper(): rf"\{name.title()}" for name, letter in GREEK.items() if letter in "γδθλξσφψ"},
    r"\varepsilon": r"\epsilon", "ϵ": r"\epsilon", r"\varphi": r"\phi", "ϕ": r"\phi", "ℏ": r"\hbar", "ℓ": r"\ell",
    **dict.fromkeys(["$", r"\(", r"\)", r"\[", r"\]", r"\displaystyle", r"\large", r"\Large", r"\bf"], ""),
    **dict.fromkeys([r"\,", r"\;", r"\:", "\\ ", r"\quad", r"\qquad", "~"], " "),
    r"\lbrace": r"\{", r"\rbrace": r"\}", r"\langle": "(", r"\rangle": ")", r"\varnothing": r"\{\}", "∅": r"\{\}",
    r"\emptyset": r"\{\}", r"\colon": ":", "∶": ":", "pi": r"\pi", "infty": r"\infty", "infinity": r"\infty",
    r"\ge": "≥", r"\le": "≤", r"\ne": "≠", ">=": "≥", "<=": "≤", r"\lt": "<", r"\gt": ">", r"\approx": "≈", "−": "-",
    "–": "-", r"\times": "*", r"\cdot": "*", "×": "*", "·": "*", "⋅": "*", "÷": "/", r"\div": "/",
    "∞": r"\infty", r"\pm": "±", r"\mp": "∓", r"\cup": "∪", r"\cap": "∩", r"\in": "∈", r"\mid": "|",
    r"\lvert": "|", r"\rvert": "|", r"\vert": "|", r"\setminus": "∖", r"\backslash": "∖", r"\%": "%", "％": "%",
    "½": r"\frac{1}{2}", "¼": r"\frac{1}{4}", "¾": r"\frac{3}{4}", "（": "(", "）": ")", "，": ",", "：": ":",
    "μ": "µ", r"\mu": "µ", r"\Omega": "Ω", r"\ldots": "...", r"\cdots": "...", r"\dots": "...", "…": "...",
    "。": ".", r"\checkmark": "", r"\AA": "Å",
}  # fmt: skip


def normalise(text: str) -> str:
    """The text in plain spelling, with single spaces. Raises RecursionError for hundreds of open braces."""
    text = ascii_digits(unicodedata.normalize("NFC", text))
    for pattern, replacement in _REWRITTEN:
        text = re.sub(pattern, replacement, text)
    return text.strip()


def _read_until(closing: str, ahead: list[str]) -> str:
    """Everything up to and including a closing token. A group that is never closed stays so, and does not parse."""
    text = ""
    while ahead and ahead[-1] != closing:
        piece = _read_item(ahead)
        text += f" {piece}" if piece[:1].isalpha() and re.search(r"\\[a-zA-Z]+$", text[-20:]) else piece
    return text + (ahead.pop() if ahead else "")


def _read_item(ahead: list[str]) -> str:
    if (token := ahead.pop()) == "{":
        return token + _read_until("}", ahead)
    if re.fullmatch(r"\\(?:bm|boldsymbol|math(?:bf|sf|tt|it)|underline)", token):
        return _read_argument(ahead)[1:].removesuffix("}")
    if re.fullmatch(r"\\(?:text(?:bf|it|rm|tt|normal)?|mathrm|emph|mbox|rm)", token):
        text = _read_argument(ahead)
        return text[1:-1] if re.fullmatch(r"\{\s*-?[\d.,]*\d\s*\}", text) else rf"\text{text}"
    if command := re.fullmatch(r"\\[dtc]?(frac|binom)", token):
        return (
            rf"\{command[1]}{_read_argument(ahead, single='[0-9a-zA-Z]')}{_read_argument(ahead, single='[0-9a-zA-Z]')}"
        )
    if token in (r"\sqrt", "sqrt", "√"):
        return r"\sqrt" + (_read_until("]", ahead) if ahead[-1:] == ["["] else "") + _read_argument(ahead)
    if token in (r"\vec", r"\overrightarrow"):
        return r"\vec" + _read_argument(ahead)
    if token in ("^", "_", r"\hat", r"\mathbb", r"\overline", r"\pmod"):
        return token + _read_argument(ahead)
    return _SPELLINGS.get(token, token)


def _read_argument(ahead: list[str], single: str = "(?!pi$)[a-zA-Z]") -> str:
    """A command's next argument, in braces. If its token begins with `single`, only the first character counts."""
    while ahead and ahead[-1].isspace():
        ahead.pop()
    if ahead[-1:] == ["("]:  # as programs write it: sqrt(2(x+1))
        text = _read_until(")", ahead)
        while ahead and text.count("(") > text.count(")"):
            text += _read_until(")", ahead)
        return f"{{{text[1:-1]}}}" if text.endswith(")") else text
    if ahead[-1:] in ([], ["{"]):
        return _read_item(ahead) if ahead else ""
    sign = ahead.pop() if len(ahead) > 1 and ahead[-1] == "-" else ""
    if len(ahead[-1]) > 1 and re.match(single, ahead[-1]):
        ahead[-1:] = [ahead[-1][1:], ahead[-1][0]]
    return f"{{{sign}{_read_item(ahead)}}}"
