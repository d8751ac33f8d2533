"""What a reward gave right and wrong answers, and whether `acceptThreshold` lies between the two."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from gvm_api.figures.wording import quoted
from gvm_trainer.dry_run.episodes import Attempt
from gvm_trainer.dry_run.findings import Finding
from gvm_trainer.dry_run.task.forms import BARE
from gvm_trainer.dry_run.task.layouts import Layout
from gvm_trainer.rewards import Verdict
from gvm_trainer.rewards.scale import threshold_between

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
    def short(self) -> "Separation":
        """Without the long responses."""
        return replace(self, long_right=(), long_wrong=())

    @property
    def needs_unasked_form(self) -> bool:
        """Whether the prompts ask for no form, and the reward prefers one to the bare answer."""
        is_asked = bool(self.best.right.attempt.example.layouts)
        return self.best.is_told_apart and not is_asked and self.best.layout.answer != BARE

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

    def is_separated_by(self, threshold: float) -> bool:
        """Whether it accepts all correct responses, and no wrong one."""
        return self.best_wrong.value < threshold <= self.worst_right.value

    def is_best(self, threshold: float) -> bool:
        """Whether it separates the short responses, and only rejects correct ones that no threshold could accept."""
        missed = (each for each in self.long_right if self.best_wrong.value < each.value < threshold)
        return self.short.is_separated_by(threshold) and self.best_wrong.value < threshold and not any(missed)

    @property
    def threshold(self) -> float | None:
        """A round number about halfway between wrong and correct responses. None if there is no room for one."""
        wrong, right = self.best_wrong.value, self.worst_right.value
        if right <= wrong:
            return None
        for_short = threshold_between(wrong, self.short.worst_right.value)
        has_margin = 4 * (right - for_short) >= right - wrong
        return for_short if has_margin else threshold_between(wrong, right)

    @property
    def evidence(self) -> str:
        """The two values between which a threshold has to lie, for a message."""
        right = self.worst_right
        return (
            f"a correct response of {len(right.attempt.rollout.text):,} characters gets {right.value:g}, and wrong "
            f"ones at most {self.best_wrong.value:g}"
        )

    def findings(self, threshold: float, field: str) -> Iterator[Finding]:
        """Warnings if a job with this threshold accepts a wrong response, or rejects a correct one."""
        if self.confused:
            yield _confusion(self.confused, threshold, field)
        if not self.right or self.is_separated_by(threshold):
            return
        if self.best_wrong.value >= threshold:
            reason = f"wrong answers count as correct, also in the accuracy: {self.best_wrong.text}"
        else:
            reason = f"correct answers count as wrong, also in the accuracy: {self.evidence}"
        if (better := self.threshold) is not None:
            fix = f"set it to {better:g}, or {_OWN_PART}"
        elif (better := self.short.threshold) not in (None, threshold) and not self.is_best(threshold):
            fix = f"set it to {better:g}, which only separates short responses, or {_OWN_PART}"
        else:
            fix = f"no threshold separates them, so {_OWN_PART}"
        yield Finding("warning", f"{threshold:g} makes {reason}", field=f"{field}.acceptThreshold", fix=fix)


def _confusion(pair: Pair, threshold: float, field: str) -> Finding:
    """Only a remark if the reward may need what cannot be made up, such as a program or a form of its own."""
    example = pair.right.attempt.example
    reason = f"no acceptThreshold separates right from wrong: {pair.right.text}, and {pair.wrong.text}"
    if not (example.is_comparable and (example.layouts or pair.wrong.value >= threshold)):
        return Finding("shown", f"among the made-up responses, {reason}; try real ones with gvm score --job")
    fix = "unless it needs more than the row's answer, correct the reward, or ask for its form in the prompt"
    return Finding("warning", reason, field=field, fix=f"{fix}; gvm score --job tries other responses")
