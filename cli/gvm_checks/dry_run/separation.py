"""What a reward gave right and wrong answers, and whether `acceptThreshold` lies between the two."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from gvm_api.spec.reward import RewardPart
from gvm_api.wording import quoted
from gvm_checks.dry_run.episodes import Attempt
from gvm_checks.dry_run.findings import Finding
from gvm_checks.dry_run.task.layouts import Layout
from gvm_tasks.rewards import Verdict

_OWN_PART = "let a part that only judges the answer decide (acceptBy)"


class Scored(NamedTuple):
    """A made-up response, after the value of the part that decides."""

    value: float
    attempt: Attempt
    verdict: Verdict

    @property
    def text(self) -> str:
        """The response and its value, for a message."""
        return f"{quoted(self.attempt.rollout.text, 100)} gets {self.value:g}"


class Pair(NamedTuple):
    """Two responses that only differ in their answer."""

    layout: Layout
    answer: str
    right: Scored
    wrong: Scored

    @property
    def is_told_apart(self) -> bool:
        """Whether the right one gets more."""
        return self.right.value > self.wrong.value


@dataclass(frozen=True, kw_only=True, slots=True)
class Separation:
    """The results of a `ThresholdTrial`. The lists are empty if the reward told no right answer from a wrong one."""

    best: Pair
    """In the form that the reward likes best."""
    confused: Pair | None
    """A pair that the reward does not tell apart, although the model is likely to write its form."""
    right: Sequence[Scored] = ()
    wrong: Sequence[Scored] = ()
    long_right: Sequence[Scored] = ()
    long_wrong: Sequence[Scored] = ()

    @property
    def shown(self) -> list[tuple[Attempt, Verdict]]:
        """The responses for the user to look at."""
        return [(each.attempt, each.verdict) for each in (self.best.right, self.best.wrong)]

    @property
    def worst_right(self) -> Scored:
        """The correct response with the lowest value."""
        return min([*self.right, *self.long_right] or [self.best.right], key=lambda each: each.value)

    @property
    def best_wrong(self) -> Scored:
        """The wrong response with the highest value."""
        return max([*self.wrong, *self.long_wrong] or [self.best.wrong], key=lambda each: each.value)

    @property
    def values(self) -> list[float]:
        """What all the responses got."""
        scored = (self.best.right, self.best.wrong, *self.right, *self.wrong, *self.long_right, *self.long_wrong)
        return [each.value for each in scored]

    def findings(self, part: RewardPart, field: str, *, has_verdicts: bool) -> Iterator[Finding]:
        """Warnings if the part does not tell right from wrong, or with `has_verdicts` if its threshold does not."""
        if self.confused:
            yield _confusion(self.confused, part, field)
        if not (self.right and has_verdicts):
            return
        right, wrong = self.worst_right, self.best_wrong
        if part.accepts(wrong.value):
            reason = f"wrong answers count as correct, also in the accuracy: {wrong.text}"
        elif not part.accepts(right.value):
            reason = (
                "correct answers count as wrong, also in the accuracy: a correct response of "
                f"{len(right.attempt.rollout.text):,} characters gets {right.value:.7g}"
            )
        else:
            return
        fix = f"set it to the lowest reward of a correct response, or {_OWN_PART}"
        if right.value <= wrong.value:
            fix = f"no threshold separates them, so remove it, or {_OWN_PART}"
        yield Finding("warning", f"{part.threshold:g} makes {reason}", field=f"{field}.acceptThreshold", fix=fix)


def _confusion(pair: Pair, part: RewardPart, field: str) -> Finding:
    """Only a remark if the reward may need what cannot be made up, such as a program or a form of its own."""
    example = pair.right.attempt.example
    reason = f"a right answer gets no more than a wrong one: {pair.right.text}, and {pair.wrong.text}"
    if not (example.is_comparable and (part.accepts(pair.wrong.value) or len(example.layouts) == 1)):
        return Finding("shown", f"among the made-up responses, {reason}; try real ones with gvm score --job")
    fix = "unless it needs more than the row's answer, correct the reward, or ask for its form in the prompt"
    return Finding("warning", reason, field=field, fix=f"{fix}; gvm score --job tries other responses")
