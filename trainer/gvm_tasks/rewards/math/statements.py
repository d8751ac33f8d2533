"""Separates a declared answer from the words around it: "17, since 9 + 8 = 17", "The club has 61 members".

Words that could change the value, or offer a second one, are never dropped.
"""

import re
import unicodedata
from collections.abc import Sequence

from gvm_tasks.rewards.math.units import CHANGES_VALUE

_SEPARATOR = re.compile(
    r"[,;:] |，| [-–] | ?— ?| (?=because\b|since\b|as\b|and\b|[(\[（])|(?<=[\w$%)])!(?: (?=[A-Z])|$)"
)
# A remark that begins so explains the answer, whatever numbers it contains.
_REASON = re.compile(r"\W*(?:because|since|which|as(?! well)|given|i\.e|that is|rounded|not \W*\d|因为)", re.IGNORECASE)
# These offer a second answer, or attach a condition.
_DOUBT = re.compile(
    r"(?i)\b(?:or|maybe|perhaps|possibly|but|no|not|wait|actually|other|also|as well|unless|(?<!know )if|wrong"
    r"|incorrect)\b|^\((?:for|when) |\?"
)
_NUMBER_WORD = (
    r"\b(?:zero|one|two|three|four|five|six|seven|eight|nine|ten|eleven|twelve|\w+teen|(?:twen|thir|for|fif|six|seven"
    r"|eigh|nine)ty|hundred|thousand|million)\b"
)
# A formula between delimiters, or a number with its sign, currency, percent or degrees.
_VALUE = re.compile(
    r"(?<![\w^.])(?:\$[^$\s][^$]*?(?<!\s)\$(?!\d)|\\\(.+?\\\)|-?(?:\\?\$|[€£])?-?"
    r"(?:\d+ (?=\d+/\d))?\.?\d(?:[\d,.:/]*\d)?(?: ?\\?%|°[CF]?)?)"
)
has_value = re.compile(rf"\d|\\[a-z]|{_NUMBER_WORD}|\b[A-HJ]\b|\(I\)").search  # a number, formula or choice
begins_with_value = re.compile(r"[^\w\\]*(?:\d|\\|[A-Za-z]\b(?! [a-z]{2}))").match
_APPROVAL = re.compile(
    r"(?:\w+ly |indeed |also |still )?(?:correct|right|consistent|reasonable|plausible|valid|verified|confirmed"
    r"|accurate|complete|unique|in line|the same|as expected|based|obtained|derived|found)\b"
)
_DENIAL = re.compile(
    r"(?i)\b(?:no|not|none|nothing|neither|wrong|incorrect|invalid|false|different|unknown|undefined|impossible|infinit\w+"
    r"|cannot|actually|something)\b|n't"
)
_IS_WRONG = r"(?:(?: is|'s| was) (?:wrong|incorrect|impossible)|(?: is not|'s not| can(?:not|'t) be) (?:right|correct))"
# What puts another value in an answer's place: "so it must be 6", "or maybe 6".
_CORRECTION = re.compile(
    r"(?im)\b(?:(?:it|answer) (?:must|should|has to) be|(?:actually|correction|but|maybe|perhaps|kidding|I meant?)"
    rf"(?:\W+it(?: is|'s))?)[,:]? (?P<value>{_VALUE.pattern}|\(?(?-i:[A-HJ])\b)(?: [a-z]+)?(?:[.)!]*$|[.)!]+\s)"
)
_SECOND_THOUGHT = re.compile(r"[\s.,]*(?:wait|actually|hmm|oops|sorry|correction)\b.{0,80}", re.IGNORECASE)
is_afterword = re.compile(  # it speaks of an answer that has been given, as a check or a farewell does
    r"(?i)\b(?:answer|check|verif|confirm|indeed|correct|consistent|matches|note\b|explanation|hope|thank|done|question)"
    r"|^\W*(?:because|since|this|that)\b"
).search
is_cut_off = re.compile(r"(?:[,=+(]|\b(?:the|an?|of|to|by|and|so|then|because|since|which|is|are|we|get))\Z").search
_RETRACTION = re.compile(
    rf"(?i)[\s.,]*(?:(?:wait|actually|hmm|oops|sorry|but)\W+)*(?:no[,.!]"
    rf"|or,? (?:maybe |perhaps )?\W?(?:\d|[A-J]\b)|(?:which|that|this){_IS_WRONG})"
)
# In a sentence, these words and all signs make a number a bound, an operand or a label.
_QUALIFIER = re.compile(
    r"(?i)\b(?:least|most|between|over|under|up to|except|twice|double|negative|divisible|step|equation|part|case"
    r"|question|problem|let)\b| [-/] |[^\w\s,.;:'’()!/—-]"
)
_OPERAND = re.compile(r"\b(?!total|cost|price|profit|loss|average|length|height|area|speed|rate)\w+ of $")
_VARIABLE = re.compile(r"(?:\$|\\\() ?[A-Za-z] ?(?:\$|\\\))")
_LISTED = re.compile(r"(?:,| and| to) $|(?:,|,? and| to) \W*\d")
# The words that may be a unit, so that "5 minutes" is not taken for 5 hours.
_UNIT = re.compile(r"^(?: (?!(?:in|of|to|at|on|as|by|a|an|is|are|the|for|and|than) )[^\W\d_][\w/^]*){0,3}")
_LONGEST_SENTENCE = 1000  # characters


