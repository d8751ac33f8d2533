"""Findings about responses that are rejected for their form or their length, and not for a wrong answer."""

from collections.abc import Sequence
from functools import partial

from gvm_api.finding import Finding
from gvm_api.iteration import IterationRecord, RejectionCause
from gvm_api.spec.reward import RewardSpec
from gvm_api.wording import percent
from gvm_runs.figures.derived import accept_rate_repeats_reward
from gvm_runs.verdicts.shares import Count, high_share

LAST_NUMBER = r"(-?\d+(?:,\d{3})*(?:\.\d+)?)\D*$"

CAUSES: dict[RejectionCause, tuple[str, str]] = {
    "cut_off": (
        "were cut off",
        "Raise rollout.maxResponseTokens, ask for shorter responses, or set rollout.stop if text follows the answer",
    ),
    "other_form": (
        "differ from the reference only in case, punctuation or the way a number is written",
        "If they are correct, set reward.ignore: [case, fullStop] for exact, use math for numbers, or relax the reward",
    ),
    "unknown_unit": (
        "have the correct number, followed by words that math does not take for a unit",
        "If they are correct, ask for the number alone, or capture it with reward.pattern",
    ),
    "decimal_comma": ("have a reference with a decimal comma", "Write 3.5 instead of 3,5 in the data set"),
    "special_token": (
        "had a special token removed before the reward saw them",
        "If it is the answer tag, set reward.skipSpecialTokens: false",
    ),
    "open_thoughts": ("never close their reasoning", "Check the chat template, or set reward.includeThinking: true"),
    "answer_in_thoughts": (
        "match reward.pattern only in their reasoning",
        "Set reward.includeThinking: true to judge whole responses",
    ),
    "no_match": ("do not match reward.pattern", "Correct reward.pattern, or ask for that format in the prompt"),
    "undeclared": (
        "declare no answer",
        rf"Ask for \boxed{{}} in dataset.systemPrompt, or take the last number with reward.pattern '{LAST_NUMBER}'",
    ),
    "within_text": (
        "have the correct answer among other words",
        "If they are correct, ask for the answer alone, or make the reward extract it, e.g. with reward.pattern",
    ),
}
"""What is true of the responses with each cause, and what to try."""

_OTHER_LIMITS = {
    "request_limit": "Raise max_tokens in the agent's own requests, or ask for shorter responses",
    "turn_limit": "Raise environment.maxTurns, or ask for fewer steps",
}
"""The advice for episodes with these `episode_events`."""
_UNREADABLE: tuple[RejectionCause, ...] = (
    "decimal_comma",
    "special_token",
    "open_thoughts",
    "answer_in_thoughts",
    "no_match",
    "undeclared",
)
_SHARES_OF_RIGHT: dict[RejectionCause, tuple[float, float]] = {
    "other_form": (0.2, 0.08),
    "unknown_unit": (0.2, 0.08),
    "within_text": (0.75, 0.5),  # a wrong response may mention the correct answer too
}
"""`limit` and `healthy` for the rejected share of the responses that have the correct answer."""
_CHANCE = 0.05
"""Share of all responses that may mention the correct answer by chance."""
_LONG_LIMIT = 128
"""Tokens from which a limit leaves room for reasoning."""


