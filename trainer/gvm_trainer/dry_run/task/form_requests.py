"""Finds the form of the answer that a prompt asks for.

A prompt asks for a form by showing it: a box, a pair of tags, a label before a placeholder, or a key in JSON. Questions
contain such things too, so a form only counts if it recurs in many rows, as instructions do.
"""

import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence

from gvm_trainer.dry_run.task.forms import BARE, BOX, HASHES, Form

_ANSWER_WORD = re.compile(
    r"(?i)(?<![a-z])(?:answer|ans|solution|result|final|verdict|antwort|endantwort|lösung|ergebnis|réponse|résultat"
    r"|respuesta|resposta|risposta|antwoord|odpowiedź|cevap|jawaban)e?(?![a-z])|ответ|答案|回答|答え|정답|उत्तर"
)
_OTHER_WORD = re.compile(
    r"(?i)th(?:ink|ought)|reason|scratch|analy|expla|step|work|confiden|tool|search|information|context|document"
    r"|question|example|instruction|code|image|video|audio|\b(?:form|format|follows|this|with|as|like|line)\W*$"
)
"""Names of the parts of a prompt or a response that are not its answer."""
_PLACEHOLDER = (
    r"<[^<>\n/][^<>\n]{0,50}>|\{[^{}\n]{1,50}\}|\[[^][\n]{1,50}\]|\$[A-Za-z_]{2,}\b|\.{3}|…"
    r"|(?<![A-Za-z])(?:X{1,3}|N|LETTER|NUMBER|YOUR_\w+|[Yy]our (?:final )?answer(?: here)?)(?![A-Za-z])"
)
_WORD = r"[^\W\d\u3040-\u9fff]+"
_ANY_WORD = r"[\u3040-\u9fff]{2}|[^\s\u3040-\u9fff]+"
_MARK = r"[<\[]\S{1,40}?[>\]]|[^\w\s$\\'\"`]{2,4}"
_BOX = re.compile(r"(?i)(?P<denial>(?:\bnot|n't|\bnever|\bwithout|\bno) (?:\w+ ){0,2}\W{0,2})?\\+boxed\b|\bboxed\{")
_HASHES = re.compile(r"""(?m)(?<=[ "'`“‘])####(?![#.])|^#### *(?:-?\d[\d,.]*|[<\[{].*) *$""")
_TAGS = re.compile(r"(?s)(<([^\W\d][\w -]{0,30})>)(.{0,200}?)(</\2>)|(\[(\w{2,30})\])(.{0,200}?)(\[/\6\])")
_LONE_TAG = re.compile(
    r"(?i)(?<![:：=#>] )(?<![:：=<])<(answer)>|<(\w+)> tags?\b"
)  # in "Answer: <answer>" it is no tag
_BETWEEN = re.compile(rf"between [\"'`]?({_MARK})[\"'`]? and [\"'`]?({_MARK})")
_BEGIN_AND_END = re.compile(r"(?s)(<\|?(?:begin|start)(\w+)\|?>).{0,200}?(<\|?end\2\|?>)")
_DOUBLED = re.compile(
    r"(\[\[|<{2,3}|\*\*|【)(?:[A-DX]|\.{3}|(?:your |final )*(?:answer|choice|letter))(\]\]|>{2,3}|\*\*|】)"
)
_MARKER = re.compile(r"""\b(?:after|with|word|prefix) ["'`]?([A-Z][A-Z_]+:|[#=>@~-]{2,3})(?=["'`.,]| [a-z]|\s*$)""")
_QUOTED = re.compile(r"""(?<![A-Za-z\d])(?:"([^"\n]{2,80})"|'([^'\n]{2,80})'|[`“‘「«„]([^`”’」»“\n]{2,80})[`”’」»“])""")
_LABELLED = re.compile(
    rf"(?P<label>(?i:(?:the )?(?:final |correct )?answer is:? )"
    rf"|(?:(?i:final |correct )?\b{_WORD}|(?:最终)?答案|答え|回答)"
    rf" ?[:：] ?)\**(?P<bracket>\(?) ?(?P<placeholder>{_PLACEHOLDER})"
)
_PHRASE = re.compile(rf"((?!####)[^<{{]+?)(?:{_PLACEHOLDER})(\W*?)[.。]?")
_JSON_KEY = re.compile(r"""[{,]\s*["'](\w+)["']\s*:\s*(?:"[^"\n]{0,60}"|[^,}\n]{0,60})""")
_ALONE = re.compile(
    r"(?i)\bnothing else|\b(?:answer|reply|respond|output|return|give|write)\b[^.?\n]{0,30}"
    r"\b(?:only|just|(?:one|a single) (?:word|letter|number))\b"
)
_ABOUT_FORM = re.compile(
    r"(?i)\b(?:format(?:ted)?|wrap(?:ped)?|enclosed?|surround(?:ed)?|prefix(?:ed)?|(?:last|final|separate|own) line"
    r"|(?:end|finish|conclude|begin|start)(?: \w+){0,3} with|bold|json|yaml|xml|tags?|brackets|braces|quotes"
    r"|parentheses|backticks|code block)\b"
)
_MARKUP = re.compile(r"(?<![\w}^])[<{\[#*`|~@](?![\s\d=-])|[【「『《〈〔]|=>|->")
"""It only describes a form if its sentence also names the answer."""
_WITHOUT_FULL_STOPS = re.compile(r"[\u0e00-\u0eff]{7}")
"""A few words of Thai or Lao."""
_ABOUT_RESPONSE = re.compile(r"(?i)\b(?:answer|respon[ds]e?|reply|output|result|your|put|line|write)\b")
_SHARE_IF_NAMED, _SHARE_OTHERWISE = 0.02, 0.1


