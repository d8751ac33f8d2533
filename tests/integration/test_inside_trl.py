"""GVMTrainer on real TRL. A quarter of the rows have mixed rewards; the others are always or never solved."""

import json
import multiprocessing
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

EXAMPLES = Path(__file__).parents[2] / "examples"
NUM_ROWS, GROUP = 24, 4
SMALL = {"use_cpu": True, "bf16": False, "gradient_checkpointing": False, "report_to": "none", "disable_tqdm": True}


def train(folder, *, resume=None, order=range(NUM_ROWS), config=None, then=None, **options) -> list[list[int]]:
    """The rows that this process sampled in each batch. `then` changes the trainer for a second `train()`."""
    from datasets import Dataset
    from trl import GRPOConfig

    from gvm_trl import GVMTrainer

    batches = []

    def right(row, **_):
        batches.append(row)
        return [(at % 2, 0, 1, 0)[each % 4] for at, each in enumerate(row)]

    def style(row, **_):
        return [1.0] * len(row)

    rows = Dataset.from_list([{"prompt": f"{n}+1=", "row": n, "rate": (0.5, 0.0, 1.0, 0.0)[n % 4]} for n in order])
    rows = rows.add_column("empty", [None] * len(rows))
    sizes = {"per_device_train_batch_size": 12, "num_generations": GROUP, "max_completion_length": 1}
    args = GRPOConfig(
        str(folder), **SMALL | sizes | {"max_steps": 16, "save_steps": 10, "eval_steps": 1} | (config or {})
    )
    model = str(EXAMPLES / "arithmetic/policy")
    trainer = GVMTrainer(model, [style, right], args, rows, rows.take(3), **{"accept_by": "right"} | options)
    trainer.train(resume_from_checkpoint=resume and str(resume))
    if then is not None:
        then(trainer)
        trainer.train()
    return batches


def mixed_share(batches) -> float:
    return np.mean(np.array(batches) % 4 == 0)


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("trl")
    return train(folder), folder / "checkpoint-10"


def test_it_learns_which_prompts_have_a_gradient(run) -> None:
    assert all(batch == np.repeat(list(dict.fromkeys(batch)), GROUP).tolist() for batch in run[0])
    assert mixed_share(run[0][10:]) > 0.6


def test_known_rates_count_from_the_first_batch(tmp_path) -> None:
    assert mixed_share(train(tmp_path, known_rates="rate", config={"max_steps": 2})) > 0.6


@pytest.fixture
def spawning():
    """The default fork server would outlive the test. Spawned workers get their data in the same way, by pickling."""
    before = multiprocessing.get_start_method(allow_none=True)
    multiprocessing.set_start_method("spawn", force=True)
    yield
    multiprocessing.set_start_method(before, force=True)


def test_a_resumed_run_chooses_the_same_prompts_despite_prefetching_and_evaluations(run, tmp_path, spawning) -> None:
    evaluation = {"eval_strategy": "steps", "per_device_eval_batch_size": 12}

    batches = train(tmp_path, resume=run[1], config={"dataloader_num_workers": 1} | evaluation)

    assert batches[::2] == run[0][10:]
    assert all(set(batch) == {0, 1, 2} for batch in batches[1::2])


def test_predictions_find_similar_prompts_and_survive_a_resume(tmp_path) -> None:
    """No row is considered twice, and only those with mixed rewards are short."""
    options = {"order": [n if n % 4 == 0 else 10**9 + n for n in range(400)], "predict_rates": True}

    batches = train(tmp_path, **options)

    assert mixed_share(batches[8:]) > 0.6
    assert train(tmp_path / "resumed", resume=tmp_path / "checkpoint-10", **options) == batches[10:]


def test_estimates_are_not_applied_to_reordered_rows(run, tmp_path) -> None:
    with pytest.raises(ValueError, match="its prompts or their order differ"):
        train(tmp_path, resume=run[1], order=range(NUM_ROWS)[::-1])


@pytest.mark.parametrize("option", [{"accept_by": "x"}, *({"known_rates": each} for each in ("rates", "row", "empty"))])
def test_an_unusable_option_is_named(option, tmp_path) -> None:
    with pytest.raises(ValueError, match=f"^{next(iter(option))}: "):
        train(tmp_path, **option)


def test_a_second_stage_trains_on_the_replaced_rows_through_the_replaced_collator(tmp_path) -> None:
    def second_stage(trainer):
        trainer.train_dataset = trainer.train_dataset.select(range(20, 24))
        trainer.data_collator = lambda rows: [row | {"row": row["row"] + 100} for row in rows]

    batches = train(tmp_path, config={"max_steps": 2}, then=second_stage)

    assert len(batches) == 4
    assert set(batches[2] + batches[3]) <= {120, 121, 122, 123}


def test_a_replaced_data_set_that_cannot_be_chosen_from_is_refused(tmp_path) -> None:
    with pytest.raises(ValueError, match=r"^train_dataset: list is not supported"):
        train(tmp_path, config={"max_steps": 1}, then=lambda trainer: setattr(trainer, "train_dataset", []))


def test_a_script_that_sets_the_order_trains_as_usual_and_is_warned_once(run, tmp_path, caplog) -> None:
    def set_sampler(trainer):
        trainer._get_train_sampler = lambda *_: np.repeat(range(NUM_ROWS), GROUP).tolist()

    batches = train(tmp_path, config={"max_steps": 2, "shuffle_dataset": False}, then=set_sampler)

    assert batches == run[0][:4]
    named = [record.message.partition(":")[0] for record in caplog.records if record.name.startswith("gvm_trl")]
    assert named == ["shuffle_dataset", "_get_train_sampler"]


