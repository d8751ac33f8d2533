"""The forms in which a response can give its answer, those that prompts ask for, and the pattern that finds them."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

_BOX_OPENING = r"\\boxed\{(?:\\text\{)?"
_BALANCED = r"(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})"
_LONGEST_ANSWER = 1000
"""A limit in characters, which keeps a pattern fast on a response that repeats an opening thousands of times."""
_ANSWER_WORD = re.compile(
    r"(?i)(?<![a-z])(?:answer|ans|solution|result|final|verdict|antwort|endantwort|lösung|ergebnis|réponse|résultat"
    r"|respuesta|resposta|risposta|antwoord|odpowiedź|cevap|jawaban)e?(?![a-z])|ответ|答案|回答|答え|정답|उत्तर"
)
_BOX = re.compile(r"(?i)(?P<denial>(?:\bnot|n't|\bnever|\bwithout|\bno) (?:\w+ ){0,2}\W{0,2})?\\+boxed\b|\bboxed\{")
_HASHES = re.compile(r"""(?m)(?<=[ "'`“‘])####(?![#.])|^#### *(?:-?\d[\d,.]*|[<\[{].*) *$""")
_TAGS = re.compile(r"</[\w -]{2,30}>|\[/\w{2,30}\]|<\|?end_\w+\|?>|<\w+>(?= tags?\b)")
_DOUBLED = re.compile(r"(\[\[|<{2,3})(?:[A-DX]|\.{3}|(?:your |final )*answer)(\]\]|>{2,3})")
_JSON_KEY = re.compile(r"""[{,]\s*["'](\w+)["']\s*:""")
_LABEL = re.compile(
    r"(?P<label>(?i:(?:the )?(?:final |correct )?answer is:? )"
    r"|(?:(?i:final |correct |réponse )?\b[^\W\d\u3040-\u9fff]+|(?:最终)?答案|答え|回答)(?: ?[:：] ?| = ))"
    r"\**(?P<bracket>\(?)"
    r"""(?:["'`”’](?![\w\n])|<[^<>\n/]{1,50}>|[{\[$][^"'\d]|\.{3}|…|[XN]\b|[A-Z_]{5,}|[Yy]our |followed )"""
)
"""A label before a placeholder, or at the end of a quotation."""
_BLANK = re.compile(r"<(?!think|reason)(\w+)>\s*\.{3}\s*</\1>|(\w+: |=> )(?:<\w+>|\[\w+ or \w+\]|X')")
"""Tags or a label with nothing but a placeholder. The last of them is for the answer, unless a form names that."""
_LEAST_SHARE = 0.02
"""Questions contain such things too, so a form only counts if it recurs."""


class Form(NamedTuple):
    """The text before and after an answer. Without any text after it, the answer ends with its line."""

    before: str = ""
    after: str = ""

    def around(self, answer: str) -> str:
        """A response with this answer."""
        return f"{self.before}{answer}{self.after}"

    @property
    def innermost(self) -> Form:
        """The box, if this is a box inside another form."""
        return BOX if self.before.endswith(BOX.before) else self


BARE = Form()
BOX = Form("\\boxed{", "}")
HASHES = Form("#### ")


def pattern_for(forms: Sequence[Form]) -> str:
    """A pattern that captures the answer in any of these forms. Empty if the whole response is the answer."""
    forms = list(dict.fromkeys(form.innermost for form in forms))
    if set(forms) <= {BARE}:
        return ""
    if forms == [BOX]:
        return rf"{_BOX_OPENING}({_BALANCED}*)\}}"
    if forms == [HASHES]:
        return "#### (.+)"
    if len(forms) == 1 and forms[0].after.endswith(">"):
        return f"(?s){_literal(forms[0].before)}(.*?){_literal(forms[0].after)}"
    openings, closing = [_opening(form) for form in forms if form.before], _any_of([*map(_closing, forms)])
    start = f".*{_any_of(openings)}" if openings else ""
    start = f"(?:{start})?" if 0 < len(openings) < len(forms) else start
    return rf"(?is)\A{start}[\s*]*+({_BALANCED if BOX in forms else '.'}{{1,{_LONGEST_ANSWER}}}?)[ *]*+{closing}"


def _opening(form: Form) -> str:
    if form == BOX:
        return _BOX_OPENING
    if key := re.fullmatch(r'\{(".+"): "', form.before):
        return rf'{_literal(key[1])}\s*:\s*"?'
    return re.sub(r"[ ]?[:：]$", r"[\\s*]*[:：]", _literal(form.before.strip(" *") or form.before))


def _closing(form: Form) -> str:
    if form == BARE:
        return r"\s*\Z"
    if form.after == '"}':
        return r'"|\s*\}'
    return rf"\s*{_literal(form.after)}" if form.after.strip("*") else r"\n|\Z"


def _any_of(patterns: Sequence[str]) -> str:
    return f"(?:{'|'.join(dict.fromkeys(patterns))})"


def _literal(text: str) -> str:
    """Like `re.escape`, but leaves spaces and other harmless characters readable."""
    return re.sub(r"[][\\.^$*+?{}()|]", r"\\\g<0>", text)


def recurring_forms(prompts: Sequence[str]) -> set[Form]:
    """The forms that enough prompts show."""
    counts = Counter(form for prompt in prompts for form in set(_shown_forms(prompt)))
    return {form for form, count in counts.items() if count >= _LEAST_SHARE * len(prompts)}


def requested_form(prompt: str, recurring: Collection[Form]) -> Form | None:
    """The form that a prompt asks for, or None. If it asks for a box and another form, the box goes inside."""
    forms = [form for form in _shown_forms(prompt) if form in recurring]
    other = next((form for form in forms if form != BOX), None)
    if BOX in forms:
        return Form(other.before + BOX.before, BOX.after + other.after) if other else BOX
    return other


def _shown_forms(prompt: str) -> Iterator[Form]:
    if any(not box["denial"] for box in _BOX.finditer(prompt)):
        yield BOX
    named = []
    for tag in _TAGS.findall(prompt):
        opening = tag.replace("/", "").replace("end_", "begin_", 1)
        named.append(Form(opening, tag if tag != opening else f"</{tag[1:]}"))
    named += [Form(f'{{"{key}": "', '"}') for key in _JSON_KEY.findall(prompt)]
    for line in _LABEL.finditer(prompt):
        label = line["label"] + " " * line["label"].endswith(":")
        named.append(Form(label + line["bracket"], ")" if line["bracket"] else ""))
    yield from (form for form in named if _ANSWER_WORD.search(form.before))
    yield from (Form(*marks) for marks in _DOUBLED.findall(prompt))
    if _HASHES.search(prompt):
        yield HASHES
    for tag, label in _BLANK.findall(prompt)[-1:]:
        yield Form(f"<{tag}>", f"</{tag}>") if tag else Form(label)
