r"""Finds the answer that a reply declares: \boxed{...}, "#### ...", "the answer is ..." or <answer>...</answer>.

A reply that declares no answer has none, unless it is a single short line, so a correct intermediate result does not
count. `statements` separates an answer from the words around it, and `equality` decides what it means.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from gvm_tasks.rewards.math import markdown, statements
from gvm_tasks.rewards.math.boxes import Boxes, last_boxes

_ANSWER_IS = re.compile(
    r"""
    \b(?:answer|(?:correct|right)\ (?:option|choice))\b
    (?:  # "answer to the question is", but not "answer makes sense because 9 + 8 is"
        (?:\ ?[,(]|\ (?:to|for|in|of|here|we|I|you|that|which|choice|option|value|rounded|expressed|then|thus|now
            |therefore|overall|really|actually|obtained|found|computed|calculated|after|from|key
            |(?:would\ be|should\ be|must\ be|will\ be|becomes)(?=:))\b)
        [^.\n:=]{0,60}?(?=\bis\b|[:：])
    )?
    [ \t*]*
    (?:(?P<label>[:：=]|\bis\ (?:that|as\ follows)\b)
        |\bis\b(?:,?\ (?:therefore|thus|then|indeed|simply|actually|still|exactly|equal\ to)\b,?)?)
    | (?P<heading>^[^\w\n]{0,12}(?:(?:step\ )?\d+[.):]\ )?(?:final\ )?answer[^\w\n]*$)
    | 答案(?:是|为|[:：])
    """,
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)
# Any words can come between, if this ends a reply that declares nothing else: "The answer modulo 1000 is 17."
_CLOSING_ANSWER = re.compile(
    r"(?i)\banswer\b(?![^.\n:]{0,60}\b(?:because|since|we|need|note|first|let)\b)[^.\n:=]{0,60}?(?:\bis\b|(?P<label>:))"
    r"(?=\s*+(?:[^.\n]|\.\d){1,100}+[.\s]*+\Z)"
)
_STATED_AT_THE_END = re.compile(r"(?:^|[.!] +)The (?:final |correct )?answer is:? (\S.{0,100}?)\.?\Z", re.MULTILINE)
_BEFORE_VALUE = re.compile(r"(?:[:：\s*}]|(?:\$\$|\\\[|```\w*)[ \t]*\n)*")
# "If the answer is 5" and "a common wrong answer is 5" declare nothing, and nor does "Check the answer: 17 - 8 = 9".
_SUPPOSED = re.compile(
    r"(?i)(?:(?:\b(?:if|whether|suppose|assume|assuming)|n[o']t (?:think|believe|true|mean))(?: that)? \w+( final)?"
    r"|\bwrong|\bincorrect) $"
)
_CHECKED = re.compile(r"(?i)\b(?:(?:check|verify|confirm|test)(?:ing)?(?: of)?|explanation of) (?:\w+ )?(?:final )?$")
_SENTENCE_END = re.compile(r"(?<!\bM[rs])(?<!\b[DR][rs])(?<!\bMrs)\.(?:\s|$)|。|$", re.MULTILINE)
_FIRST_STEP = re.compile(r"1[.)] +\S")
_NUMBERED_TITLE = re.compile(r"\d[.):] +([A-Z][a-z]+(?: [^\s.!?]+){0,7}) *$", re.MULTILINE)
_SECOND_STEP = re.compile(r"(?:^|[.:] )\W*2[.)] ", re.MULTILINE)
_INTEGER_OR_LETTER = re.compile(r"\W*?(?:(-?\d+)|([A-J]))[\s$)\\]*")
_LONGEST_BARE = 200  # characters; a longer single line is prose
_MOST_DECLARATIONS = 20  # only the last ones are read, because a model that repeats itself writes thousands


class _Declaration(NamedTuple):
    start: int  # where its answer begins
    is_label: bool = False  # a whole sentence can follow, as after "Answer:"
    is_final: bool = False
    refers_back: bool = False  # as "this answer is" does


def readings(reply: str) -> list[str]:
    """The ways to read the declared answer, such as with and without a remark. Empty if there is none."""
    _, tag, tagged = reply.replace("\r\n", "\n").rpartition("<answer>")
    text = tagged.partition("</answer>")[0]
    if boxes := last_boxes(text):
        return _correction_readings(boxes, text) or boxes.readings * boxes.is_whole
    if (declared := _declared_readings(text)) is not None:
        return declared
    line = markdown.plain(text).strip()
    if not line or "\n" in line or len(line) > _LONGEST_BARE or line.startswith("#"):
        return []
    bare = [line] if statements.is_cut_off(line) else statements.without_remark(line)
    return (_declared_readings(f"Final answer: {text}") or []) if tag else bare


def expected_answer(answer: str) -> str:
    """The answer in a data set's answer field, which may contain a whole solution ("... The answer is 42.")."""
    answer = inside_tags(answer)
    boxes = last_boxes(answer)
    if boxes and boxes.readings:
        return boxes.readings[0]
    answer = after_hashes(answer)
    return stated[1] if (stated := _STATED_AT_THE_END.search(answer.rstrip())) else answer


