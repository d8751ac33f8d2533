"""Records of runs with and without faults."""

from gvm_api.iteration import CommonAnswer, EvaluationScore, IterationRecord, Rejection
from gvm_api.spec import JobSpec

PYTHON = {"type": "python", "function": "rewards:marks"}


def job_spec(name="grpo", **sections):
    usual = {"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": {"name": name}}
    usual |= {"allocation": {"policy": "uniform"}, "evaluation": {"datasets": []}}
    return JobSpec.model_validate(usual | sections)


def iteration(number, *, accepted=0.4, tied=0.5, prompts=16, samples=4, causes=None, **others):
    rejections = {name: Rejection(fraction=share, example="'Yes.' for 'yes'") for name, share in (causes or {}).items()}
    figures = {
        "step": number,
        "num_sampled": prompts,
        "num_samples_main": prompts * samples,
        "accept_rate": accepted,
        "reward_mean": accepted,
        "reward_std": (accepted * (1 - accepted)) ** 0.5,
        "zero_gradient_fraction": tied,
        "truncated_fraction": (causes or {}).get("cut_off", 0.0),
        "rejections": rejections,
    }
    return IterationRecord(iteration=number, **figures | others)


def iterations(num, *, first=1, **figures):
    return [iteration(number, **figures) for number in range(first, first + num)]


def scores(accuracy, *, given=0.4, expected=10 / 24, num_prompts=24, answer="billing"):
    """By default, 24 tickets for three teams."""
    score = EvaluationScore(
        accuracy=accuracy,
        reward_mean=accuracy,
        num_prompts=num_prompts,
        samples=1,
        top_answer=CommonAnswer(text=answer, fraction=given),
        top_reference=None if expected is None else CommonAnswer(text="technical", fraction=expected),
    )
    return {"heldout": score}
