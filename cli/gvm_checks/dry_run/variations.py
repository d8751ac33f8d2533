"""Asks a part of the reward about the same replies in other ways: with and without stop texts, alone and together."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass

from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.episodes import Attempt, replies
from gvm_checks.dry_run.findings import STEP_SECONDS, Finding
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.scope import Members, may_compare, scope_error, values_of

_SECONDS = 20.0
PREAMBLE = "Let me work this out step by step, and then check it once more "


@dataclass(frozen=True, kw_only=True, slots=True)
class Variations:
    """The checks of one part on one example, to which `attempts` are the responses."""

    verifier: Verifier
    part: RewardPart
    field: str
    writer: Writer
    attempts: Sequence[Attempt]
    starts_run: bool
    """False if the job evaluates or resumes a run, which keeps the rewards that it has had."""

    async def check(self, say: Callable[[Finding], None]) -> None:
        """Say what changes the part's results."""
        checks = {}
        if self.writer.stops and self.attempts[0].ending is None:
            checks["with and without stop texts"] = self._stop_findings
        if may_compare(self.verifier, self.part):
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
            values = await values_of(self.verifier, self.part, prompt, [(rollout, None) for rollout in rollouts])
            return [
                at
                for at, (kind, value) in enumerate(zip(texts.values(), values, strict=True))
                if kind in ("right", "in the form") and value is not None and self.part.accepts(value)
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
        prompt = self.attempts[0].example.prompt
        if error := await scope_error(self.verifier, self.part, self.field, prompt, self._varied_group()):
            yield Finding.of(error)._replace(kind="problem" if self.starts_run else "warning")

    def _varied_group(self) -> Members:
        """The attempts, with longer correct ones for a length bonus, and a wrong minority for a vote."""
        example = self.attempts[0].example
        group = [(attempt.rollout, attempt.ending) for attempt in (*self.attempts, self.attempts[0])]
        if self.attempts[0].ending is not None:
            return group
        right = [text for text, kind in replies(example).items() if kind in ("right", "in the form")]
        answer = str(example.prompt.answer) or "42"
        others = [*(PREAMBLE + text for text in right), *(text.replace(answer, f"{answer}1") for text in right)]
        return [*group, *((self.writer.reply(example.prompt, text), None) for text in others)]