def test_a_run_that_began_with_the_earlier_rule_continues_with_today_s(run, tmp_path, caplog) -> None:
    """By that rule, no sample is accepted. The new one does not ask."""
    earlier = shutil.copytree(run[1], tmp_path / "checkpoint-10", ignore=shutil.ignore_patterns("gvm_predictor"))
    state = json.loads((earlier / "gvm_selection.json").read_text())
    (earlier / "gvm_selection.json").write_text(json.dumps(state | {"accept_threshold": 2, "chooses_by_spread": False}))

    train(tmp_path, resume=earlier, accept_threshold=2, config={"save_steps": 16})

    assert "accept_threshold" not in caplog.text
    assert "chooses_by_spread" not in json.loads((tmp_path / "checkpoint-16/gvm_selection.json").read_text())


def test_the_sum_of_the_rewards_decides_by_default_whatever_the_threshold(run, tmp_path, caplog) -> None:
    assert train(tmp_path, accept_by=(), accept_threshold=5, config={"max_steps": 6}) == run[0][:6]
    assert [record.message for record in caplog.records if record.name.startswith("gvm_trl")] == []


def test_without_a_choice_the_estimates_for_all_rows_are_the_figures_of_trl(tmp_path) -> None:
    config = {"max_steps": 2, "save_steps": 2, "logging_steps": 1, "reward_weights": [0.5, 2.0]}

    train(tmp_path, candidates_per_prompt=1, config=config)

    for logged in json.loads((tmp_path / "checkpoint-2/trainer_state.json").read_text())["log_history"]:
        assert logged["reward_mean_uniform"] == pytest.approx(logged["reward"])
        assert logged["zero_gradient_fraction_uniform"] == pytest.approx(logged["frac_reward_zero_std"])


@pytest.mark.parametrize("predicts", [False, True])
def test_graded_rewards_are_chosen_by_their_spread_and_the_estimates_are_those_of_all_rows(predicts) -> None:
    """Rows are solved but for a length penalty, always wrong, or get partial credit. No reward reaches 1."""
    from gvm_trl.selector import Selector

    generator, kinds = np.random.default_rng(0), np.arange(240) % 3
    tokenise = (lambda rows: [[1] * (5 + 10 * kinds[row]) for row in rows]) if predicts else None
    selector, chosen, estimates = Selector(np.zeros((240, 2)), group_size=4, seed=0, tokenise=tokenise), [], []
    for _ in range(100):
        rows = np.repeat(selector.choose(8, num_candidates=64), 4)
        penalties = 0.01 * generator.integers(1, 3, size=32)
        rewards = np.choose(kinds[rows], [1 - penalties, np.zeros(32), 0.6 * generator.integers(2, size=32)])
        chosen.append(np.mean(kinds[rows] == 2))
        figures = selector.observe(rows, rewards, rewards, threshold=1.0)
        estimates.append((figures.reward_mean_uniform, figures.zero_gradient_fraction_uniform))

    assert np.mean(chosen[50:]) > 0.6
    assert np.mean(estimates, axis=0) == pytest.approx([(0.985 + 0.3) / 3, (1 / 8 + 1 + 1 / 8) / 3], abs=0.06)


def test_options_that_cannot_take_full_effect_are_named(run, tmp_path, caplog) -> None:
    config = {"max_steps": 11}

    train(tmp_path, resume=run[1], known_rates="rate", accept_by="style", accept_threshold=0.5, config=config)

    named = [each.message.partition(":")[0] for each in caplog.records if each.name.startswith("gvm_trl")]
    assert named == ["accept_by", "known_rates"]


@pytest.mark.parametrize(
    ("accept_by", "code_rewards", "warning"),
    [
        (["math", "code"], (0, 1), None),
        ("math", (0, 1), "math returned None for all samples of train_dataset[9]"),
        (["math", "code"], (0, 0.9), None),
        (["math", "code"], (0, 0), "every reward from code so far was 0"),
    ],
)
def test_a_task_that_would_not_be_chosen_gets_one_warning(accept_by, code_rewards, warning, caplog) -> None:
    from gvm_trl.acceptance import RewardThreshold

    acceptance = RewardThreshold(["math", "code"], accept_by, 1)
    rewards = np.array([[0, np.nan], [1, np.nan], *([np.nan, each] for each in code_rewards)])

    for _ in range(7):
        acceptance.deciding_rewards(rewards, np.nansum(rewards, axis=1), np.array([4, 4, 9, 9]))

    assert [warning in message for message in caplog.messages] == ([True] if warning else [])


@pytest.mark.slow
def test_the_example_trains(tmp_path, monkeypatch) -> None:
    options = "--use_cpu --bf16 false --max_steps 2 --logging_steps 2 --output_dir"
    monkeypatch.setattr(sys, "argv", ["train.py", *options.split(), str(tmp_path)])

    runpy.run_path(str(EXAMPLES / "inside_trl/train.py"))["main"]()

    assert 0 < json.loads((tmp_path / "checkpoint-2/trainer_state.json").read_text())["log_history"][0]["reward"] < 1


def test_two_processes_choose_the_same_prompts_as_one_also_after_a_resume(run, tmp_path) -> None:
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]
    subprocess.run([*torchrun, "--nproc-per-node=2", __file__, tmp_path], check=True, timeout=900)

    halves = [json.loads((tmp_path / f"{rank}.json").read_text()) for rank in range(2)]
    assert np.hstack(halves).tolist() == run[0] + run[0][10:]


if __name__ == "__main__":
    import torch.distributed as dist

    output, half = Path(sys.argv[1]), {"per_device_train_batch_size": 3, "gradient_accumulation_steps": 2}
    sampled = train(output, config=half) + train(output, config=half, resume=output / "checkpoint-10")
    (output / f"{dist.get_rank()}.json").write_text(json.dumps(sampled))
    dist.destroy_process_group()
