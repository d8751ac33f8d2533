"""Tells whether a response only repeats the expression that a question with choices asks about.

In "Which is equivalent to 2(x+3)?", the question itself has the value of the right choice, so only the form can tell
an answer from a copy. The *form* of an expression is its numbers, letters and operators, without the typesetting.
A response in the form of the choice always counts, so an answer may well occur in its question. So does a value or a
definition from a *premise*, which comes before the asking: "Heads has probability 0.5. What is that of tails?"
"""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from gvm_tasks.rewards.math.formulas import FUNCTIONS

type Form = tuple[str, ...]

_PROSE = re.compile(
    rf"""
    (?<![\\\w^)}}{{+*/-])(?<![+*/^-]\ )(?!(?:{FUNCTIONS})\b)  # a word, but not the ab of "ab + 2"
    [^\W\d_]{{2,}}(?![\w^({{+*/-])(?!\ [+*/^-]\ )
    | [\u0400-\u1fff\u3000-\ud7ff]+ | [.,:;?!](?=\s|$) | \\[()\[\]] | [$\n"“”`？，：]
    """,
    re.VERBOSE,
)
_STRAY_LETTER = re.compile(r"^[^\W\d_] (?=[\w(\\])")
"""An article or a preposition, as in "equivalente a 2(x+3)"."""
_TYPESETTING = re.compile(r"\\(?:[dt]?frac|left|right|cdot|times|text|mathrm|displaystyle)(?![a-z])")
_THOUSANDS = re.compile(r"(?<=\d),(?=\d{3})")
_DEGREES = re.compile(r"\^\{?\\circ\}?")
_SIGNS = str.maketrans({"−": "-", "÷": "/", "√": r"\sqrt ", "²": "^2", "³": "^3", "π": r"\pi "})
_TOKEN = re.compile(rf"\d*\.?\d+|(?<=\\)[a-zA-Z]+|{FUNCTIONS}|[^\W\d_]|[-+/^()=<>!|]")
_QUANTITY = re.compile(r"[^\w.-]?(\d*\.?\d+)(?![abknxyz]\b)(?:[\s\\{}%°.]|[^\W\d_])*")
"""A number with a unit or a noun, but not with a variable."""
_ASKS_FOR_FORM = re.compile(r"(?i)equival|equal|same|simpl|conver|writ|express|represent|\bform\b|\bas an? ")
_CLAUSE_END = re.compile(r"(?<=[.,;?!])\s+|\n|(?<=[。，？])")
_ASKING = re.compile(
    r"""(?ix) [?？] | \b(?:what|which|how|find|compute|calculate|determine|evaluate|solve|choose|select
    |simplify|reduce|factor\w*|expand|convert|(?:re)?write|express|rationali[sz]e)\b"""
)
_REWRITING = re.compile(r"(?i)\b(?:reduce|factor|expand|rationali|lowest|decimal|percent)")
_NUMBER = re.compile(r"(?:- )?(?:[\d.]+|(?P<above>\d{1,30}) / (?P<below>\d{1,30})|(?:\d+ )?(?:sqrt \d+|pi))")
"""The form of a single number, with spaces between its tokens."""
_NAME = re.compile(r"[^\W\d_](?:\([^\W\d_]\))?")
"""What a definition defines, such as y or g(x)."""


def repeats_question(given: str, choice: str, question: str, has_value: Callable[[str], bool]) -> bool:
    """Whether `given`, which has the value of the right `choice`, is the question's expression in its place.

    It may be rearranged or padded, as in 1(3+x)2. `has_value` tells whether a text has the value of the choice.
    """
    form, wanted = _form(given), _form(choice)
    sides = [form, *map(_form, given.split("="))]
    if wanted in sides:
        return False
    is_without_unit = len(form) == 1 and wanted[:1] == form and wanted[1].isalpha()
    if is_without_unit:
        return False
    is_like_choice = any(_parts(side) == _parts(wanted) for side in sides)
    for expression in _expressions(question):
        asked = _form(expression)
        if asked == wanted:
            continue
        if asked == form:
            return True
        if not is_like_choice and _parts(asked) <= _parts(form) and has_value(expression):
            return True
    return False


def _expressions(question: str) -> Iterator[str]:
    """The formulas that a question may ask about. A word problem's numbers are none: they equal an answer by chance."""
    premises, asking = _premises_and_asking(question)
    stated, asked = _formulas(premises), _formulas(asking)
    has_several_numbers = sum(any(map(str.isdigit, piece)) for piece in (*stated, *asked)) > 1
    is_word_problem = has_several_numbers and not _ASKS_FOR_FORM.search(question)
    if not (_ASKS_FOR_FORM.search(asking) or _REWRITING.search(asking)):
        stated = [piece for piece in stated if not _is_only_given(piece, asked)]
    for piece in (*stated, *asked):
        for expression in dict.fromkeys([piece, _STRAY_LETTER.sub("", piece), *piece.split("=")]):
            if len(_form(expression)) > (1 if is_word_problem else 0):
                yield expression.strip()


def _premises_and_asking(question: str) -> tuple[str, str]:
    """A question, divided before the first clause that asks for something. If none does, it has no premises."""
    clauses = _CLAUSE_END.split(question)
    first = next((at for at, clause in enumerate(clauses) if _ASKING.search(clause)), 0)
    return "\n".join(clauses[:first]), "\n".join(clauses[first:])


def _formulas(text: str) -> list[str]:
    """What stands between a text's words."""
    return [piece.strip() for piece in _PROSE.split(text.translate(_SIGNS)) if _form(piece)]


def _is_only_given(premise: str, asked: Sequence[str]) -> bool:
    """Whether a premise's formula is a plain value, or defines something else than what is `asked` for."""
    name, _, definition = premise.rpartition("=")
    name = name.strip()
    if name and (not _NAME.fullmatch(name) or _form(name) in map(_form, asked)):
        return False
    form = _form(definition)
    is_function = bool(name) and any(token.isalpha() and len(token) == 1 for token in form)
    return is_function or _is_plain_value(form)


def _is_plain_value(form: Form) -> bool:
    """Whether a form leaves nothing to work out, as 0.5 and 3/4 do, but not 6/8."""
    number = _NUMBER.fullmatch(" ".join(form))
    if number is None:
        return False
    return not number["below"] or math.gcd(int(number["above"]), int(number["below"])) == 1


def _form(expression: str) -> Form:
    r"""("3", "/", "4") for both 3/4 and \frac{3}{4}, and ("4",) for 4.0 cm."""
    text = re.sub(r"(?<=frac)(\d)(\d)", r"{\1}{\2}", expression.strip()).translate(_SIGNS)
    text = _DEGREES.sub("°", _THOUSANDS.sub("", text))
    text = _TYPESETTING.sub(" ", text).strip().replace("}{", "/").replace(r"\div", "/")
    quantity = _QUANTITY.fullmatch(text)
    tokens = [quantity[1]] if quantity else _TOKEN.findall(text)
    if "/" in tokens or "sqrt" in tokens:  # one spelling has braces where the other has parentheses
        tokens = [token for token in tokens if token not in "()"]
    return tuple(token.rstrip("0").rstrip(".").lstrip("0") if "." in token else token for token in tokens)


def _parts(form: Form) -> Counter[str]:
    """A form without its order."""
    return Counter(token for token in form if token not in "()")
