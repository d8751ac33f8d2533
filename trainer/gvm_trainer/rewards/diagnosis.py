"""Says why a reward accepts nothing, or little."""

import re
import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

from gvm_api.spec.reward import RewardPart, RewardSpec
from gvm_trainer.rewards import thinking
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.math import tex, units
from gvm_trainer.rewards.math.answers import after_hashes, expected_answer, inside_tags, readings
from gvm_trainer.rewards.worker import build_reward

LAST_NUMBER = r"(-?\d+(?:,\d{3})*(?:\.\d+)?)\D*$"
_MOST = 0.5
_MOST_WORDS = 8  # a longer line is a sentence, such as "There are 3 boxes, so she has 15 coins."
_MOST_TRIED = 32  # patterns run here without a time limit, on texts that the workers have judged
_MOST_READ = 2000
_DECIMAL_COMMA = re.compile(r"-?(?![1-9]\d{0,2},\d{3}(?!\d))\d[\d.]*,\d+(?![\d,])(?:\s*[^\d\s,].*)?")


@dataclass(frozen=True, kw_only=True, slots=True)
class JudgedResponse:
    """A response as the reward saw it. `reward` is None after a timeout or an error."""

    text: str
    answer: Any
    is_cut_off: bool
    reward: float | None
    is_accepted: bool
    removed_tokens: Collection[str] = ()
    """See `ResponseText.removed_tokens`."""


def diagnose(responses: Iterable[JudgedResponse], reward: RewardSpec | RewardPart, run_dir: Path | str) -> str | None:
    """A remark that names the likely causes with their shares of the rejected responses, the largest first.

    None if some responses are accepted, and no single cause rejects more than half of all.
    """
    num_judged = num_containing = 0
    rejected: list[float] = []
    counts: Counter[str] = Counter()
    for response in responses:  # one at a time, because their texts may take gigabytes
        num_judged += response.reward is not None
        if response.reward is not None and not response.is_accepted:
            rejected.append(response.reward)
            counts.update(_causes(response, reward))
            num_containing += _contains_answer(response)
    if not rejected:
        return None
    total = num_judged if len(rejected) == num_judged else f"these {len(rejected)}"
    found = [
        f"{count} of {total} ({100 * count / len(rejected):.0f} %) {cause}"
        for cause, count in counts.most_common()
        if len(rejected) == num_judged or count > _MOST * num_judged
    ]
    if len(rejected) < num_judged:
        if not found:
            return None
        sentences = [f"{len(rejected)} of {num_judged} responses were rejected", *found]
    else:
        threshold = _threshold(set(rejected), reward)
        sentences = [
            f"all {num_judged} responses were rejected" + ("" if threshold else ", so there is nothing to train on"),
            *([*threshold, *found] or [f"{num_containing} of them contain the correct answer"]),
        ]
    return ". ".join([*sentences, f"`gvm samples {shlex.quote(str(run_dir))} --outcome rejected` shows them"])


def thoughts_remark(responses: Iterable[tuple[str, Any]], reward: RewardSpec | RewardPart) -> str | None:
    """A warning if `reward.pattern` fits more of these (text, answer) only with their thoughts than without."""
    if reward.pattern is None or reward.include_thinking is not None or thinking.is_included(reward):
        return None
    whole = reward.model_copy(update={"include_thinking": True})
    finished = ((text, answer) for text, answer in responses if thinking.reply(text) not in (None, text))
    counts = Counter((_fits(reward, *each), _fits(whole, *each)) for each in islice(finished, _MOST_TRIED))
    if counts[False, True] <= counts[True, True] + counts[True, False]:
        return None
    return (
        f"reward.pattern {reward.pattern!r} matches only if the thoughts are included, and the reward gets what "
        "follows them; set includeThinking: true to judge whole responses, or false if this is intended"
    )


def unknown_words_remark(rejected: Iterable[tuple[str, Any]], reward: RewardSpec | RewardPart) -> str | None:
    """A warning that counts the (text, answer) that `math` has only rejected for the words after the right number."""
    if reward.type != "math" or reward.pattern is not None:
        return None
    affected = []
    for text, answer in islice(rejected, _MOST_READ):
        for reading in readings((thinking.reply(text) or "")[-1000:])[:1]:
            value, unit = units.split_unit(tex.normalise(reading[:100]))
            if not units.is_known(unit, value) and value in map(expected_answer, references(answer)):
                affected.append(reading)
    if not affected:
        return None
    return (
        f"math rejected {len(affected)} of the first responses only for words that it does not take for a unit, as in "
        f"{affected[0]!r:.80}; if they are right, ask for the number alone, or capture it with reward.pattern"
    )


def _fits(reward: RewardSpec | RewardPart, text: str, answer: Any) -> bool:
    if reward.type == "regex":
        return bool(build_reward(reward)(text, answer))
    return bool(re.search(reward.pattern or "", text if reward.include_thinking else thinking.reply(text) or ""))


def _causes(response: JudgedResponse, reward: RewardSpec | RewardPart) -> Iterator[str]:
    if response.is_cut_off:
        yield "were cut off; raise rollout.maxResponseTokens"
    elif tags := _removed_tags(response, reward):
        yield (
            f"had the special token {tags[0]!r} removed before the reward saw them; if it is the answer tag, set "
            "reward.skipSpecialTokens: false"
        )
    elif fix := _why_no_answer(response, reward):
        yield f"have no answer that the reward can find; {fix}"
    if reward.is_built_in and any(_DECIMAL_COMMA.fullmatch(text) for text in _references(response)):
        yield "have a decimal comma in their reference, as in 3,5; write 3.5 in the data set"


def _removed_tags(response: JudgedResponse, reward: RewardSpec | RewardPart) -> list[str]:
    tokens = sorted(response.removed_tokens)
    if reward.pattern is not None:
        return [token for token in tokens if token in reward.pattern.replace("\\", "")]
    return [] if reward.type == "math" and _declares_answer(response.text) else tokens


def _why_no_answer(response: JudgedResponse, reward: RewardSpec | RewardPart) -> str | None:
    if not reward.is_built_in:
        return None
    text = response.text if thinking.is_included(reward) else thinking.reply(response.text)
    if text is None:
        return "they never close their thoughts"
    if reward.pattern is not None:
        is_found = re.search(reward.pattern.replace("{answer}", ".{1,100}?"), text)
        return None if is_found else "reward.pattern does not match them; correct it, or ask for that format"
    if reward.type == "exact":
        return (
            "without reward.pattern, the whole response has to equal the reference"
            if _contains_answer(response)
            else None
        )
    if _declares_answer(text):
        return None
    return rf"ask for \boxed{{}} in dataset.systemPrompt, or take the last number with reward.pattern '{LAST_NUMBER}'"


def _declares_answer(reply: str) -> bool:
    """Whether a reply says which part of it is the answer, or is nothing but a short answer."""
    return any(len(reading.split()) <= _MOST_WORDS for reading in readings(reply))


def _threshold(rewards: Collection[float], reward: RewardSpec | RewardPart) -> list[str]:
    if len(rewards) < 2 and max(rewards) <= 0:
        return []
    return [
        f"The highest reward is {max(rewards):g}, below reward.acceptThreshold {reward.accept_threshold:g}; lower the "
        "threshold if it is too strict"
    ]


def _contains_answer(response: JudgedResponse) -> bool:
    return any(text in response.text for text in _references(response))


def _references(response: JudgedResponse) -> list[str]:
    try:
        return [after_hashes(inside_tags(text)).strip() for text in references(response.answer)]
    except TypeError:  # an object, which only the user's function understands
        return []
