"""What supervised fine-tuning did. Changes and curves begin after it, so they never include its gain."""

from collections.abc import Sequence

from gvm_api.iteration import METRICS, EvaluationScore, IterationRecord
from gvm_api.status import SftProgress
from gvm_api.wording import counted


def start_label(lines: Sequence[IterationRecord]) -> str:
    """How iteration 0 of these records is called."""
    return "after SFT" if lines and lines[0].sft else "before training"


def score_before_sft(lines: Sequence[IterationRecord], name: str) -> EvaluationScore | None:
    """The initial model's score on a set. None unless it is comparable with that of iteration 0."""
    before = lines[0].sft.eval_before.get(name) if lines and lines[0].sft else None
    if before is None:
        return None
    after = lines[0].scores.get(name, before)
    return before if (before.fingerprint, before.code) == (after.fingerprint, after.code) else None


def sft_summary(lines: Sequence[IterationRecord], *, with_scores: bool = True) -> str:
    """For example: 12 steps on 192 examples, loss 1.912 → 0.153, accuracy on test 0.006 → 0.512. Empty without sft."""
    if not lines or (sft := lines[0].sft) is None or not sft.losses:
        return ""
    steps = counted(sft.max_steps, "step")
    if not sft.is_finished:
        steps = f"{sft.step:,} of {steps}"
    parts = [f"{steps} on {counted(sft.num_examples, 'example')}", f"loss {sft.losses[0]:.3f} → {sft.losses[-1]:.3f}"]
    for name, after in lines[0].scores.items() if with_scores else ():
        before = score_before_sft(lines, name)
        for metric in METRICS if after.is_graded else METRICS[:1]:
            old, new = before.value(metric) if before else None, after.value(metric)
            if old is not None and new is not None:
                parts.append(f"{after.label(metric)} on {name} {old:.3f} → {new:.3f}")
    return ", ".join(parts)


def sft_progress(line: IterationRecord) -> SftProgress | None:
    """The figures for the status, from the record of iteration 0."""
    if (sft := line.sft) is None:
        return None
    name = next(iter(line.scores or sft.eval_before), "")
    before, after = score_before_sft([line], name), line.scores.get(name)
    return SftProgress(
        step=sft.step,
        max_steps=sft.max_steps,
        loss=sft.losses[-1] if sft.losses else None,
        accuracy_before=before.accuracy if before and not (after and after.has_only_rewards) else None,
        accuracy_after=after.accuracy if after else None,
    )
