"""The gradient statistics that an iteration reports to the allocator."""

import asyncio
from typing import cast

import numpy as np
from drawn_samples import rollout_of, training_sample

from gvm_api import wire
from gvm_api.spec import JobSpec
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.datatypes.samples import Group, Prompt, Variances
from gvm_trainer.extensions.sketches.reports import GradientReporter, Sketches, sketches_by_key


class Allocator:
    """Answers the same figures always."""

    def __init__(self, realised: float | None = 0.5) -> None:
        self.told: list[wire.GradientsRequest] = []
        self.realised = realised

    async def gradients(self, request: wire.GradientsRequest) -> wire.GradientsResponse:
        self.told.append(request)
        return wire.GradientsResponse(
            is_repeat=False,
            gradient_noise=0.1,
            num_pairs=1.0,
            realised_variance=self.realised,
            realised_variance_uniform=self.realised and 1.0,
        )


def prompt(name: str) -> Prompt:
    return Prompt(id=name, text=name, token_ids=(1,), answer="")


def group(name: str, *verdicts: bool | None) -> Group:
    """None is a sample without a verdict."""
    samples = tuple(
        rollout_of(
            "timeout" if verdict is None else "accepted" if verdict else "rejected", name, index, policy_version=3
        )
        for index, verdict in enumerate(verdicts)
    )
    return Group(prompt=prompt(name), rollouts=samples)


GROUPS = [group("a", True, False, True, None), group("b", False), group("c"), group("d", True)]


def told(sketches: Sketches, *, algorithm: str = "raftpp", allocator: Allocator | None = None):
    allocator = allocator or Allocator()
    spec = JobSpec.model_validate(
        {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}, "algorithm": {"name": algorithm}}
    )
    book = GradientReporter(spec=spec, allocator=cast(AllocatorClient, allocator))
    realised = asyncio.run(book.report(GROUPS, sketches, iteration=4, policy_version=3))
    return realised, allocator.told


def test_verdicts_and_moments_are_reported_once_per_prompt() -> None:
    sketches: Sketches = {
        ("a", "main", 0): np.array([1.0, 0.0]),
        ("a", "main", 2): np.array([1.0, 1.0]),
        ("d", "main", 0): np.array([0.0, 3.0]),
        ("b", "replay", 7): np.array([2.0, 0.0]),
    }
    realised, (request,) = told(sketches)
    assert realised == Variances(plan=0.5, uniform=1.0)
    assert (request.iteration, request.policy_version, request.family) == (4, 3, "raft")
    assert request.prompt_ids == ("a", "b", "c", "d")
    assert (request.num_judged, request.num_accepted) == ((3, 1, 0, 1), (2, 0, 0, 1))
    moments_by_prompt = {
        g.id: (g.accepted.num_responses, g.accepted.square_sum, g.accepted.num_pairs) for g in request.gradients
    }
    assert moments_by_prompt == {"a": (2, 3.0, 1), "d": (1, 9.0, 0), "b": (1, 4.0, 0)}
    (pair,) = (g.accepted for g in request.gradients if g.id == "a")
    assert (pair.product_sum, pair.pair_square_sum) == (1.0, 1.5)
    assert all(g.rejected.num_responses == 0 for g in request.gradients)


def test_rejected_samples_have_separate_moments_if_they_are_trained_on() -> None:
    sketches: Sketches = {("a", "main", index): np.array([1.0, index]) for index in range(3)}
    _, (request,) = told(sketches, algorithm="rloo")
    (only,) = request.gradients
    assert request.family == "rloo"
    assert (only.accepted.num_pairs, only.rejected.num_responses, only.rejected.num_pairs) == (1, 1, 0)


def test_nan_sketches_are_dropped_and_an_empty_report_is_not_sent() -> None:
    broken = np.array([np.nan, 1.0])
    realised, requests = told({("a", "main", 0): broken, ("d", "main", 0): np.ones(2)})
    assert [g.id for g in requests[0].gradients] == ["d"]
    realised, requests = told({("a", "main", 0): broken})
    assert (realised, requests) == (None, [])
    assert told({}) == (None, [])


def test_unknown_realised_variance_is_none() -> None:
    realised, _ = told({("d", "main", 0): np.ones(2)}, allocator=Allocator(realised=None))
    assert realised is None


def test_sketches_are_keyed_by_sample() -> None:
    samples = [
        training_sample(
            key=("a", "main", index),
            prompt_token_ids=(1,),
            response_token_ids=(2,),
            old_logprobs=(-1.0,),
            rollout_logprobs=(-1.0,),
            advantage=1.0,
            weight=1.0,
        )
        for index in (0, 2)
    ]
    by_key = sketches_by_key(samples, np.array([[1.0], [2.0]]))
    assert {key: float(sketch[0]) for key, sketch in by_key.items()} == {("a", "main", 0): 1.0, ("a", "main", 2): 2.0}
    assert sketches_by_key(samples, None) == {}
