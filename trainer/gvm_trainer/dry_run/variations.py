"""Asks a part of the reward about the same replies in other ways: with and without stop texts, alone and together."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace

from gvm_api.spec.reward import RewardPart
from gvm_trainer.datatypes.samples import Rollout
from gvm_trainer.dry_run.episodes import Attempt, replies
from gvm_trainer.dry_run.findings import STEP_SECONDS, Finding
from gvm_trainer.dry_run.writer import Writer
from gvm_trainer.rewards import Verifier
from gvm_trainer.rewards.context import Ending

_SECONDS = 20.0
_REPEATS = 4
"""How often a difference has to come out the same, so that a function with random results is not reported."""
TOLERANCE = 1e-3
"""A reward model's results depend a little on its batch."""
PREAMBLE = "Let me work this out step by step, and then check it once more "

_Group = Sequence[tuple[Rollout, Ending | None]]
_Values = list[float | None]


@dataclass(frozen=True, kw_only=True, slots=True)
class Variations:
    """The checks of one part on one example, to which `attempts` are the responses."""

    verifier: Verifier
    part: RewardPart
    field: str
    writer: Writer
    attempts: Sequence[Attempt]

    async def check(self, say: Callable[[Finding], None]) -> None:
        """Warn about what changes the part's results."""
        checks = {}
        if self.writer.stops and self.attempts[0].ending is None:
            checks["with and without stop texts"] = self._stop_findings
        if self.part.scope is None and self.verifier.takes_lists(self.part.name):
            checks["on a whole group"] = self._scope_findings
        for how, findings in checks.items():
            say(Finding("step", f"trying {self.field} {how}", _SECONDS + STEP_SECONDS))
            try:
                async with asyncio.timeout(_SECONDS):
                    async for finding in findings():
                        say(finding)
            except TimeoutError:
                say(Finding("untried", f"{self.field} {how}, because that takes more than {_SECONDS:g} seconds"))

    async def _stop_findings(self) -> AsyncIterator[Finding]:
        example, writer = self.attempts[0].example, self.writer
        prompt, texts = example.prompt, replies(example)

        async def accepted(rollouts: list[Rollout]) -> list[int]:
            values = await self._values([(rollout, None) for rollout in rollouts])
            return [
                at
                for at, (kind, value) in enumerate(zip(texts.values(), values, strict=True))
                if kind in ("right", "in the form") and value is not None and value >= self.part.threshold
            ]

        whole = [writer.verbatim(prompt, writer.continuation(prompt, text)) for text in texts]
        if not (right := await accepted(whole)):
            return
        for stop in writer.stops:
            stopped = [writer.reply(prompt, text, stop=stop) for text in texts]
            if not await accepted(stopped):
                before, after = whole[right[0]].text, stopped[right[0]].text
                fix = "let the reward ignore the stop text" if before in after else "use one that no answer contains"
                yield Finding(
                    "warning",
                    f"{self.field} accepts {before[-60:]!r}, but not {after[-60:]!r}, which it gets if that response "
                    f"ends at a stop text ({example.where})",
                    field="spec.rollout.stop",
                    fix=fix,
                )
                return

    async def _scope_findings(self) -> AsyncIterator[Finding]:
        group = self._varied_group()
        together = await self._values(group, together=True)
        if all(value is None for value in together):  # it is written for lists of one item
            return
        alone = await self._values(group)
        if (at := _first_difference(alone, together)) is None:
            return
        for expected, is_together in [(together, True), (alone, False)] * (_REPEATS - 1):
            if _first_difference(expected, await self._values(group, together=is_together)) is not None:
                return
        first, second = ("no reward" if value is None else f"{value:g}" for value in (alone[at], together[at]))
        yield Finding(
            "warning",
            f"{self.part.function} compares responses, but gets one at a time: {group[at][0].text[-60:]!r} gets "
            f"{first} alone, and {second} among others",
            field=f"{self.field}.scope",
            fix="set scope: group to pass all responses to a prompt, or scope: response to keep this",
        )

    def _varied_group(self) -> _Group:
        """The attempts, with longer correct ones for a length bonus, and a wrong minority for a vote."""
        example = self.attempts[0].example
        group = [(attempt.rollout, attempt.ending) for attempt in (*self.attempts, self.attempts[0])]
        if self.attempts[0].ending is not None:
            return group
        right = [text for text, kind in replies(example).items() if kind in ("right", "in the form")]
        answer = str(example.prompt.answer) or "42"
        others = [*(PREAMBLE + text for text in right), *(text.replace(answer, f"{answer}1") for text in right)]
        return [*group, *((self.writer.reply(example.prompt, text), None) for text in others)]

    async def _values(self, group: _Group, *, together: bool = False) -> _Values:
        prompt = replace(self.attempts[0].example.prompt, rewards=(self.part.name,))
        verdicts = await self.verifier.score_group(prompt, group, together=together)
        return [verdict.parts.get(self.part.name, verdict.reward) for verdict in verdicts]


def _first_difference(first: _Values, second: _Values) -> int | None:
    def differ(a: float | None, b: float | None) -> bool:
        return a != b if a is None or b is None else not math.isclose(a, b, rel_tol=TOLERANCE, abs_tol=1e-6)

    return next((at for at, pair in enumerate(zip(first, second, strict=True)) if differ(*pair)), None)