def cut_off(max_tokens: int, lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if so many responses are rejected at the token limit that it works as a penalty on length."""
    # At a short limit, a small model that rambles in half of its responses learns to stop, as in the word-problems
    # example. A long limit interrupts reasoning.
    limit, healthy = (0.6, 0.55) if max_tokens < _LONG_LIMIT else (0.25, 0.2)
    if (share := high_share(lines, _cut_off_and_rejected, limit=limit, healthy=healthy)) is None:
        return None
    # A limit of a few tokens is intended if the answer comes first. Many such responses are then accepted.
    if share.cases < 0.92 * sum((line.truncated_fraction or 0.0) * line.num_judged for line in share.lines):
        return None
    result = "got the lowest reward" if lines[-1].has_only_rewards else "were rejected"
    evidence = f"{share.text('response')} reached the token limit and {result}"
    summary = f"{'most' if share.value > 0.5 else 'many'} responses are cut off"
    return Finding(reason="CutOff", summary=summary, evidence=evidence, advice=cut_off_advice(share.lines))


def cut_off_advice(lines: Sequence[IterationRecord]) -> str:
    """Names the limit that has cut off most responses. Episodes have others besides that of their tokens."""
    num_cut = sum((line.truncated_fraction or 0.0) * line.num_samples for line in lines)
    for event, advice in _OTHER_LIMITS.items():
        if 2 * sum((line.episode_events or {}).get(event, 0) for line in lines) > num_cut:
            return advice
    return CAUSES["cut_off"][1]


def wrong_form(reward: RewardSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if the reward rejects many correct answers, or cannot find an answer in most responses."""
    if lines[-1].has_only_rewards:
        return None
    return _right_answers_rejected(reward, lines) or _no_answer_found(lines)


def _right_answers_rejected(reward: RewardSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    for cause, (limit, healthy) in _SHARES_OF_RIGHT.items():
        if (share := high_share(lines, partial(_count_among_right, cause), limit=limit, healthy=healthy)) is None:
            continue
        remedy = cause
        if cause == "within_text":
            if share.cases < _CHANCE * sum(line.num_judged for line in share.lines):
                continue
            counts = {candidate: sum(_num_with(candidate, line) for line in share.lines) for candidate in _UNREADABLE}
            remedy = next((candidate for candidate, num in counts.items() if num >= share.cases / 2), cause)
        summary, advice = "the reward rejects responses that look correct", CAUSES[remedy][1]
        if hint := _threshold_hint(reward, share.lines):
            summary = "responses that look correct are not accepted"
            advice = f"{hint}. Otherwise, look at their form. {advice}"
        return Finding(
            reason="RightAnswersRejected",
            summary=summary,
            evidence=f"{share.text('correct-looking response')} were rejected; they {CAUSES[cause][0]}",
            advice=advice,
            example=_example(cause, share.lines),
        )
    return None


def _threshold_hint(reward: RewardSpec, lines: Sequence[IterationRecord]) -> str:
    """Advice if a user's graded reward decides, since that may recognise an answer without accepting it."""
    names = [part.name for part in reward.resolved_parts]
    index = names.index(reward.deciding_first[0])
    part = reward.resolved_parts[index]
    is_graded = any(line.reward_mean is not None and not accept_rate_repeats_reward(line) for line in lines)
    if part.is_built_in or not is_graded:
        return ""
    field = f"reward.parts[{index}]" if reward.parts else "reward"
    return f"If they score higher than wrong answers, lower {field}.acceptThreshold from {part.threshold:g}"


def _no_answer_found(lines: Sequence[IterationRecord]) -> Finding | None:
    for cause in _UNREADABLE:
        # If some responses are accepted without the special token, the reward does not need it.
        limit = 0.95 if cause == "special_token" else 0.5
        if share := high_share(lines, partial(_count_among_judged, cause), limit=limit, healthy=0.35):
            return Finding(
                reason="NoAnswerFound",
                summary="the reward finds no answer in most responses",
                evidence=f"{share.text('response')} {CAUSES[cause][0]}",
                advice=CAUSES[cause][1],
                example=_example(cause, share.lines),
            )
    return None


def leading_cause(line: IterationRecord) -> str:
    """The most frequent cause in one record and its remedy, without any test of significance. Empty without one."""
    cause = max(CAUSES, key=lambda cause: _num_with(cause, line))
    if not (num := _num_with(cause, line)):
        return ""
    advice = cut_off_advice([line]) if cause == "cut_off" else CAUSES[cause][1]
    return f"{percent(num / line.num_judged)} {CAUSES[cause][0]}. {advice}"


def _num_with(cause: RejectionCause, line: IterationRecord) -> float:
    rejection = (line.rejections or {}).get(cause)
    return rejection.fraction * line.num_judged if rejection else 0.0


def _count_among_judged(cause: RejectionCause, line: IterationRecord) -> Count | None:
    return None if line.rejections is None else Count(_num_with(cause, line), line.num_judged)


def _count_among_right(cause: RejectionCause, line: IterationRecord) -> Count | None:
    num_accepted = (line.accept_rate or 0.0) * line.num_judged
    return None if line.rejections is None else Count(_num_with(cause, line), _num_with(cause, line) + num_accepted)


def _cut_off_and_rejected(line: IterationRecord) -> Count | None:
    """Count the responses that were cut off and rejected. A record without `rejections` gives a lower bound."""
    if line.rejections is not None or line.truncated_fraction is None:
        return _count_among_judged("cut_off", line)
    return Count(max(line.truncated_fraction - (line.accept_rate or 0.0), 0.0) * line.num_judged, line.num_judged)


def _example(cause: RejectionCause, lines: Sequence[IterationRecord]) -> str:
    recorded = (line.rejections.get(cause) for line in reversed(lines) if line.rejections)
    return next((rejection.example for rejection in recorded if rejection), "")
