"""What a held-out score does not show by itself. Terminal, status, pages and model card all word it here."""

from collections.abc import Iterator, Sequence

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.wording import NOTABLE, percent
from gvm_runs.figures.evaluations import scores_of
from gvm_runs.figures.sft import score_before_sft, start_label


def score_limits(
    score: EvaluationScore, other: EvaluationScore | None = None, where: str = "", *, with_unjudged: bool = True
) -> list[str]:
    """The limits of a score, as clauses. A figure that the record lacks is never taken for 0.

    Args:
        other: the score with which it is compared.
        where: names that one, as in "before training".
        with_unjudged: false if the caller reports the responses that were not judged, with their cause.
    """
    result = "count as 0, or as the lowest reward" if score.has_only_rewards else "count as wrong"
    limits = [*_cut_off(score, other, where), *_left_out(score)]
    if with_unjudged and score.unjudged_fraction:
        limits.append(f"{percent(score.unjudged_fraction)} of the responses were not judged, and {result}")
    if score.num_penalised and score.num_samples:
        failed = percent(score.num_penalised / score.num_samples)
        penalty = "got reward.failureReward" if score.has_only_rewards else "count as wrong"
        limits.append(f"{failed} of the responses ended in an error or a timeout, and {penalty}")
    if score.overlap_remark:
        limits.append(score.overlap_remark)
    return limits


def limits_in_run(
    lines: Sequence[IterationRecord], name: str, iteration: int | None = None, *, with_unjudged: bool = True
) -> list[str]:
    """`score_limits` on a set after an iteration, by default the last, against the first comparable score."""
    lines = [line for line in lines if iteration is None or line.iteration <= iteration]
    if not (scores := scores_of(lines, name)):
        return []
    first, last = min(scores), max(scores)
    before_sft = score_before_sft(lines, name) if first == 0 else None
    if first == last:
        return score_limits(scores[last], before_sft, "before SFT", with_unjudged=with_unjudged)
    where = f"after iteration {first:,}" if first else start_label(lines)
    limits = score_limits(scores[last], scores[first], where, with_unjudged=with_unjudged)
    if before_sft is not None and _is_notable(before_sft):
        limits.append(f"after SFT, {', and '.join(_cut_off(scores[0], before_sft, 'before SFT'))}")
    return limits


def _is_notable(score: EvaluationScore | None) -> bool:
    return score is not None and (score.cut_off_fraction or 0.0) >= NOTABLE


def _cut_off(score: EvaluationScore, other: EvaluationScore | None, where: str) -> Iterator[str]:
    if score.cut_off_fraction is None or not (_is_notable(score) or _is_notable(other)):
        return
    clause = f"{percent(score.cut_off_fraction)} of the responses were cut off at the length limit"
    if other is not None:
        clause += f" ({'not recorded' if other.cut_off_fraction is None else percent(other.cut_off_fraction)} {where})"
    yield clause


def _left_out(score: EvaluationScore) -> Iterator[str]:
    causes = {"exceeding dataset.maxPromptTokens": score.num_too_long, "having no answer": score.num_unanswered}
    num_rows = sum(filter(None, [score.num_rows, *causes.values()]))
    for cause, num in causes.items():
        if num:
            yield f"{num:,} of {num_rows:,} rows {'was' if num == 1 else 'were'} left out for {cause}"
