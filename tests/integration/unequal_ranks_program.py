"""Run by torchrun from test_unequal_ranks: the gradients of updates in which one rank does something of its own.

Usage: torchrun … unequal_ranks_program.py FOLDER CASE…, where a case is EVENT/SHARDING. It writes FOLDER/RANKS.pt.
A single process takes the same updates eagerly, and nothing happens to it.
"""

import gc
import sys
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest import mock

import numpy as np
import torch
import transformers
from deepspeed.utils import safe_get_full_optimizer_state
from image_models import encoded, picture
from torch._dynamo.backends.common import aot_autograd
from torch._functorch.aot_autograd import make_boxed_func
from transformers.models.qwen3.modeling_qwen3 import Qwen3MLP

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.constraint import ANY, FORCED, AllowedTokens, compress_set
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import PlacedImage, TokensWithImages
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model import fusion
from gvm_trainer.engine.state.optimizer_state import _create_moments
from gvm_trainer.factory.engine import build_engine

SHARDINGS = {
    "0": {"zeroStage": 0},
    "1": {"zeroStage": 1},
    "1-overlap": {"zeroStage": 1, "deepspeed": {"zero_optimization": {"overlap_comm": True}}},
    "2": {"zeroStage": 2},
    "3": {"zeroStage": 3},
    "2-bfloat16": {"zeroStage": 2},
    "once-bfloat16": {"reduceOncePerUpdate": True},
    "offload-bfloat16": {"offload": "optimizer"},
}
SMALL_BUCKETS = {"reduce_bucket_size": 3000, "stage3_param_persistence_threshold": 0, "stage3_max_reuse_distance": 0}
"""With these, so small a model has several buckets, and is gathered like a large one."""
ADAPTED = {"model": {"lora": {"rank": 4}}, "algorithm": {"klCoefficient": 0.01}}


def samples(prompt_length, *groups):
    """Each group is the lengths of a prompt's responses."""
    draw, made = np.random.default_rng(prompt_length), []
    for number, lengths in enumerate(groups):
        prompt = tuple(draw.integers(100, size=prompt_length).tolist())
        for index, length in enumerate(lengths):
            logprobs = np.full(length, -5.0, np.float32)
            sample = TrainingSample(
                key=(str(number), "main", index),
                prompt_token_ids=prompt,
                response_token_ids=draw.integers(100, size=length, dtype=np.int32),
                old_logprobs=logprobs,
                rollout_logprobs=logprobs,
                advantages=np.full(length, draw.normal()),
                weight=0.01,
            )
            made.append(sample)
    return made


SHARED = samples(20, [5, 7, 9], [6, 8, 10])
SEPARATE = samples(2, [30], [33], [36])
"""Three micro-batches, so that one rank's last is empty."""
ONE = samples(3, [12])
BEYOND_WINDOW = samples(20, [4, 5, 24], [10, 11, 12])


class Case:
    """An engine, and the gradients of its updates."""

    def __init__(self, folder, gang, sharding):
        self.folder, self.gang, self.sharding = folder, gang, sharding
        self.is_odd = gang.rank == 1
        self.gradients, self.compiled = [], []

    def start(self, name="qwen3", *, compiles=False, model=(), algorithm=(), dataset=()):
        learner = {"microBatchTokens": 56, "gradientCheckpointing": True, **SHARDINGS[self.sharding]}
        # Adam's first moment is then the last gradient, and the weights stay as they are.
        learner |= {"adamBetas": [0.0, 0.9], "learningRate": 1e-20, "maxGradNorm": 1e9}
        learner |= {"processesPerNode": self.gang.size, "compile": compiles and self.gang.size > 1}
        zero = learner.get("deepspeed", {}).get("zero_optimization", {})
        learner["deepspeed"] = {"zero_optimization": SMALL_BUCKETS | zero}
        dtype = "bfloat16" if self.sharding.endswith("bfloat16") else "float32"
        spec = {
            "model": {"path": str(self.folder / name), "dtype": dtype, **dict(model)},
            "dataset": {"path": "unused.jsonl", "maxPromptTokens": 20, **dict(dataset)},
            "rollout": {"maxResponseTokens": 36},
            "algorithm": {"name": "grpo", "baseline": "weighted", **dict(algorithm)},
            "learner": learner,
        }
        self.engine = build_engine(JobSpec.model_validate(spec), self.gang)
        _create_moments(self.engine.engine, num_steps=None)  # links them to the weights

    def update(self, *batches):
        for batch in batches:
            self.engine.update(batch if self.gang.is_leader else None)
            trained = [weight for weight in self.engine.policy.parameters() if weight.requires_grad]
            self.gradients.append(torch.cat([self._first_moment(weight).flatten() for weight in trained]))
            self.compiled.append(self.gang.all_gather(self.engine.fusion is not None))

    def _first_moment(self, weight):
        if self.sharding == "0":
            return self.engine.engine.optimizer.state[weight]["exp_avg"].clone()
        return safe_get_full_optimizer_state(weight, "exp_avg")


