"""What `gvm init` has sized a job for. It notes that in annotations, which are the defaults of `gvm plan`. Pure."""

from gvm_api.errors import SpecError
from gvm_api.spec import GVMTrainingJob

GPU, PROMPT_TOKENS, RESPONSE_TOKENS = (
    f"gvm.rlhflow.dev/{name}" for name in ("gpu", "prompt-tokens", "response-tokens")
)


def annotation(job: GVMTrainingJob, key: str) -> str:
    """The value of one of these annotations. "" if the job does not have it."""
    annotations = (job.metadata.model_extra or {}).get("annotations")
    return str(annotations.get(key) or "") if isinstance(annotations, dict) else ""


def mean_tokens(job: GVMTrainingJob, key: str, *, limit: int) -> int:
    """A mean length, but no more than the job's limit, which may have been lowered since. 0 if there is none."""
    text = annotation(job, key) or "0"
    if not text.isdecimal():
        raise SpecError("metadata.annotations", f"{key} {text!r} is not a number of tokens", "correct or remove it")
    return min(int(text), limit)
