"""The findings about a model that has collapsed, and about a training reward that has fallen without a collapse."""

from collections.abc import Sequence

from gvm_api.finding import RESUME, Finding
from gvm_api.iteration import IterationRecord, RewardPart
from gvm_api.spec import JobSpec
from gvm_api.status import COLLAPSED
from gvm_api.wording import percent
from gvm_runs.verdicts.good_models import GoodModels

REWARD_FALLING = "RewardFalling"

_EARLY = 5
"""A rate with which the model does not outlast this many iterations is far too high."""
_OF_PART, _OF_REWARD = 0.1, 0.02
"""A part's gain is mentioned from these shares of its own size, and of that of all parts."""


def collapse_finding(spec: JobSpec, lines: Sequence[IterationRecord], models: GoodModels) -> Finding | None:
    """The finding, with the command that goes back."""
    if (collapse := models.collapse) is None:
        return None
    checkpoint = models.newest_good(models.recorded_checkpoints)
    start = f"The last good model is that of iteration {checkpoint:,}. Continue from it" if checkpoint else ""
    if checkpoint == 0:
        start = "The last good model is the result of SFT. Continue from it"
    elif checkpoint is None:
        start = "There is no checkpoint from before that, so the last good model is the initial one. Start again"
    rate = spec.learner.learning_rate / (10 if collapse.last_good < _EARLY else 3)
    when = f"after iteration {collapse.last_good:,}" if collapse.last_good else "from the first iteration on"
    trained = [line for line in lines if line.iteration]
    before = next((line for line in reversed(trained) if line.iteration <= collapse.last_good + 1), trained[0])
    changes = " and ".join(filter(None, [_risen_part(spec, before, trained[-1]), _cut_offs(before, trained[-1])]))
    command = f"{RESUME} --iteration {checkpoint or 0} --set learner.learningRate={rate:.1e}"
    return Finding(
        reason=COLLAPSED,
        summary=f"the model has collapsed {when}",
        evidence=f"{collapse.evidence}, while {changes}" if changes else collapse.evidence,
        advice=f"The cause is not known; check {'; '.join(_checks(spec, before, trained[-1]))}. "
        f"{start} at a lower rate with `{command}`",
        resume_command=command,
    )


def falling_reward(spec: JobSpec, models: GoodModels) -> Finding | None:
    """The warning about a fall in training that the held-out scores do not confirm."""
    if models.collapse is not None or (curve := models.falling) is None:
        return None
    if not (curve.is_unbiased or models.awaits_evaluation):  # the policy has turned to harder prompts
        return None
    verdict = "no evaluation has followed yet" if models.awaits_evaluation else "the held-out set shows no worse model"
    order = "" if spec.dataset.shuffle else " (dataset.shuffle is false)"
    return Finding(
        reason=REWARD_FALLING,
        summary=f"the training {curve.name.removeprefix('mean ')} has fallen",
        evidence=f"{curve.evidence}, but {verdict}",
        advice=f"Possible causes besides a worse model are the order of the data{order}, and a reward that changes "
        "during the run. Judge the run by its held-out score",
    )


def _risen_part(spec: JobSpec, before: IterationRecord, after: IterationRecord) -> str:
    """The part of the reward that has gained most since the collapse, as a clause. Empty if none has clearly."""
    means = {name: part.mean or 0.0 for name, part in (before.reward_parts or {}).items()}
    gains, size = [], sum(abs(part.weight * means.get(part.name, 0.0)) for part in spec.reward.parts)
    for part in spec.reward.parts:
        old, new = ((line.reward_parts or {}).get(part.name, RewardPart()).mean for line in (before, after))
        if old is None or new is None:
            continue
        gain = part.weight * (new - old)
        if gain > max(_OF_PART * abs(part.weight * old), _OF_REWARD * size):
            change = f"the reward's part {part.name} {'rose' if new > old else 'went'} from {old:.3g} to {new:.3g}"
            gains.append((gain, change))
    return max(gains)[1] if gains else ""


def _cut_offs(before: IterationRecord, after: IterationRecord) -> str:
    old, new = before.truncated_fraction, after.truncated_fraction
    if old is None or new is None or new <= old + 0.3:
        return ""
    return f"the share of responses that are cut off rose from {percent(old)} to {percent(new)}"


def _checks(spec: JobSpec, before: IterationRecord, after: IterationRecord) -> list[str]:
    """The usual causes that this job can have, as questions."""
    checks = [f"whether learner.learningRate {spec.learner.learning_rate:g} is too high"]
    if _cut_offs(before, after):
        checks.append("whether rollout.maxResponseTokens is too low")
    parts = spec.reward.resolved_parts
    if len(parts) > 1 or parts[0].type not in ("math", "exact"):
        checks.append("whether the reward pays for wrong responses")
    if spec.algorithm.max_staleness > 1:
        checks.append(f"whether algorithm.maxStaleness {spec.algorithm.max_staleness} is too high")
    if not (spec.dataset.shuffle or spec.evaluation.datasets):
        checks.append("with a held-out set whether only the data has become harder (dataset.shuffle is false)")
    return checks