@contextmanager
def compiler(fails=lambda: False, *, only_backward=False):
    """Traces graphs as for a GPU, but generates no code."""

    def compile_graph(graph, _inputs, *, can_fail=True):
        if can_fail and fails():
            raise OSError("no space left on device")
        return make_boxed_func(graph)

    forward = partial(compile_graph, can_fail=not only_backward)
    backend = aot_autograd(fw_compiler=forward, bw_compiler=compile_graph)
    with mock.patch.object(torch, "compile", partial(torch.compile, backend=backend)):
        yield
    fusion._compiled.cache_clear()
    torch.compiler.reset()


def shares(case):
    """An empty share, and prefixes that only one rank has."""
    case.start()
    case.update(SHARED, SEPARATE, ONE, [*SHARED[:3], SEPARATE[0]])


def recomputation(case):
    case.start()
    for layer in case.engine.policy.decoder.layers:
        layer.gradient_checkpointing = not case.is_odd
    case.update(SHARED, SEPARATE)


def experts(case):
    """transformers keeps all experts in one tensor. The rank without samples uses one of them."""
    case.start("qwen3_moe")
    case.update(SEPARATE, ONE)


def two_modules(mlp, hidden):
    """Each token uses one of two modules, and one without tokens is not called, as in some models' own code."""
    inner = hidden.new_zeros(*hidden.shape[:-1], mlp.intermediate_size)
    is_first = hidden[..., 0] > 0
    for module, is_chosen in ((mlp.gate_proj, is_first), (mlp.up_proj, ~is_first)):
        if is_chosen.any():
            inner[is_chosen] = module(hidden[is_chosen])
    return mlp.down_proj(inner)


def unused_module(case, **settings):
    with mock.patch.object(Qwen3MLP, "forward", two_modules):
        case.start(**settings)
        case.update(SEPARATE, ONE)


def unused_adapter(case):
    unused_module(case, **ADAPTED)


def image(case):
    case.start("gemma3_images", dataset={"imageField": "image"})
    placeholder = case.engine.policy.model.config.image_token_id
    placed = PlacedImage(Image.of(encoded(picture(0)), max_pixels=2**12), 1, 5)
    prompt = TokensWithImages((7, *[placeholder] * 4, 8), (placed,))
    with_image = replace(SEPARATE[0], prompt_token_ids=prompt)
    case.update([with_image, SEPARATE[1]], [with_image])


def constraint(case, **settings):
    """Only one rank has a constrained turn, and in the second update every token of that turn was forced."""
    case.start(**settings)
    turn, other = SEPARATE[:2]
    is_allowed = np.isin(np.arange(100), turn.response_token_ids)
    sets = (compress_set(np.packbits(is_allowed, bitorder="little").tobytes()),)
    for pattern in ([0, 0, FORCED, ANY], [FORCED]):
        indices = np.resize(np.array(pattern, np.int32), len(turn.response_token_ids))
        case.update([replace(turn, allowed=AllowedTokens(sets, indices)), other])


def compiled_constraint(case):
    with compiler():
        constraint(case, compiles=True)


def failure_at_start(case):
    with compiler(lambda: case.is_odd):
        case.start(compiles=True)
        case.update(SHARED)


def later_failure(case, **options):
    """A batch without samples is a new case, which its rank fails to compile in the middle of an update."""
    with compiler(lambda: bool(case.gradients), **options):
        case.start(compiles=True)
        case.update(SEPARATE[:2], SEPARATE, SHARED)


def later_failure_of_backward(case):
    later_failure(case, only_backward=True)


def many_cases(case):
    """More than torch's own limit of compilations allows."""
    with compiler():
        case.start("gemma3", compiles=True, **ADAPTED)
        case.update(SHARED, SEPARATE, BEYOND_WINDOW, ONE)


def too_many_cases(case):
    with compiler():
        case.start(compiles=True)
        case.update(SEPARATE[:2])
        fusion._compiled.cache_clear()  # its settings are read again; torch keeps what it has compiled
        with mock.patch.object(fusion, "_MOST_CASES", 1) if case.is_odd else nullcontext():
            case.update(ONE, SHARED)


def result_of(name, folder, gang):
    event, sharding = name.split("/")
    case = Case(folder, gang, sharding)
    try:
        globals()[event](case)
    except SpecError as error:
        return {"refusal": str(error)}
    return {"gradients": case.gradients, "compiled": case.compiled, "warnings": list(map(str, case.engine.warnings))}


def main(folder, names):
    transformers.logging.disable_progress_bar()
    gc.freeze()  # DeepSpeed collects garbage often, and would look at all modules each time
    gang, results = Gang(collective_timeout_seconds=300.0), {}
    for name in names:
        results[name] = result_of(name, folder, gang)
        gc.collect()  # one engine at a time: sharded loading is a switch of the whole process
    if gang.is_leader:
        torch.save(results, folder / f"{gang.size}.pt")
    gang.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
