"""Stored responses: what is kept, what is drawn, and that a resumed run draws the same."""

import tracemalloc
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from drawn_samples import plain, rollout_of
from safetensors.numpy import load_file, save_file

from gvm_tasks.datatypes.samples import Group, Prompt, Rollout
from gvm_trainer.extensions.replay.buffer import KEPT_PER_PROMPT, ReplayBuffer
from gvm_trainer.method.estimator.algorithms import Raft
from gvm_trainer.method.estimator.weighting import Estimator, StoredResponse, Weighting, training_samples


def prompt(name: str) -> Prompt:
    return Prompt(id=name, text=f"{name}?", token_ids=(1, ord(name[0])), answer=name.upper())


def sample(name: str, index: int, *, accepted: bool = True) -> Rollout:
    fields = {"token_ids": (7, index), "logprobs": (-0.1, -index / 10), "policy_version": 1}
    return rollout_of("accepted" if accepted else "rejected", name, index, **fields)


def group(name: str, *samples: Rollout) -> Group:
    return Group(prompt=prompt(name), rollouts=samples)


def filled(names: str = "abc", *, iteration: int = 1, max_age: int = 8) -> ReplayBuffer:
    buffer = ReplayBuffer(max_age=max_age)
    buffer.add(iteration, [group(n, sample(n, 0), sample(n, 1, accepted=False)) for n in names])
    return buffer


def drawn(buffer: ReplayBuffer, count: int, seed: int = 0, without: str = "") -> list[tuple[str, tuple[int, ...]]]:
    responses = buffer.draw(count, without=set(without), generator=np.random.default_rng(seed))
    return [(r.prompt.id, tuple(r.rollout.token_ids.tolist())) for r in responses]


def test_only_accepted_responses_are_kept() -> None:
    assert sorted(drawn(filled(), 9)) == [("a", (7, 0)), ("b", (7, 0)), ("c", (7, 0))]


@pytest.mark.parametrize(("masks_truncated", "num_stored"), [(False, 2), (True, 1)])
def test_masked_responses_are_not_replayed_either(masks_truncated: bool, num_stored: int) -> None:
    buffer = ReplayBuffer(max_age=8, masks_truncated=masks_truncated)
    buffer.add(1, [group("a", sample("a", 0), rollout_of("accepted", "a", 1, finish_reason="length"))])
    assert len(buffer) == num_stored


def test_a_lower_limit_discards_the_responses_that_exceed_it() -> None:
    buffer = filled("a")
    buffer.add(2, [group("b", rollout_of("accepted", "b", 0, token_ids=(7, 8, 9), logprobs=(-1, -1, -1)))])
    buffer.discard_longer(2)
    assert (drawn(buffer, 9), buffer.num_prompts) == ([("a", (7, 0))], 1)


def test_prompts_with_fresh_samples_are_left_out() -> None:
    assert [name for name, _ in drawn(filled(), 9, without="ac")] == ["b"]


def test_prompts_are_drawn_without_replacement_and_depend_on_the_seed() -> None:
    buffer = filled("abcdefgh")
    first, second = drawn(buffer, 3, seed=1), drawn(buffer, 3, seed=2)
    assert len({name for name, _ in first}) == 3
    assert first != second
    assert first == drawn(buffer, 3, seed=1)


def test_the_newest_responses_of_a_prompt_replace_the_oldest() -> None:
    buffer = ReplayBuffer(max_age=100)
    for iteration in range(1, 8):
        buffer.add(iteration, [group("a", sample("a", iteration))])
    assert len(buffer) == KEPT_PER_PROMPT
    assert {tokens[1] for seed in range(50) for _, tokens in drawn(buffer, 1, seed)} == {4, 5, 6, 7}


def test_responses_are_dropped_at_their_age() -> None:
    buffer = filled("a", iteration=1, max_age=2)
    buffer.add(2, [group("b", sample("b", 0))])
    assert buffer.num_prompts == 2
    buffer.add(3, [])
    assert [name for name, _ in drawn(buffer, 9)] == ["b"]


def test_a_stored_token_takes_nine_bytes() -> None:
    buffer, numbers = ReplayBuffer(max_age=8), range(100_000)
    tracemalloc.start()
    try:
        long = group("a", rollout_of("accepted", token_ids=numbers, text="x" * 400_000))
        buffer.add(1, [replace(long, prompt=replace(long.prompt, row={"tests": "y" * len(numbers)}))])
        del long
        num_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert num_bytes / len(numbers) == pytest.approx(9, abs=1)


