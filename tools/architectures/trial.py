"""Tries one architecture: the learner's update and the first syncs, with all weights and with a merged adapter."""

import re
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

from gvm_api.spec import JobSpec, ModelSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.fingerprint import Fingerprint, fingerprints_of
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import load_pretrained
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights
from tools.architectures.served_model import ServedModel
from tools.architectures.tiny_model import write_tiny_model

Weights = Mapping[str, Tensor]

WAYS = ("all_weights", "nccl", "adapter")
_LARGEST_DIFFERENCE = 1e-3
"""Between the learner's log-probabilities and transformers', in float32."""


class StepError(RuntimeError):
    """A step has failed. The message is for the table, so it is the same in every run."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Trained:
    """What a learner sends before and after an update."""

    first: Weights
    second: Weights
    frozen: dict[str, Fingerprint]
    """Empty without an adapter."""


def try_architecture(model_type: str, architecture: str, folder: Path) -> dict[str, str]:
    """A row of the table: why it is `untried`, or else what fails with `all_weights`, `nccl` or an `adapter`."""
    gang = Gang(collective_timeout_seconds=60)
    try:
        with _step("their default configuration cannot be shrunk"):
            write_tiny_model(model_type, architecture, folder)
            write_tiny_model(model_type, architecture, other := folder / "other", seed=1)
        with _step("transformers cannot run a tiny one on a CPU"):
            expected = transformers_logprobs(folder)
        # The learner comes first, because vLLM changes transformers' classes for the models that it runs with them.
        whole = _attempt(partial(train, folder, gang, has_adapter=False, expected=expected))
        adapted = _attempt(partial(train, folder, gang, has_adapter=True, expected=expected))
        with _step("vLLM's build for CPUs cannot load a tiny one"):
            served = ServedModel(folder)
    except StepError as error:
        return {"untried": str(error)}
    row, from_files = {}, served.tensors()
    for way in WAYS:
        learner = adapted if way == "adapter" else whole
        fault = learner if isinstance(learner, str) else _attempt(partial(_sync, served, learner, way))
        if fault:
            row[way] = fault
        if way != WAYS[-1]:
            served = ServedModel(folder)
    if isinstance(whole, Trained) and "all_weights" not in row:
        fault = _attempt(partial(_replace, ServedModel(other), whole.first, from_files))
        if fault:
            row["all_weights"] = fault
    return row


def train(folder: Path, gang: Gang, *, has_adapter: bool, expected: Tensor) -> Trained:
    """Make one update in the learner's engine. `expected` are transformers' log-probabilities of its samples.

    Raises:
        StepError: that fails.
    """
    job = {
        "model": {"path": str(folder), "dtype": "bfloat16", "lora": {"rank": 4} if has_adapter else None},
        "dataset": {"path": "unused", "maxPromptTokens": 8},
        "algorithm": {"name": "grpo", "klCoefficient": 0.0},
        "allocation": {"policy": "uniform"},
        "rollout": {"maxResponseTokens": 16},
        "learner": {"zeroStage": 0, "learningRate": 1e-2, "warmupSteps": 0, "microBatchTokens": 64},
    }
    with _step("the learner cannot load it"):
        engine = build_engine(JobSpec.model_validate(job), gang)
    with _step("the learner's log-probabilities are not those of transformers"):
        _compare_logprobs(folder, expected, takes_rows=engine.policy.takes_rows)
    first = {name: weight.clone() for name, weight in engine.each_weight(has_adapter)}
    with _step("the learner's update fails"):
        stats = engine.update(_samples())
        if stats.is_skipped or not stats.grad_norm:
            raise ValueError(f"the gradient's norm is {stats.grad_norm}")
    second = dict(engine.each_weight(has_adapter))
    return Trained(first=first, second=second, frozen=engine.frozen_fingerprints() if has_adapter else {})


def _sync(served: ServedModel, trained: Trained, way: str) -> str:
    """The first sync must restore exactly what vLLM has loaded from the files, and the learner's checks must pass."""
    load = served.load_one_by_one if way == "nccl" else served.load
    from_files, expected = served.tensors(), ExpectedWeights(base=trained.frozen, is_merged=way == "adapter")
    served.zero()
    for weights in (trained.first, trained.second):
        with _step("vLLM does not accept the learner's weights"):
            load(weights)
        expected.sent = {key: value for named in weights.items() for key, value in fingerprints_of(*named).items()}
        if weights is trained.first:
            expected.learn_layout(served.fingerprints())
            if wrong := _differing(served, from_files):
                print("the learner's checks say:", expected.fault(served.fingerprints()) or "nothing")
                raise StepError(f"a sync does not restore vLLM's {wrong}")
        with _step("the learner's checks refuse a sync"):
            if fault := expected.fault(served.fingerprints()):
                raise ValueError(fault)
    return ""


