"""The example's job, and what the benchmarks need to know about its task."""

from pathlib import Path
from typing import Any

from tests.support.job_files import Settings, read_job, set_fields
from transformers import PreTrainedTokenizerBase

from gvm_api import yaml_format

ROOT = Path(__file__).parents[2]
NUM_SAMPLES = 64
"""Per iteration, in every design."""


def write_job(file: Path, settings: Settings) -> Path:
    """The example's job with other settings, without evaluations and with a single checkpoint."""
    job: dict[str, Any] = read_job(ROOT / "examples/reverse.yaml")
    spec = job["spec"]
    spec["dataset"]["path"] = str(ROOT / spec["dataset"]["path"])
    spec["evaluation"], spec["algorithm"]["baseline"] = {"datasets": []}, "group"
    set_fields(spec, {"storage.checkpointEveryIterations": 10_000, "model.lora.export": "adapter"} | settings)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(yaml_format.dump(job))
    return file


def end_tokens(tokenizer: PreTrainedTokenizerBase, stop_strings: tuple[str, ...]) -> set[int]:
    """The tokens that end a response by themselves, for samplers that know no stop strings."""
    texts = tokenizer.batch_decode([[token] for token in range(len(tokenizer))]) if stop_strings else []
    ends = {token for token, text in enumerate(texts) if any(stop in text for stop in stop_strings)}
    return ends | {int(tokenizer.eos_token_id)}
