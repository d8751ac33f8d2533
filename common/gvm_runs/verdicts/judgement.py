"""Turns a run's records into findings.

Findings about training rest on the newest iterations, and those about the model on the newest evaluation, so they end
when their fault does. A figure that the record lacks gives no finding.
"""

from collections.abc import Iterator, Sequence

from gvm_api.finding import Finding
from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wording import NOTABLE, counted, percent
from gvm_runs.figures.constant_answer import is_at_baseline, repeats_one_answer
from gvm_runs.figures.evaluations import since_code_change, without_inconclusive
from gvm_runs.figures.summary import accept_rate
from gvm_runs.figures.unjudged import unjudged_advice, unjudged_share
from gvm_runs.figures.variance import RECENT_ITERATIONS
from gvm_runs.verdicts.collapse import collapse_finding, falling_reward
from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.learning_signal import accepts_everything, no_entropy, no_gradient
from gvm_runs.verdicts.rejections import cut_off, wrong_form
from gvm_runs.verdicts.relevant import relevant_records, with_current_reward
from gvm_runs.verdicts.shares import Count, Share, high_share, wilson_interval
from gvm_runs.verdicts.sources import never_accepted
from gvm_runs.verdicts.standstill import standstill

_MOST_FINDINGS = 4
_FEW = 0.05
_CHECK_THE_PROMPT = (
    "See whether the question reaches the model with `gvm samples RUN --eval`. If it does, train longer, with a lower "
    "learner.learningRate, or from a stronger model"
)


def findings(spec: JobSpec, lines: Sequence[IterationRecord]) -> list[Finding]:
    """What is wrong with a run after the last of these records, most important first. Empty if nothing is."""
    lines = without_inconclusive(relevant_records(lines))
    trained = [line for line in since_code_change(lines) if line.iteration > 0]
    if not trained:
        return []
    evaluated = next((line for line in reversed(trained) if line.scores), None)
    models = GoodModels(spec, lines)
    collapse = collapse_finding(spec, lines, models)
    candidates = [collapse or (_constant_answer(spec, evaluated) if evaluated else None)]
    candidates.append(falling_reward(spec, models))
    if spec.algorithm.trains_on_reward:
        candidates += _reward_findings(spec, trained, has_collapsed=collapse is not None)
    # A policy without entropy also stands still, but a higher learning rate would be the wrong advice.
    if collapse is None and not any(finding and finding.reason == "NoVariety" for finding in candidates):
        candidates.append(standstill(spec, lines))
    return [finding for finding in candidates if finding][:_MOST_FINDINGS]


def _reward_findings(
    spec: JobSpec, trained: Sequence[IterationRecord], *, has_collapsed: bool
) -> Iterator[Finding | None]:
    recent = [line for line in trained if line.iteration > trained[-1].iteration - RECENT_ITERATIONS]
    unjudged = high_share(recent, _count_unjudged, limit=0.2, healthy=0.1)
    causes = [
        _many_unjudged(unjudged) if unjudged else None,
        cut_off(spec.rollout.max_response_tokens, with_current_reward(recent)),
        wrong_form(spec.reward, recent),
    ]
    signal = accepts_everything(spec, recent, trained[0])
    if signal is None and not has_collapsed:
        signal = no_gradient(spec, recent, is_explained=any(causes), has_succeeded=_has_succeeded(trained))
    if signal and signal.reason in ("AllAccepted", "AllSolved") and (hidden := _hidden_failures(recent)):
        causes[0], signal = causes[0] or hidden, None
    if has_collapsed:  # the other findings would be its symptoms, and their advice would mislead
        yield causes[0] or signal
        return
    yield from causes
    yield signal or no_entropy(spec, recent)
    yield never_accepted(spec, trained)


def _has_succeeded(lines: Sequence[IterationRecord]) -> bool:
    """Whether the model has at some time solved more than a few training prompts, by the current reward."""
    rates = [(line.accept_rate or 0.0, line.num_judged) for line in with_current_reward(lines)]
    return any(wilson_interval(rate, num_judged)[0] > _FEW for rate, num_judged in rates)


def _count_unjudged(line: IterationRecord) -> Count:
    return Count(line.num_samples - line.num_judged + (line.num_penalised or 0), line.num_samples)


def _hidden_failures(lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if responses only seem to pass, because most of the others are not judged."""
    unjudged, num_samples = unjudged_share(lines), sum(line.num_samples for line in lines)
    if unjudged < max(NOTABLE, 1 - (accept_rate(lines) or 0.0)):
        return None
    return _many_unjudged(Share(lines=lines, cases=unjudged * num_samples, total=num_samples))


def _many_unjudged(share: Share) -> Finding:
    num_penalised = sum(line.num_penalised or 0 for line in share.lines)
    result = f"{num_penalised:,} of them were trained on as wrong" if num_penalised else "were not trained on"
    return Finding(
        reason="ManyUnjudged",
        summary="many responses cannot be judged",
        evidence=f"{share.text('response')} ended in an error or a timeout, and {result}",
        advice=f"Read some with `gvm samples RUN --outcome error` or `timeout`: {unjudged_advice(share.lines)}",
    )


def _constant_answer(spec: JobSpec, line: IterationRecord) -> Finding | None:
    for name, score in line.scores.items():
        where = f"{counted(score.num_prompts or 0, 'prompt')} of {name} after iteration {line.iteration:,}"
        if score.top_answer and repeats_one_answer(score):
            repetition = (
                f"{percent(score.top_answer.fraction)} of the responses to {where} say {score.top_answer.text!r}"
            )
            return Finding(
                reason="SameAnswer",
                summary="the model gives nearly the same answer to every prompt",
                evidence="; ".join(filter(None, [repetition, _baseline(score)])),
                advice=_CHECK_THE_PROMPT,
            )
        if (spec.evaluation.metric == "accuracy" or not score.is_graded) and is_at_baseline(score):
            return Finding(
                reason="NoBetterThanConstant",
                summary="the model is not clearly better than a constant answer",
                evidence=f"its accuracy on {where} is {score.accuracy:.3f}; {_baseline(score)}",
                advice=_CHECK_THE_PROMPT,
            )
    return None


def _baseline(score: EvaluationScore) -> str:
    common = score.top_reference
    return f"always answering {common.text!r} would score {common.fraction:.3f}" if common else ""
