"""Finds a job's problems in the prompts that another trainer logged, which have that trainer's template around them.

A logged prompt matches a problem if it contains all of the problem's texts, in whole words and numbers, and if the rest
is a template: other logged prompts have the same rest. So "1+2=" matches neither "11+2=" nor one prompt that goes on
with "3+", and a worked example in the system message is not taken for the question.
"""

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

_ROLES = re.compile(r"system|user|assistant|model")
"""Without special tokens, nothing may separate them from the question: `userWhat is 1+1?assistant`."""
_WORDS = re.compile(r"\d+(?:\.\d+)?|[^\W\d]+|\S")

Words = tuple[str, ...]


def words_of(text: str) -> Words:
    """Words, numbers and signs, whatever the space between them."""
    return tuple(_WORDS.findall(_ROLES.sub(r" \g<0> ", unicodedata.normalize("NFC", text))))


def contains(logged: str, texts: Iterable[str]) -> bool:
    """Whether a logged prompt has all of these texts."""
    whole = f" {' '.join(words_of(logged))} "
    return all(f" {' '.join(words)} " in whole for words in map(words_of, texts) if words)


class TextMatcher:
    """Matches problems, by their position, with logged prompts, by a key. It keeps only hashes of both."""

    def __init__(self, problems: Iterable[Sequence[str]]) -> None:
        self._lengths: defaultdict[int, set[int]] = defaultdict(set)
        """Numbers of words of the texts that begin with the same one or two words."""
        self._problems = [
            tuple(sorted({self._index_text(text) for text in texts if text.strip()})) for texts in problems
        ]
        self._uses = Counter(text for problem in set(self._problems) for text in problem)
        self._by_rarest: defaultdict[int, list[tuple[int, ...]]] = defaultdict(list)
        for problem in filter(None, set(self._problems)):
            self._by_rarest[min(problem, key=self._uses.__getitem__)].append(problem)
        self._candidates: dict[int, tuple[tuple[tuple[int, ...], int, int], ...]] = {}
        """By key: problems that the prompt contains, each with the hash of the rest and its number of words."""
        self._seen_rests: set[int] = set()
        self._templates: dict[int, Words] = {}
        """The rests that several prompts have, by their hash."""

    def add(self, key: int, text: str) -> None:
        """Look for the problems in a logged prompt."""
        if key in self._candidates:
            return
        words, spans = words_of(text), {}
        for start in range(len(words)):
            for beginning in (words[start : start + 1], words[start : start + 2]):
                for length in self._lengths.get(hash(beginning), ()):
                    run = words[start : start + length]
                    if len(run) == length and (text_hash := hash(run)) in self._uses:
                        spans[text_hash] = range(start, start + length)
        problems = [
            problem
            for text_hash in spans
            for problem in self._by_rarest.get(text_hash, ())
            if spans.keys() >= set(problem)
        ]
        rests = [_blank_spans(words, [spans[text_hash] for text_hash in problem]) for problem in problems]
        self._candidates[key] = tuple(
            (problem, hash(rest), len(rest)) for problem, rest in zip(problems, rests, strict=True)
        )
        self._templates |= {hash(rest): rest for rest in rests if hash(rest) in self._seen_rests}
        self._seen_rests.update(map(hash, rests))

    def keys(self) -> list[int | None]:
        """For each problem the key of its logged prompt, or None."""
        uses = Counter(rest for candidates in self._candidates.values() for _, rest, _ in candidates)
        usual = self._templates[max(self._templates, key=uses.__getitem__)] if self._templates else ()
        templates = {rest for rest, words in self._templates.items() if not _extends_question(words, usual)}
        best: dict[tuple[int, ...], tuple[int, int]] = {}
        for key, candidates in self._candidates.items():
            if not candidates:
                continue
            problem, rest, length = max(candidates, key=lambda candidate: (uses[candidate[1]], -candidate[2]))
            if rest in templates or not length or len(self._candidates) == 1:
                best[problem] = max(best.get(problem, (0, 0)), (uses[rest], key))
        return [best[problem][1] if problem in best else None for problem in self._problems]

    def _index_text(self, text: str) -> int:
        words = words_of(text)
        self._lengths[hash(words[:2])].add(len(words))
        return hash(words)


def _extends_question(rest: Words, template: Words) -> bool:
    """Whether the rest only adds numbers and signs to the template, as "3+" does before the question "1+2="."""
    added = "".join(Counter(rest) - Counter(template))
    return Counter(template) <= Counter(rest) and bool(added) and not any(map(str.isalpha, added))


def _blank_spans(words: Words, spans: Sequence[range]) -> Words:
    """The words with an empty one in place of each span."""
    rest: list[str] = []
    end = 0
    for span in sorted(spans, key=lambda span: span.start):
        rest += (*words[end : span.start], "")
        end = max(end, span.stop)
    rest += words[end:]
    return tuple(rest) if any(rest) else ()