def names_the_answer(form: Form) -> bool:
    """Whether the form is certainly meant for an answer, and not for a part of the question."""
    return form.innermost in (BOX, HASHES, BARE) or bool(_ANSWER_WORD.search(form.around(" ")))


def recurring_forms(prompts: Sequence[str]) -> set[Form]:
    """The forms that enough prompts show. One that does not name the answer has to recur word for word."""
    shown = [set(_shown_forms(prompt)) for prompt in prompts]
    by_form = Counter(form for pairs in shown for form in {form for form, _ in pairs})
    by_wording = Counter(pair for pairs in shown for pair in pairs)
    return {
        form
        for (form, _), count in by_wording.items()
        if (names_the_answer(form) and by_form[form] >= _SHARE_IF_NAMED * len(prompts))
        or count >= max(2, _SHARE_OTHERWISE * len(prompts))
    }


def requested_form(prompt: str, recurring: Collection[Form]) -> Form | None:
    """The form that a prompt asks for, or None. If it asks for a box and another form, the box goes inside."""
    forms = [form for form, _ in _shown_forms(prompt) if form in recurring]
    named = next((form for form in forms if names_the_answer(form) and form != BOX), None)
    if BOX in forms:
        return Form(named.before + BOX.before, BOX.after + named.after) if named else BOX
    return named or next(reversed(forms), BARE if _ALONE.search(prompt) else None)


def unclear_request(prompts: Sequence[str], recurring: Collection[Form]) -> str:
    """A recurring sentence that may be about the form of the response, in prompts that show none. Otherwise empty."""
    counts = _count_sentences([prompt for prompt in prompts if requested_form(prompt, recurring) in (None, BARE)])
    least = min(len(prompts), max(2, _SHARE_OTHERWISE * len(prompts)))
    return next((text for text, count in counts.most_common() if count >= least and _describes_form(text)), "")


def _describes_form(sentence: str) -> bool:
    if _ABOUT_FORM.search(sentence) and _ABOUT_RESPONSE.search(sentence):
        return True
    return bool(_MARKUP.search(sentence) and _ANSWER_WORD.search(sentence)) and len(re.findall(_ANY_WORD, sentence)) > 3


