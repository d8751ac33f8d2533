"""Converts the scale of a run that began with a retired policy, whose loss lacked the factor of `trl_scale`.

Adam's moments, `maxGradNorm` and `adamEpsilon` would all have to grow by that factor, but the last two are the job's.
Dividing the loss by it gives the same steps. It is measured once, on the checkpoint's iteration, and then pinned.
"""

import json
from pathlib import Path

from gvm_api.migrations.retired import found_at
from gvm_api.migrations.table import RETIRED_POLICIES
from gvm_api.spec import JobSpec
from gvm_runs.inputs import ModelOrigin
from gvm_runs.pins import RunPins


def with_loss_unit(pins: RunPins, checkpoint: Path, spec: JobSpec, *, response_length: int) -> RunPins:
    """The pins of a run that resumes from this intact checkpoint. `response_length` is that of its `Estimator`."""
    file, state = checkpoint / "model" / ModelOrigin.FILE, json.loads((checkpoint / "loop.json").read_bytes())
    recorded = json.loads(file.read_bytes()).get("pins") if file.exists() else None
    if recorded and "lossUnit" in recorded:  # the pins may be from an earlier checkpoint than the mirror's
        return pins.model_copy(update={"loss_unit": recorded["lossUnit"]})
    is_retired = found_at(state, "allocator.allocation.policy") in RETIRED_POLICIES
    if not (recorded.get("hasPlainScale") if recorded else is_retired):
        return pins
    line, weighting = state["metricsLine"], spec.algorithm.weighting
    if weighting == "token_mean" or not line.get("response_tokens_mean"):
        return pins
    worth = found_at(line, "decisions.width.value") or 1 if spec.algorithm.fits_baseline else 1
    num_replayed, num_sampled = line.get("num_replayed") or 0, line.get("num_sampled") or line["num_prompts"]
    unit = (line["num_prompts"] + num_replayed) / (worth * num_sampled + num_replayed)
    if weighting == "prompt_mean":
        unit *= response_length / line["response_tokens_mean"]
    return pins.model_copy(update={"loss_unit": unit})
