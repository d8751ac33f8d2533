"""The findings about a model that has collapsed, and about a training reward that has fallen without a collapse."""

from collections.abc import Sequence

from gvm_api.figures.health.finding import RESUME, Finding
from gvm_api.figures.health.good_models import GoodModels
from gvm_api.iteration import IterationRecord, RewardPart
from gvm_api.spec import JobSpec

COLLAPSED, REWARD_FALLING = "Collapsed", "RewardFalling"

_EARLY = 5
"""A rate with which the model does not outlast this many iterations is far too high."""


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
    part, rise = _risen_part(spec, before, trained[-1])
    return Finding(
        reason=COLLAPSED,
        summary=f"the model has collapsed {when}",
        evidence=f"{collapse.evidence}, while {rise}" if rise else collapse.evidence,
        advice=f"Likely causes: {'; '.join(_causes(spec, before, trained[-1], part))}. {start} at a lower rate "
        f"with `{RESUME} --iteration {checkpoint or 0} --set learner.learningRate={rate:.1e}`",
    )


def falling_reward(spec: JobSpec, models: GoodModels) -> Finding | None:
    """The warning about a fall in training that the held-out scores do not confirm."""
    if models.collapse is not None or (curve := models.falling) is None:
        return None
    if not (curve.speaks_for_all_prompts or models.awaits_evaluation):  # the policy has turned to harder prompts
        return None
    verdict = "no evaluation has followed yet" if models.awaits_evaluation else "the held-out set shows no worse model"
    order = "" if spec.dataset.shuffle else " (dataset.shuffle is false)"
    return Finding(
        reason=REWARD_FALLING,
        summary=f"the training {curve.name.removeprefix('mean ')} has fallen",
        evidence=f"{curve.evidence}, but {verdict}",
        advice=f"Possible causes besides a worse model are the order of the data{order}, and a reward that changes "
        "during the run. Judge the run by its held-out accuracy",
    )


def _risen_part(spec: JobSpec, before: IterationRecord, after: IterationRecord) -> tuple[str, str]:
    """The part of the reward that has gained most since the collapse, and the evidence. Empty if none has."""
    gains = []
    for part in spec.reward.parts:
        old, new = ((line.reward_parts or {}).get(part.name, RewardPart()).mean for line in (before, after))
        if old is not None and new is not None and (gain := part.weight * (new - old)) > 0:
            change = f"the reward's part {part.name} {'rose' if new > old else 'went'} from {old:.3g} to {new:.3g}"
            gains.append((gain, part.name, change))
    return max(gains)[1:] if gains else ("", "")


def _causes(spec: JobSpec, before: IterationRecord, after: IterationRecord, risen_part: str) -> list[str]:
    causes = [f"learner.learningRate {spec.learner.learning_rate:g} is too high"]
    if (after.truncated_fraction or 0.0) > (before.truncated_fraction or 0.0) + 0.3:
        causes.append("responses have grown beyond rollout.maxResponseTokens")
    parts = spec.reward.resolved_parts
    if risen_part:
        causes.insert(0, f"the part {risen_part} pays for wrong responses, and needs less weight in a new run")
    elif len(parts) > 1 or parts[0].type not in ("math", "exact"):
        causes.append("a part of the reward, such as a length penalty, pays for wrong responses")
    if spec.algorithm.max_staleness > 1:
        causes.append(f"algorithm.maxStaleness {spec.algorithm.max_staleness} is too high")
    if not (spec.dataset.shuffle or spec.evaluation.datasets):
        causes.append("only the data has become harder (dataset.shuffle is false), which a held-out set would show")
    return causes
