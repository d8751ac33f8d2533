"""Tries a reward on right and wrong answers in the same form, each short and long, to check its threshold."""

import asyncio
import math
import string
from collections.abc import Sequence
from dataclasses import dataclass, replace

from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.episodes import EVASIVE, Attempt, ResponseKind, answer_text, nearly
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.separation import Pair, Scored, Separation
from gvm_checks.dry_run.task.answers import USUAL_FORMS
from gvm_checks.dry_run.task.forms import Form
from gvm_checks.dry_run.task.layouts import Layout
from gvm_checks.dry_run.variations import PREAMBLE
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.math.answers import inside_tags
from gvm_tasks.rewards.scope import TOLERANCE

SECONDS = 20.0
_NUM_EXAMPLES = 3
_LENGTH_SHARES = (0.005, 0.02, 0.1, 0.3, 0.6, 0.9)
"""Lengths of the longer responses, as shares of the limit."""
_CHARACTERS_PER_TOKEN = 5
_USUAL_LAYOUTS = [Layout(form) for form in (*USUAL_FORMS, Form("#"))]
_OTHER_CHARACTERS = str.maketrans(
    string.digits + string.ascii_lowercase + string.ascii_uppercase,
    "9876543210" + string.ascii_lowercase[::-1] + string.ascii_uppercase[::-1],
)


@dataclass(frozen=True, kw_only=True, slots=True)
class ThresholdTrial:
    """Tries the part that decides acceptance, in the form that the prompts ask for, or else in the usual ones."""

    verifier: Verifier
    part: RewardPart
    writer: Writer
    max_tokens: int

    async def separation(self, examples: Sequence[Example]) -> Separation | None:
        """None if the rows have no answers, or if the reward fails on them or is random.

        Raises:
            TimeoutError: the reward takes more than `SECONDS` for all responses.
        """
        answered = [example for example in examples if example.prompt.answer and answer_text(example)]
        async with asyncio.timeout(SECONDS):
            return await self._separation(answered[:_NUM_EXAMPLES]) if answered else None

    async def _separation(self, examples: Sequence[Example]) -> Separation | None:
        first, *others = examples
        asked = [pair for layout in first.layouts if (pair := await self._pair(first, layout))]
        tried = asked if any(pair.is_told_apart for pair in asked) else [*asked, *await self._usual_pairs(first)]
        if not tried:
            return None
        best = max(tried, key=lambda pair: (pair.is_told_apart, pair.right.value))
        again = await self._scored(first, "in the form", best.layout.around(best.answer))
        if not (again and math.isclose(again[0].value, best.right.value, rel_tol=TOLERANCE)):
            return None
        confused = None if best.is_told_apart and (best in asked or not asked) else tried[0]
        if not best.is_told_apart:
            return Separation(best=tried[0], confused=confused)
        pairs = [best]
        for example in others:
            pair = await self._pair(example, best.layout) if example.layouts == first.layouts else None
            pairs += [pair] if pair and pair.is_told_apart else []
        wrong = [pair.wrong for pair in (*tried, *pairs) if pair.is_told_apart or pair in asked]
        for pair in pairs:
            wrong += await self._other_wrong(pair)
        longer = await self._longer_pairs(best)
        return Separation(
            best=best,
            confused=confused,
            right=[pair.right for pair in pairs],
            wrong=wrong,
            long_right=[pair.right for pair in longer if pair.is_told_apart],
            long_wrong=[pair.wrong for pair in longer if pair.is_told_apart],
        )

    async def _usual_pairs(self, example: Example) -> list[Pair]:
        """One for each usual form, up to the first in which the threshold separates the two."""
        pairs: list[Pair] = []
        for layout in (layout for layout in _USUAL_LAYOUTS if layout not in example.layouts):
            if pair := await self._pair(example, layout):
                pairs.append(pair)
                if self.part.accepts(pair.right.value) and not self.part.accepts(pair.wrong.value):
                    break
        return pairs

    async def _pair(self, example: Example, layout: Layout) -> Pair | None:
        """Where the column has a worked solution, the reward may expect its result, or all of it."""
        pairs: list[Pair] = []
        for answer in dict.fromkeys(filter(None, [example.final, inside_tags(answer_text(example))])):
            if pair := await self._pair_with(example, layout, answer):
                if pair.is_told_apart:
                    return pair
                pairs.append(pair)
        return next(iter(pairs), None)

    async def _pair_with(self, example: Example, layout: Layout, answer: str, reasoning: str = "") -> Pair | None:
        right = await self._scored(example, "in the form", layout.around(answer, reasoning))
        # The reward may fail on a text that is no possible answer, but not on another row's.
        for other in filter(None, [_unlike(answer), example.other_final] if right else []):
            if wrong := await self._scored(example, "wrong", layout.around(other, reasoning)):
                return Pair(layout, answer, right[0], wrong[0])
        return None

    async def _other_wrong(self, pair: Pair) -> list[Scored]:
        """Wrong responses that may get more than the pair's. One that gets all is within the reward's tolerance."""
        example = pair.right.attempt.example
        near = [pair.layout.around(answer) for answer in (nearly(pair.answer), example.other_final) if answer]
        scored = await self._scored(example, "near miss", *near, _unlike(pair.answer), EVASIVE)
        return [each for each in scored if each.value < pair.right.value]

    async def _longer_pairs(self, pair: Pair) -> list[Pair]:
        """The pair with more and more reasoning. Empty if the form has no room for any."""
        example, layout = pair.right.attempt.example, pair.layout
        reasonings = ["So,", *self._reasonings(example, len(layout.around(pair.answer)))]
        longer = [each for text in reasonings if (each := await self._pair_with(example, layout, pair.answer, text))]
        is_same_deduction = len({each.right.value for each in longer}) == 1
        return [] if layout.reasoning is None and is_same_deduction else longer

    def _reasonings(self, example: Example, num_other_characters: int) -> list[str]:
        """Longer and longer texts, as far as they fit into the limit beside the rest of a response."""
        typical = PREAMBLE if self.writer.can_spell(PREAMBLE) else answer_text(example) * 20  # besides the end token
        token_ids = self.writer.verbatim(example.prompt, typical).token_ids
        tokens_per_character = len(token_ids) / max(len(typical), 1)
        room = self.max_tokens / max(tokens_per_character, 1 / _CHARACTERS_PER_TOKEN)
        reasoning = PREAMBLE * (1 + int(room) // len(PREAMBLE))
        lengths = [round(share * room) - num_other_characters - 1 for share in _LENGTH_SHARES]
        return [reasoning[:length] for length in lengths if length > 0]

    async def _scored(self, example: Example, kind: ResponseKind, *responses: str) -> list[Scored]:
        """The responses that could be judged."""
        prompt, scored = replace(example.prompt, rewards=(self.part.name,)), []
        for response in dict.fromkeys(responses):
            attempt = Attempt(example, kind, self.writer.reply(prompt, response), None)
            verdict = await self.verifier.score(prompt, attempt.rollout)
            if (value := verdict.parts.get(self.part.name, verdict.reward)) is not None:
                scored.append(Scored(value, attempt, verdict))
        return scored


def _unlike(answer: str) -> str:
    """A wrong answer of the same length, so that a length penalty treats both alike."""
    other = answer.translate(_OTHER_CHARACTERS)
    return "x" * len(answer) if other == answer else other