def test_a_buffer_that_was_saved_and_loaded_draws_the_same(tmp_path: Path) -> None:
    buffer = filled("abcdefgh")
    buffer.add(2, [group("a", replace(sample("a", 3), loss_mask=np.array([False, True])))])
    buffer.save(tmp_path)
    loaded = ReplayBuffer(max_age=8)
    loaded.load(tmp_path)

    def trained_on(source: ReplayBuffer, seed: int) -> list:
        stored = source.draw(5, without=(), generator=np.random.default_rng(seed))
        samples = training_samples([], Estimator(advantage=Raft(), weighting="sequence_mean"), replayed=stored)
        return plain([samples, [(each.prompt, each.iteration) for each in stored]])

    assert [trained_on(buffer, seed) for seed in range(20)] == [trained_on(loaded, seed) for seed in range(20)]


def test_prompts_can_be_saved_whose_texts_exceed_the_100_mb_of_a_header(tmp_path: Path) -> None:
    buffer, text = ReplayBuffer(max_age=8), "数" * 6_000_000  # six bytes each in JSON
    long = [Prompt(id=name, text=text, token_ids=(1,), answer=[name]) for name in "abc"]
    buffer.add(1, [Group(prompt=each, rollouts=(sample(each.id, 0),)) for each in long])
    buffer.save(tmp_path)
    buffer.load(tmp_path)
    stored = buffer.draw(3, without=(), generator=np.random.default_rng(0))
    assert sorted((each.prompt for each in stored), key=lambda each: each.id) == long


def test_a_buffer_with_the_texts_in_its_header_as_up_to_release_0_3_is_read(tmp_path: Path) -> None:
    buffer, file = filled(), tmp_path / "replay.safetensors"
    buffer.save(tmp_path)
    arrays = load_file(file)
    texts = arrays.pop("prompts").tobytes().decode()
    save_file(arrays, file, metadata={"prompts": texts, "reward": ""})
    loaded = ReplayBuffer(max_age=8)
    loaded.load(tmp_path)
    assert drawn(loaded, 3) == drawn(buffer, 3) != []


def test_responses_are_dropped_if_the_reward_function_was_edited(tmp_path: Path) -> None:
    filled("abc").save(tmp_path, reward="before")
    loaded = ReplayBuffer(max_age=8)
    loaded.load(tmp_path, reward="after")
    assert len(loaded) == 0
    loaded.load(tmp_path, reward="before")
    assert len(loaded) == 3


def test_an_empty_buffer_can_be_saved_and_loaded(tmp_path: Path) -> None:
    ReplayBuffer(max_age=8).save(tmp_path)
    loaded = filled()
    loaded.load(tmp_path)
    assert len(loaded) == 0


def test_a_checkpoint_without_a_buffer_leaves_it_empty(tmp_path: Path) -> None:
    loaded = filled()
    loaded.load(tmp_path)
    assert len(loaded) == 0


def test_resumed_run_without_replay_does_not_start_replaying(tmp_path: Path) -> None:
    buffer = ReplayBuffer(max_age=8)
    buffer.load(tmp_path, may_begin=False)
    buffer.add(1, [group("a", sample("a", 0))])
    buffer.save(tmp_path)
    assert (len(buffer), list(tmp_path.iterdir())) == (0, [])


def test_a_damaged_file_is_named(tmp_path: Path) -> None:
    filled().save(tmp_path)
    file = tmp_path / "replay.safetensors"
    file.write_bytes(file.read_bytes()[:200])
    with pytest.raises(ValueError, match=r"replay\.safetensors is damaged"):
        ReplayBuffer(max_age=8).load(tmp_path)


@pytest.mark.parametrize(
    ("weighting", "weights"),
    [
        ("prompt_mean", [1 / 4 / 100] * 4),
        ("sequence_mean", [1 / 4 / 3] * 2 + [1 / 4 / 5] * 2),
        ("token_mean", [1 / (2 * 3 + 2 * 5)] * 4),
    ],
)
def test_a_stored_response_weighs_as_much_as_a_new_one(weighting: Weighting, weights: list[float]) -> None:
    """Two new responses of three tokens and two stored ones of five, where T0 is 100."""
    new = [Group(prompt=prompt(name), rollouts=(rollout_of("accepted", name, token_ids=(1, 2, 3)),)) for name in "ab"]
    stored = [
        StoredResponse(prompt=prompt(name), rollout=rollout_of("accepted", name, token_ids=(1,) * 5), iteration=1)
        for name in "cd"
    ]
    estimator = Estimator(advantage=Raft(), weighting=weighting, response_length=100)
    samples = training_samples(new, estimator, replayed=stored)
    assert [each.weight for each in samples] == pytest.approx(weights)