def without_remark(statement: str) -> list[str]:
    """The statement itself and what comes before each remark in it. "8!" can mean 40320 or, as an exclamation, 8."""
    if len(statement) > _LONGEST_SENTENCE:
        return [statement]
    readings = [statement, statement := _without_decoration(statement)]
    for separator in _SEPARATOR.finditer(statement):
        answer, remark = statement[: separator.start()], statement[separator.end() :]
        is_exclamation = separator[0].startswith("!") and not is_retraction(remark, of=answer)
        if is_exclamation or _is_remark(remark, answer):
            readings.append(_without_decoration(answer))
        elif restated := re.fullmatch(r"\((?:or )?([^()]*\d[^()]*)\)", remark):
            readings.append(f"{answer} = {restated[1]}")  # "0.5 (or 1/2)" is right if both are
    return list(dict.fromkeys(readings))


def value_in_sentence(sentence: str, emphasised: Sequence[str], *, needs_emphasis: bool) -> list[str]:
    """The only value of a sentence, or its only emphasised one, with the word after it. Empty if there is any doubt."""
    if len(sentence) > _LONGEST_SENTENCE:
        return []
    sentence = _VARIABLE.sub("it", _without_decoration(sentence))
    words = _VALUE.sub("0", sentence)
    if _DOUBT.search(words) or _DENIAL.search(words) or is_cut_off(sentence):
        return []
    values = list(_VALUE.finditer(sentence))
    marked = [part_values[0] for part in emphasised if len(part_values := _VALUE.findall(part)) == 1]
    chosen = [value for value in values if value[0] in marked]
    is_only = len(values) == 1 and not needs_emphasis and not re.search(_NUMBER_WORD, words)
    if len({value[0] for value in chosen}) != 1 and not is_only:
        return []
    value = (chosen or values)[0]
    before, after = sentence[: value.start()], sentence[value.end() :]
    # Emphasis tells which number is meant, so then only its neighbours matter.
    context = " ".join([*before.rpartition("=")[2].split()[-2:], "0", *after.split()[:2]]) if chosen else words
    is_operand = _QUALIFIER.search(context) or CHANGES_VALUE.search(context) or _OPERAND.search(before)
    is_listed = _LISTED.match(after) or (_LISTED.search(before[-5:]) and _VALUE.search(before))
    is_step = re.search(r"\b(?:so|then|thus|therefore)\b.*\d", after)
    if is_operand or is_listed or is_step or re.match(r"\w|-\d| ?\((?!\w{2})", after):
        return []
    return [value[0] + _UNIT.findall(after)[0]]


def is_comment(statement: str, on: str, refers_back: bool) -> bool:
    """Whether "the answer is <statement>" only says something about an earlier answer, as "correct" or "even" do."""
    if _APPROVAL.match(statement):
        return not _APPROVAL.search(on.split()[0])  # "valid" replaces "invalid"
    if _DENIAL.search(statement) or not statement.isascii():
        return False
    if refers_back and len(statement.split()) > 2:
        return True
    # One value is a new answer ("probably 18"), and several are an explanation ("the sum of 9 and 8").
    num_values = len(_VALUE.findall(statement)) or int(bool(has_value(statement)))
    is_new = num_values == 1 or begins_with_value(statement) or re.search(r"=|\b(?:or|between)\b", statement)
    return bool(has_value(on)) and not is_new


def is_retraction(rest: str, *, of: str) -> bool:
    """Whether the text after an answer begins by taking it back: "No, wait", "Or maybe 6", "Actually, it is 6"."""
    doubt = _SECOND_THOUGHT.match(rest)
    return bool(_RETRACTION.match(rest) or (doubt and (_corrects(doubt[0], of) or is_cut_off(rest.rstrip()))))


def _corrects(remark: str, answer: str) -> bool:
    if re.search(rf"(?:^\W*(?:which|that|this)|(?<![\w.-]){re.escape(answer)}){_IS_WRONG}", remark):
        return True
    answer_words = re.findall(r"\w+", answer)
    return any(
        part not in answer_words for new in _CORRECTION.finditer(remark) for part in re.findall(r"\w+", new["value"])
    )


def _is_remark(remark: str, answer: str) -> bool:
    if not answer or answer.count("(") > answer.count(")") + answer.count("]") or _corrects(remark, answer):
        return False
    if not remark or _REASON.match(remark):
        return True
    is_bracketed = re.fullmatch(r"[(\[（](?:[^()]|\([^()]*\))*[)\]）]", remark)
    if _DOUBT.search(remark) or CHANGES_VALUE.search(remark) or not re.search(r"[^\W\d_]{3}", remark):
        return False
    if is_bracketed:
        return not remark[1:].startswith(("and ", "\\"))
    has_other_value = has_value(_VALUE.sub(lambda value: "" if value[0] in _VALUE.findall(answer) else "0", remark))
    # After words, as in "red, green and blue", more words are more of the answer.
    return bool(begins_with_value(answer)) and not has_other_value and len(remark.removeprefix("and ").split()) > 1


def _without_decoration(text: str) -> str:
    """Without the emoji and check marks at its ends, quotation marks around it, and the end of a \\text{ around it."""
    if text.count("}") > text.count("{"):
        text = re.sub(r"\.?\}[\s$]*(?:\\[\])])?$", "", text)
    symbols = {c for c in text if c >= "\u2190" and unicodedata.category(c) in ("So", "Mn", "Cf")} - {*"❌✗✘℃℉"}
    text = text.strip("".join(symbols) + " ∎…").removesuffix(" ####")
    return text[1:-1] if len(text) > 2 and text[0] + text[-1] in ('""', "''", "“”") else text
