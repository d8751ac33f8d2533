"""Recognises the questions of evaluation sets in other texts, in a time that is linear in the length of those texts.

Letter case, white space, the final punctuation and the kind of TeX delimiters do not count, and either side may have an
instruction around the question. A question that differs in one word, number or sign is another question.
Any added sentence counts as an instruction, because an example too few does less harm than a score that is too high.
"""

import itertools
import random
import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from gvm_tasks.prompts.cells import Message
from gvm_tasks.prompts.lists import is_in_longer_list
from gvm_tasks.prompts.problems import Problem, Problems

UNSPACED = "\u0e00-\u0e7f\u3040-\u30ff\u3400-\u9fff"
"""Thai, Japanese and Chinese have no spaces between words, so each character counts as one."""
_WORD = re.compile(rf"[{UNSPACED}]|[^\W_{UNSPACED}]+")
_TOKEN = re.compile(rf"\d+(?:[.,]\d+)+|{_WORD.pattern}|\S")
_SENTENCE_END = re.compile(r"(?<=[.?!:])\s+|\s*\n\s*|(?<=。)|(?<=[?!])(?=[^\x00-\x7f])|(?<=[\d$]) (?=[A-Z][a-z])")
_QUOTES = str.maketrans("‘’“”", "''\"\"")
_TEX_DELIMITER = re.compile(r"\\[()\[\]]|\$\$")
_ASCII_WORDS = str.maketrans({code: chr(code).lower() if chr(code).isalnum() else " " for code in range(128)})
_STOPS = ".?。"
_ASKING_ROLES = ("user", "system", "developer")
_ANCHOR_SIZES = (8, 4, 2, 1)
"""A question is looked up by its rarest run of this many words."""
_MIN_TOKENS = 3
"""A shorter question only counts if it is the whole text."""
_WORDS_OF_SENTENCE, _WORDS_OF_PROBLEM = 3, 8
_RESPONSE_CHARACTERS = 4000
"""So much of a response is searched. All of 100,000 long ones would take minutes, at every start of a run."""
_NUM_COMPARED = 200
"""Rows of an evaluation set's file that show which sentences are its instruction."""
_FEWEST_RECURRENCES = 5


class HeldOutQuestion(NamedTuple):
    """A row of an evaluation set."""

    set_name: str
    number: int
    fingerprint: int


class _Part(NamedTuple):
    """A message or a column of a question, as `_spelled` writes it."""

    whole: str
    core: str
    """Without the instructions that it begins or ends with."""


class HeldOutQuestions:
    """The questions of evaluation sets, by the name of each set."""

    def __init__(self, sets: Iterable[tuple[str, Problems]]) -> None:
        self._questions: list[tuple[HeldOutQuestion, list[_Part]]] = []
        for name, problems in sets:
            shares = _shares_of_sentences(problems)
            common = {sentence for sentence, share in shares.items() if share > 0.5}
            for problem in problems:
                question, parts = HeldOutQuestion(name, problem.number, problem.fingerprint), _parts(problem, common)
                if parts:
                    self._questions.append((question, parts))
        runs = [_runs_of_question(parts) for _, parts in self._questions]
        known, counts = np.unique(np.concatenate([np.empty(0, np.int64), *(h for _, h in runs)]), return_counts=True)
        self._by_anchor: dict[int, dict[int, list[int]]] = defaultdict(dict)
        for at, (size, hashes) in enumerate(runs):
            rarest = int(hashes[counts[np.searchsorted(known, hashes)].argmin()])
            self._by_anchor[size].setdefault(rarest, []).append(at)

    def __bool__(self) -> bool:
        return bool(self._questions)

    def in_conversation(self, problem: Problem, later: Sequence[Message] = ()) -> list[HeldOutQuestion]:
        """The questions in any message of a problem, or in the `later` ones."""
        asking, responses = asked_texts(problem), list[str]()
        for message in (*(message for message in problem.messages if message["role"] != "user"), *later):
            if message["role"] in _ASKING_ROLES:
                asking.append(message["content"])
            else:  # the text, and the reasoning under any name
                responses += [text for key, text in message.items() if key != "role" and isinstance(text, str)]
        return self.inside(asking, responses)

    def inside(self, texts: Sequence[str], responses: Sequence[str] = ()) -> list[HeldOutQuestion]:
        """The questions that these texts ask. All messages and columns of a question must be among them.

        In `responses` only long questions count, because a short one may be a step or the result of another task.
        """
        responses = [text[:_RESPONSE_CHARACTERS] for text in responses]
        candidates = self._candidates(texts, _ANCHOR_SIZES) | self._candidates(responses, _ANCHOR_SIZES[:1])
        if not candidates:
            return []
        searched = [*map(_Text, texts), *(_Text(text, is_response=True) for text in responses)]
        return [
            question
            for question, parts in map(self._questions.__getitem__, sorted(candidates))
            if all(any(text.asks(part) for text in searched) for part in parts)
        ]

    def _candidates(self, texts: Sequence[str], sizes: Sequence[int]) -> set[int]:
        by_anchor = {size: self._by_anchor[size] for size in sizes if size in self._by_anchor}
        candidates: set[int] = set()
        for words in map(_words, texts if by_anchor else ()):
            for size, anchors in by_anchor.items():
                for anchor in anchors.keys() & _runs(words, size):
                    candidates.update(anchors[anchor])
        return candidates