def _replace(served: ServedModel, weights: Weights, from_files: Weights) -> str:
    """A sync must leave nothing of another model. Zeroing does not show that, because it skips vLLM's own copies."""
    with _step("vLLM does not accept the learner's weights"):
        served.load(weights)
    if wrong := _differing(served, from_files):
        raise StepError(f"a sync does not update vLLM's {wrong}")
    return ""


def _differing(served: ServedModel, expected: Weights) -> str:
    """The name within its layer of the first tensor that is not as expected, if there is one. The log gets them all."""
    tensors = served.tensors()
    wrong = [name for name in tensors if not torch.equal(tensors[name].nan_to_num(), expected[name].nan_to_num())]
    print("differing tensors:", wrong)
    return re.sub(r"^.*?[.][0-9]+[.]", "", wrong[0]) if wrong else ""


def _samples() -> list[TrainingSample]:
    generator = np.random.default_rng(0)
    return [
        TrainingSample(
            key=(str(length), "main", 0),
            prompt_token_ids=tuple(generator.integers(3, 100, size=4).tolist()),
            response_token_ids=generator.integers(3, 100, size=length, dtype=np.int32),
            old_logprobs=np.full(length, -6.0, np.float32),
            rollout_logprobs=np.full(length, -6.0, np.float32),
            advantages=np.full(length, advantage),
            weight=1.0,
        )
        for length, advantage in ((12, 1.0), (7, -1.0))
    ]


def transformers_logprobs(folder: Path) -> Tensor:
    """Of each sample alone, from the model's own `forward`. Its backward pass must work too."""
    model, logprobs = load_pretrained(ModelSpec(path=str(folder)), str(folder), dtype=torch.float32), []
    for sample in _samples():
        tokens = torch.tensor([*sample.prompt_token_ids, *sample.response_token_ids])
        scores = model(tokens[None], use_cache=False).logits[0, :-1].log_softmax(dim=-1).gather(1, tokens[1:, None])
        logprobs.append(scores[-len(sample.response_token_ids) :, 0])
    torch.autograd.backward(torch.cat(logprobs).sum())
    return torch.cat(logprobs).detach()


@torch.no_grad()
def _compare_logprobs(folder: Path, expected: Tensor, *, takes_rows: bool) -> None:
    module = TokenLogprobs(load_pretrained(ModelSpec(path=str(folder)), str(folder), dtype=torch.float32))
    if module.takes_rows and not takes_rows:
        module.pad_sequences()
    difference = (module(collate_sequences(_samples())).logprobs - expected).abs().max()
    if not difference <= _LARGEST_DIFFERENCE:
        raise ValueError(f"they differ by up to {difference:.2g} nats")


@contextmanager
def _step(failure: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # each architecture fails in its own way, which the log shows
        traceback.print_exc()
        raise StepError(failure) from error


def _attempt[T](action: Callable[[], T]) -> T | str:
    """The result, or else what has failed."""
    try:
        return action()
    except StepError as error:
        return str(error)
