"""The recommended settings, for `gvm init`, `gvm validate`, `gvm probe` and the manual. Pure.

docs/convergence.md has the evidence for them.
"""

from pydantic import ValidationError

from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import ADAM_EPSILON as ADAM_EPSILON
from gvm_api.spec.defaults import ADAPTER_LEARNING_RATE as ADAPTER_LEARNING_RATE
from gvm_api.spec.defaults import BASELINE as BASELINE
from gvm_api.spec.defaults import LEARNING_RATE as LEARNING_RATE
from gvm_api.spec.defaults import POLICY as POLICY
from gvm_api.spec.defaults import SHORT_RESPONSE_TOKENS as SHORT_RESPONSE_TOKENS
from gvm_api.spec.policies import CHOSEN_SHARE as CHOSEN_SHARE
from gvm_api.spec.policies import GROUP
from gvm_api.spec.values import WITH_BASELINES

MIN_VISITS = 2
"""With fewer visits per prompt, most choices of a policy without predictions are among unknown prompts."""


def baseline_advice(spec: JobSpec, response_tokens: int | None = None, *, as_option: bool = False) -> str:
    """Says if the job should have another baseline. Its responses are as long as given, or else as its limit.

    `as_option` names the option of `gvm init` instead of the fields.
    """
    algorithm, length = spec.algorithm, response_tokens or spec.rollout.max_response_tokens
    responses = f"responses of {'about' if response_tokens else 'up to'} {length:,} tokens"
    setting = "--baseline" if as_option else "algorithm.baseline:"
    if length > SHORT_RESPONSE_TOKENS and algorithm.fits_baseline:
        condition = "" if response_tokens else f"if they average more than {SHORT_RESPONSE_TOKENS}, "
        return (
            f"a fitted baseline is only measured with short responses, and this job has {responses}; {condition}we "
            f"recommend {setting} group (docs/convergence.md)"
        )
    if length > SHORT_RESPONSE_TOKENS or algorithm.fits_baseline or baseline_conflict(spec):
        return ""
    others = {
        "name: grpo": algorithm.name not in WITH_BASELINES,
        "weights: prompt_mean": algorithm.weights != "prompt_mean",
    }
    besides = "".join(f" and {field}" for field, is_needed in others.items() if is_needed and not as_option)
    return f"for {responses}, we recommend {setting} {BASELINE}{besides} (docs/convergence.md)"


def baseline_conflict(spec: JobSpec) -> str:
    """Why the job would be invalid with the recommended algorithm and allocation. Empty if it would not."""
    fields = spec.model_dump(mode="json", exclude_unset=True)
    fields["algorithm"] = fields.get("algorithm", {}) | {"name": "grpo", "baseline": BASELINE, "weights": "prompt_mean"}
    fields["allocation"] = {"policy": POLICY}
    try:
        JobSpec.model_validate(fields)
    except ValidationError as error:
        return error.errors()[0]["msg"].removeprefix("Value error, ").partition(";")[0]
    return ""


def usual_learning_rate(spec: JobSpec) -> float:
    """The rate to begin with for the weights that the job trains."""
    return LEARNING_RATE if spec.model.lora is None else ADAPTER_LEARNING_RATE


def is_rate_too_low(spec: JobSpec) -> bool:
    """Whether the job has at most a tenth of the usual rate, which is below all that published runs learn with."""
    return round(usual_learning_rate(spec) / spec.learner.learning_rate) >= 10


def group_size(algorithm: str) -> int:
    """Samples of each chosen prompt, for grpo or raftpp."""
    return GROUP if algorithm == "grpo" else 1