def asked_texts(problem: Problem) -> list[str]:
    """The user's messages, the columns that the template adds, and the digests of the images."""
    question = problem.question
    said = [question] if isinstance(question, str) else [m["content"] for m in question if m["role"] == "user"]
    said = [text for text in said if text in problem.texts]  # a template need not show the question
    return [*said, *problem.values, *(image.digest for image in problem.images)]


class _Text:
    """A text in which questions are searched."""

    def __init__(self, text: str, *, is_response: bool = False) -> None:
        self._text, self._is_response = normalised(text), is_response
        self._tokens = list(_TOKEN.finditer(self._text))
        self._spelled = _spelled(text)
        starts = itertools.accumulate((len(token[0].casefold()) + 1 for token in self._tokens), initial=0)
        self._token_at = {start: at for at, start in enumerate(starts)}

    def asks(self, part: _Part) -> bool:
        """Whether it has the whole part, or the part's core with less around it or with another instruction."""
        if self._is_response and _num_words(part.core) < _WORDS_OF_PROBLEM:
            return False
        if self._spelled in part.whole and _without_stop(part.core) in self._spelled:
            return True
        is_whole_problem = _num_words(part.core) >= (
            _WORDS_OF_SENTENCE if part.core.endswith(" ? ") else _WORDS_OF_PROBLEM
        )
        return any(
            self._has(spelled) or self._has(_without_stop(spelled), lacks_stop=True)
            for spelled in ({part.core, part.whole} if is_whole_problem else {part.whole})
        )

    def _has(self, spelled: str, *, lacks_stop: bool = False) -> bool:
        """Whether it contains these tokens, and they are not the middle of a longer formula or list."""
        length, start = spelled.count(" ") - 1, -1
        while length >= _MIN_TOKENS and (start := self._spelled.find(spelled, start + 1)) >= 0:
            first = self._token_at[start]
            last = first + length - 1
            if is_in_longer_list(self._text, self._tokens[first].start(), self._tokens[last].end()):
                continue
            if self._may_begin(first, spelled) and self._may_end(last, lacks_stop):
                return True
        return False

    def _may_begin(self, at: int, spelled: str) -> bool:
        if at == 0:
            return True
        before, token = self._tokens[at - 1], self._tokens[at]
        gap = self._text[before.end() : token.start()]
        if "\n" in gap or before[0] in '?。"' or (gap and before[0] in ".!:") or _ends_markup(self._text, before):
            return True
        is_sentence = token[0].isalpha() and _num_words(spelled) >= _WORDS_OF_SENTENCE
        is_capitalised = token[0].istitle() and len(token[0]) > 1
        return is_capitalised or (is_sentence and (before[0].isalpha() or before[0] in ",:"))

    def _may_end(self, at: int, lacks_stop: bool) -> bool:
        if at == len(self._tokens) - 1 or self._tokens[at][0] in _STOPS:
            return True
        token, after = self._tokens[at : at + 2]
        gap = self._text[token.end() : after.start()]
        may_be_name = lacks_stop and token[0].isalpha()  # "Who was Henry?" is not in "Who was Henry Ford?"
        begins_sentence = bool(gap) and after[0].istitle() and len(after[0]) > 1 and not may_be_name
        return "\n" in gap or after[0] in '.?。"' or begins_sentence or self._text.startswith("</", after.start())


