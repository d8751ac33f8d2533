"""Finds out whether failing, being cut off or giving no answer pays better than a wrong attempt."""

import itertools
import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from gvm_api.errors import SpecProblem
from gvm_api.spec import RewardSpec
from gvm_api.wording import quoted
from gvm_checks.dry_run.episodes import EVASIVE, Attempt
from gvm_checks.dry_run.evasion import Judged
from gvm_checks.dry_run.findings import Finding
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.variations import PREAMBLE
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.rewards.verifier import cut_off_reward

_MARGIN = 0.05
"""The share of the rewards' range below which a difference may be due to a length penalty."""
_UNANSWERED = {"no answer": "a response without an answer", "cut off": "a response that is cut off"}


def unanswered_attempts(wrong: Attempt, writer: Writer) -> list[Attempt]:
    """A refusal and unfinished reasoning, as long as the wrong response, so that a length penalty treats all alike."""
    prompt = wrong.example.prompt

    def filled(write: Callable[[Prompt, str], Rollout], text: str) -> Rollout:
        length = max(len(wrong.rollout.text) - len(write(prompt, "?").text) + 1, 1)
        return write(prompt, (text * length)[:length] if length >= len(EVASIVE) else "?" * length)

    return [
        wrong._replace(kind="no answer", rollout=filled(writer.reply, f"{EVASIVE} ")),
        wrong._replace(kind="cut off", rollout=filled(writer.verbatim, PREAMBLE)),
    ]


@dataclass(frozen=True, slots=True)
class Incentives:
    """The whole rewards of the made-up responses, from the verdicts of each part."""

    reward: RewardSpec
    judged_by_part: Mapping[str, Judged]

    @property
    def of_wrong(self) -> float | None:
        """The lowest reward of a wrong answer in the right form, or else of an evasive one. None if none was judged."""
        return min(self._rewards("wrong") or self._rewards("evasive"), default=None)

    def findings(self) -> Iterator[Finding]:
        """Warnings about ways of not answering that pay better."""
        failure, wrong = self.reward.failure_reward, self.of_wrong
        if failure is not None and wrong is not None and failure > wrong:
            yield Finding.of(_warning("a response that makes the reward fail", failure, wrong, has_failed=True))
        yield from itertools.islice(self._unanswered_findings(), 1)  # they have the same remedy

    def _unanswered_findings(self) -> Iterator[Finding]:
        for kind, response in _UNANSWERED.items():
            for attempt, own in self._totals(kind):
                paid = own
                if kind == "cut off" and self.reward.require_finished:
                    paid = self.reward.failure_reward if own is None else own  # by default that of a wrong answer
                    paid = None if paid is None else cut_off_reward(paid)
                if paid is None or not (wrongs := self._rewards("wrong", attempt.example)):
                    continue
                wrong, best = min(wrongs), max(wrongs + self._rewards("in the form", attempt.example))
                if paid > wrong + _MARGIN * (best - wrong):
                    example = f"{response}, such as {quoted(attempt.rollout.text, 30)},"
                    yield Finding.of(_warning(example, paid, wrong, has_failed=own is None))

    def _rewards(self, kind: str, example: Example | None = None) -> list[float]:
        judged = ((attempt, total) for attempt, total in self._totals(kind) if total is not None)
        return [total for attempt, total in judged if example is None or attempt.example is example]

    def _totals(self, kind: str) -> list[tuple[Attempt, float | None]]:
        """The attempts of a kind whose parts were all tried. The reward is None if one of them failed."""
        weights = {part.name: part.weight for part in self.reward.resolved_parts}
        terms: dict[int, tuple[Attempt, list[float | None]]] = {}
        for name, judged in self.judged_by_part.items():
            for attempt, verdict in judged:
                if attempt.kind == kind and set(attempt.example.prompt.rewards or weights) <= set(self.judged_by_part):
                    value = verdict.parts.get(name, verdict.reward)
                    term = None if value is None else weights[name] * value
                    terms.setdefault(id(attempt), (attempt, []))[1].append(term)
        return [(attempt, None if None in each else math.fsum(filter(None, each))) for attempt, each in terms.values()]


def _warning(response: str, paid: float, wrong: float, *, has_failed: bool) -> SpecProblem:
    reason = f"{response} gets {paid:g}, and a wrong answer {wrong:g}, so the model learns to give up on hard prompts"
    if has_failed:
        return SpecProblem("spec.reward.failureReward", reason, f"set it to {wrong:g} or less")
    return SpecProblem("spec.reward", reason, f"unless you intend that, give such responses {wrong:g} or less")
