"""Finds the words, such as "proof" or "None", with which a data set of mathematics marks rows without an answer."""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable
from typing import Any

_WORDS = re.compile(r"[^\W\d_]{2,}(?:[ _-][^\W\d_]+){0,2}|n/a|[\u4e00-\u9fff]")
_WRAPPING = re.compile(r"\\(?:boxed|text|mathrm)(?=\{)|[{}$<>\[\]()]|\.$")
_MATHEMATICS = re.compile(r"[\d\\+*/^=√π∞]|^\W*[a-z]\W*$")
_NEVER_OFFERED = re.compile(
    r"""yes|no|true|false|ja|nein|oui|non|s[ií]|sim|não|да|нет|是|否|对|错|(?:mon|tues|wednes|thurs|fri|satur|sun)day
    |january|february|march|april|may|june|july|august|september|october|november|december
    |zero|one|two|three|four|five|six|seven|eight|nine|ten|pi|inf|infinity|infinite|infinitely\ many
    |no\ (?:real\ )?(?:solution|root)s?|all\ real\ numbers|does\ not\ exist|dne|undefined|indeterminate|empty\ set
    |even|odd|prime|composite|positive|negative|(?:ir)?rational|real|imaginary|complex|integer|(?:un)?equal|neither|both
    |(?:in|de)creas\w+|(?:con|di)verg\w+|m(?:ax|in)imum|constant|linear|quadratic|cubic|exponential|(?:in)?dependent
    |parallel|perpendicular|tangent|skew|similar|congruent|acute|obtuse|right|left|isosceles|scalene|convex|concave
    |(?:[\w-]+\ ){0,2}(?:\w*angle|\w+gon|\w+hedron|\w+lateral|(?:para|hyper)bola|ellipse|circle|square|rhombus|quadrant
        |parallelogram|trapez\w+|kite|line|plane|point|sphere|cube|cone|cylinder|prism|pyramid)s?""",
    re.VERBOSE,
)
"""Answers that a question can call for without naming them."""
_SYMBOL = re.compile(r"(?<![A-Za-z])(?:[a-z]|[A-Z]+)(?![A-Za-z])")
_MOST_MARKERS, _FEWEST_VALUES, _NUM_READ = 3, 3, 40
_LEAST_SHARE = 0.02
"""A marker's smallest share of the answers that are words. Real words recur too in a large set, but each is rare."""


def bare(answer: Any) -> str:
    r"""A short answer in lower case, without wrapping such as \text{…}. Empty for any other."""
    answer = answer[0] if isinstance(answer, list) and len(answer) == 1 else answer
    return _WRAPPING.sub("", answer).strip().casefold() if isinstance(answer, str) and len(answer) < 60 else ""


def as_word(answer: Any) -> str:
    r"""The answer in lower case if it is only a few words, as \text{Proof} is. Otherwise empty."""
    text = bare(answer)
    return text if _WORDS.fullmatch(text) else ""


def find_markers(
    answers: Iterable[tuple[int, Any]], prompt_of: Callable[[int], str], known: Collection[str] = ()
) -> frozenset[str]:
    """The words that recur among otherwise mathematical answers, and that their prompts do not offer.

    Args:
        answers: the number and the answer of each row.
        prompt_of: all that the model reads for the row with a number.
        known: the markers of the training set, which need not recur here.
    """
    counts, numbers, values = Counter[str](), defaultdict[str, list[int]](list), set[str]()
    num_mathematical = num_other = 0
    for number, answer in answers:
        if word := as_word(answer):
            if not _NEVER_OFFERED.fullmatch(word):
                counts[word] += 1
                if counts[word] <= _NUM_READ:
                    numbers[word].append(number)
        elif _MATHEMATICS.search(text := str(answer).casefold()):
            num_mathematical += 1
            values |= {text} if len(values) < _FEWEST_VALUES else set()
        else:
            num_other += 1
    num_other += counts.total() - sum(count for _, count in counts.most_common(_MOST_MARKERS))
    is_mathematics = len(values) >= _FEWEST_VALUES and num_mathematical >= max(3 * num_other, counts.total() / 3)
    fewest = max(2, _LEAST_SHARE * counts.total())
    suspects = [word for word, count in counts.items() if word in known or (is_mathematics and count >= fewest)]
    prompts = {word: set(map(prompt_of, numbers[word])) for word in suspects}  # copies of one row do not recur
    return frozenset(
        word for word, texts in prompts.items() if (len(texts) > 1 or word in known) and not is_offered(word, texts)
    )


def is_offered(word: str, prompts: Collection[str]) -> bool:
    """Whether the word is in so many of its prompts that this is no chance, or its letters are their variables."""
    whole = re.compile(rf"(?i)(?<![a-z\d]){re.escape(word)}(?![a-z\d])")
    offering = (
        whole.search(prompt) or (len(word) <= 3 and set(word) <= set("".join(_SYMBOL.findall(prompt)).lower()))
        for prompt in prompts
    )
    return 4 * sum(map(bool, offering)) >= len(prompts)