def recurring_sentence(prompts: Sequence[str]) -> str:
    """The longest sentence that most prompts share and that may be an instruction. Empty if there is none."""
    shared = [
        sentence
        for sentence, count in _count_sentences(prompts).items()
        if count > max(1, len(prompts) / 2)
        and len(re.findall(_ANY_WORD, sentence)) > 1
        and not sentence.endswith(("?", "？"))
    ]
    return max(sorted(shared), key=len, default="")


def _count_sentences(prompts: Sequence[str]) -> Counter[str]:
    """How many prompts have each sentence. In a script without full stops, their common end counts as one."""
    counts = Counter(sentence for prompt in prompts for sentence in dict.fromkeys(_sentences(prompt)))
    end = os.path.commonprefix([prompt.rstrip()[::-1] for prompt in prompts])[::-1]  # noqa: RUF071 (no paths)
    last = _sentences(end)[-1]
    if _WITHOUT_FULL_STOPS.search(last):
        counts[last] = len(prompts)
    return counts


def _sentences(prompt: str) -> list[str]:
    return [sentence.strip() for sentence in re.split(r"(?<=[.?!؟])\s|(?<=[。？！।])|\n", prompt)]


def _shown_forms(prompt: str) -> Iterator[tuple[Form, str]]:
    """Each form that the prompt may be showing, with the text that shows it."""
    if any(not box["denial"] for box in _BOX.finditer(prompt)):
        yield BOX, ""
    for form, wording in (*_enclosing_forms(prompt), *_introducing_forms(prompt)):
        is_other_part = _OTHER_WORD.search(form.before) and not _ANSWER_WORD.search(form.before)
        if not is_other_part and "boxed" not in form.before:
            yield form, wording
    if _HASHES.search(prompt):
        yield HASHES, ""


def _enclosing_forms(prompt: str) -> Iterator[tuple[Form, str]]:
    """Forms with marks on both sides of the answer, such as tags, each with the text between the marks."""
    pairs = [[part for part in tags.groups() if part is not None] for tags in _TAGS.finditer(prompt)]
    for opening, name, content, closing in pairs:
        # A tag whose content varies within the prompt holds input, unless its name means "answer".
        if _ANSWER_WORD.search(name) or prompt.count(opening) == prompt.count(opening + content):
            yield Form(opening, closing), content
    for tag in _LONE_TAG.finditer(prompt):
        if (name := tag[1] or tag[2]).lower() == "answer" or f"</{name}>" not in prompt:
            yield Form(f"<{name}>", f"</{name}>"), tag[0]
    for marks in (*_BETWEEN.finditer(prompt), *_BEGIN_AND_END.finditer(prompt), *_DOUBLED.finditer(prompt)):
        yield Form(marks[1], marks.groups()[-1]), marks[0]
    for entry in _JSON_KEY.finditer(prompt):
        if "json" in prompt.lower() or _ANSWER_WORD.fullmatch(entry[1]):
            yield Form(f'{{"{entry[1]}": "', '"}'), entry[0]


def _introducing_forms(prompt: str) -> Iterator[tuple[Form, str]]:
    for quotation in _QUOTED.finditer(prompt):
        text = next(filter(None, quotation.groups())).strip()
        if label := re.match(r"(\w[\w ]{0,30}[:：]) ?(?!\()", text.replace("*", "")):
            yield Form(f"{label[1]} " if label[1].endswith(":") else label[1]), text
        elif (parts := _PHRASE.fullmatch(text)) and (
            _ANSWER_WORD.search(parts[1]) or re.fullmatch(r"[#=>-]{2,} ", parts[1])
        ):
            yield Form(parts[1], parts[2]), text
    for marker in _MARKER.finditer(prompt):
        yield Form(f"{marker[1]} "), marker[0]
    for line in _LABELLED.finditer(prompt):
        placeholder = line["placeholder"]
        is_tag = f"</{placeholder[1:]}" in prompt or placeholder.startswith(('{"', "{'"))
        is_to_fill = _ANSWER_WORD.search(line["label"] + placeholder) or re.search(r"^<| or |[/|]", placeholder)
        if is_to_fill and not is_tag:
            yield Form(line["label"] + line["bracket"], ")" if line["bracket"] else ""), line[0]