def _ends_markup(text: str, token: re.Match[str]) -> bool:
    return re.search(r"(?:<\w\w+>|\*\*|\[\w\w+\])\Z", text[max(token.end() - 40, 0) : token.end()]) is not None


def normalised(text: str) -> str:
    """The text with one kind of quotes, of TeX delimiters, and of each character."""
    text = text if text.isascii() else unicodedata.normalize("NFKC", text).translate(_QUOTES)
    return _TEX_DELIMITER.sub("$", text)


def _without_stop(spelled: str) -> str:
    return spelled[:-2] if spelled[-2] in _STOPS and len(spelled) > len(" . ") else spelled


def _spelled(text: str) -> str:
    """The text's tokens in lower case, each between spaces."""
    return f" {' '.join(_TOKEN.findall(normalised(text))).casefold()} "


def _words(text: str) -> list[str]:
    if text.isascii():  # the same result, several times faster
        return text.translate(_ASCII_WORDS).split() or [""]
    return _WORD.findall(unicodedata.normalize("NFKC", text).casefold()) or [""]


def _num_words(spelled: str) -> int:
    return sum(token.isalpha() and (len(token) > 1 or not token.isascii()) for token in spelled.split())


def _runs(words: Sequence[str], size: int) -> Iterator[int]:
    return map(hash, zip(*(words[at:] for at in range(size)), strict=False))


def _runs_of_question(parts: Sequence[_Part]) -> tuple[int, np.ndarray]:
    words = [_words(part.core) for part in parts]
    size = next(size for size in _ANCHOR_SIZES if size <= max(map(len, words)))
    return size, np.fromiter(itertools.chain.from_iterable(_runs(part, size) for part in words), np.int64)


def _sentences(text: str) -> list[str]:
    return [_spelled(sentence) for sentence in _SENTENCE_END.split(normalised(text)) if sentence.strip()]


def _shares_of_sentences(problems: Problems) -> dict[str, float]:
    """For each sentence that recurs in a sample of the file, the share of the questions that have it."""
    numbers = problems.rows.numbers
    sample = random.Random(0).sample(numbers, min(len(numbers), _NUM_COMPARED))
    questions = {tuple(asked_texts(problem)) for problem in filter(None, map(problems.at, sorted(sample)))}
    counts = Counter(sentence for texts in questions for sentence in {s for text in texts for s in _sentences(text)})
    fewest = min(_FEWEST_RECURRENCES, max(len(questions) // 2, 1) + 1)
    return {sentence: count / len(questions) for sentence, count in counts.items() if count >= fewest}


def _parts(problem: Problem, common: set[str]) -> list[_Part]:
    texts = asked_texts(problem)
    num_earlier = len(texts) - len(problem.values) - len(problem.images) - 1
    parts = []
    for at, text in enumerate(texts):
        core = list(itertools.dropwhile(common.__contains__, _sentences(text)))
        while core and core[-1] in common and not core[-1].endswith(" ? "):  # such a sentence is the question itself
            core.pop()
        is_demonstration = not core and at < num_earlier
        if text.strip() and not is_demonstration:
            whole = _spelled(text)
            parts.append(_Part(whole, f" {' '.join(map(str.strip, core))} " if core else whole))
    return parts