def single_letter(answer: str) -> str:
    """The capital letter of an answer such as "B" or "(b)". Empty for any other answer."""
    letter = re.fullmatch(r"\(?([A-Za-z])[).]?", answer.strip())
    return letter[1].upper() if letter else ""


def inside_tags(answer: str) -> str:
    """The content of a reference's last <answer>...</answer>. Other references stay as they are."""
    tagged = re.match(r"(?is).*<answer>(.*?)</answer>", answer)
    return (tagged and tagged[1].strip()) or answer


def after_hashes(answer: str) -> str:
    """What a solution in the form of GSM8K ("... #### 42") gives as its answer. Other answers stay as they are."""
    starts = markdown.after_answer_hashes(answer)
    return answer[starts[-1] :].partition("\n")[0].strip() if starts else answer


def _correction_readings(boxes: Boxes, text: str) -> list[str]:
    r"""The readings of "the answer is 6" after \boxed{5}. Other forms may only restate the box, as 0.33 does 1/3."""
    later = _declared_readings(text[boxes.end :]) or []
    boxed = _INTEGER_OR_LETTER.fullmatch(boxes.readings[0]) if boxes.readings else None
    restated = next(filter(None, map(_INTEGER_OR_LETTER.fullmatch, later)), None)
    if restated and restated[2] and boxes.readings and not (boxed and boxed[2]):
        return [*boxes.readings, restated[2]]  # the value in a box, and then the letter of its choice
    is_other = boxed and restated and boxed.lastindex == restated.lastindex and boxed.groups() != restated.groups()
    return later if is_other else []


def _declared_readings(marked_up: str) -> list[str] | None:
    """The readings of the last declaration that is more than a comment on an earlier one. None without any."""
    text, candidates, earlier = markdown.plain(marked_up), None, ""
    # "#### The answer is 42" is one declaration.
    hashed = [at for at in markdown.after_answer_hashes(text) if not _ANSWER_IS.search(text[at:].partition("\n")[0])]
    declarations = [*map(_Declaration, hashed), *_find_declarations(text, _ANSWER_IS)] or _find_declarations(
        text, _CLOSING_ANSWER
    )
    for start, is_label, is_final, refers_back in sorted(declarations)[-_MOST_DECLARATIONS:]:
        end = next(_SENTENCE_END.finditer(text, start)).start()
        statement, rest = text[start:end].strip(), text[end:]
        is_new = is_label and statements.has_value(statement)
        if not statement or (earlier and not is_new and statements.is_comment(statement, earlier, refers_back)):
            continue
        earlier, candidates = statement, statements.without_remark(statement)
        emphasised = markdown.emphasised(marked_up.split("\n")[text.count("\n", 0, start)])
        # "Answer: Tom has 5 apples. He buys" begins a solution.
        is_own_line = "\n" in text[:start].strip() and rest.startswith(".\n")
        is_conclusion = is_final or not is_label or is_own_line or not re.search(r"\d|\w\s*\Z", rest)
        if is_label or statements.begins_with_value(statement):
            candidates += statements.value_in_sentence(statement, emphasised, needs_emphasis=not is_conclusion)
        if re.fullmatch(r"\d+!", statement) and rest.startswith("."):  # a factorial, and no exclamation
            candidates = [statement]
        if statements.is_retraction(rest, of=statement):
            candidates = []
    return candidates


def _find_declarations(text: str, announcement: re.Pattern[str]) -> Iterator[_Declaration]:
    for match in announcement.finditer(text):
        before = text[max(0, match.start() - 40) : match.start()]
        is_verb = announcement is _ANSWER_IS and before.lower().split()[-1:] == ["to"]  # "To answer this, x is 60"
        if _SUPPOSED.search(before) or ((is_verb or _CHECKED.search(before)) and match[0].lower() != "answer is"):
            continue
        gap = next(_BEFORE_VALUE.finditer(text, match.end()))
        if _FIRST_STEP.match(text, gap.end()) and ("\n" in gap[0] or _SECOND_STEP.search(text, gap.end())):
            continue
        is_label = match.lastgroup is not None or ":" in gap[0]
        title = _NUMBERED_TITLE.match(text, gap.end())
        if not text.startswith("#", gap.end()) and not (is_label and title and not statements.is_afterword(title[1])):
            is_final = "final" in (before[-6:] + match[0]).lower()
            yield _Declaration(gap.end(), is_label, is_final, bool(re.search(r"(?i)\b(?:this|that) $", before)))
