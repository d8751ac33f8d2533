"""The plan for a server that starts on the learner's GPUs: `python -m gvm_checks.plan.server_options JOB MODEL BYTES`.

Only then are the model's folder and the GPU's memory known. The last line of the output has vLLM's options, as JSON.
"""

import json
import math
import sys
from dataclasses import replace
from pathlib import Path

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.gpu_time.server_memory import FIXED_CACHE, SHARE, SLEEP_MODE
from gvm_api.load import load_job
from gvm_api.spec import JobSpec, ModelSpec
from gvm_checks.model_configuration import read_configuration
from gvm_checks.plan.model_shape import ModelShape, model_shape
from gvm_checks.plan.servers import server_beside_learner
from gvm_host.model_source import locate
from gvm_host.user_code import declare_code


def options_beside_learner(spec: JobSpec, shape: ModelShape, gpu_memory: int) -> dict[str, object]:
    """What lets a server stay on the GPU. Empty if it has to take turns with the learner."""
    similar = min(reversed(GPUS.values()), key=lambda gpu: abs(gpu.memory - gpu_memory))
    server = server_beside_learner(spec, shape, replace(similar, memory=gpu_memory))
    if server is None:
        return {}
    stated = spec.rollout.engine_args
    if SHARE in stated and FIXED_CACHE not in stated:
        return {SLEEP_MODE: False}
    # Otherwise vLLM would measure what is free, which changes while a learner works. The share tells it its room.
    return {SLEEP_MODE: False, FIXED_CACHE: server.cache, SHARE: math.ceil(1000 * server.usable / gpu_memory) / 1000}


def main(job_file: str, model: str, gpu_memory: str) -> None:
    """Print the options. With a model that cannot be planned, the roles take turns."""
    spec = load_job(Path(job_file), is_recorded=True, skips_unknown=True).spec
    declare_code(spec)
    try:
        folders = [model, *([locate(spec.teacher_model, with_weights=False).weights] if spec.teacher_model else [])]
        policy, *auxiliary = (model_shape(read_configuration(ModelSpec(path=folder))) for folder in folders)
    except ValueError as error:
        print(f"the learner's memory is not known: {error}", file=sys.stderr)
        options = {}
    else:
        options = options_beside_learner(spec, replace(policy, auxiliary=tuple(auxiliary)), int(gpu_memory))
    print(json.dumps(options))


if __name__ == "__main__":
    main(*sys.argv[1:])
