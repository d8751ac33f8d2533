"""The prices with which a learner begins or resumes a run on GPUs."""

from pathlib import Path

from tests.support.public_configs import CONFIGS

from gvm_api.cost import prices_of
from gvm_api.load import load_with_warnings
from gvm_api.spec import AllocationSpec
from gvm_api.wire import Snapshot
from gvm_trainer.checkpoints import FORMAT, Checkpoints, LoopState
from gvm_trainer.checkpoints.prices import run_prices

JOB = Path(__file__).parents[4] / "examples/paper/1.5b/raftpp-uniform.yaml"
CONFIG = CONFIGS["Qwen2.5-1.5B"]
OF_RELEASE_0_9 = (0.62, 3.1)


def prices_in(run_dir, *overrides, recorded=None):
    checkpoints = Checkpoints(run_dir, keep_last=2, keep_best=False)
    if recorded:
        state = LoopState(
            format=FORMAT,
            iteration=5,
            step=20,
            samples_total=320,
            tokens_total=5000,
            elapsed_seconds=12.5,
            best_iteration=None,
            metrics_line={"iteration": 5, "prices": {"prefilled": recorded[0], "trained": recorded[1]}},
            prompt_order={"seed": 3, "epoch": 1, "position": 17, "postponed": []},
            allocator=Snapshot(allocation=AllocationSpec(policy="gvm_auto"), state={}),
        )
        checkpoints.save(state, lambda _: None)
    spec = load_with_warnings(JOB, overrides)[0].spec
    prices = run_prices(spec, CONFIG, checkpoints, shares_prefixes=True)
    return prices.prefilled, prices.trained


def test_an_interrupted_run_keeps_the_prices_of_its_release(tmp_path):
    today = prices_of(load_with_warnings(JOB, ())[0].spec, CONFIG)
    assert prices_in(tmp_path) == (today.prefilled, today.trained) != OF_RELEASE_0_9
    assert prices_in(tmp_path, recorded=OF_RELEASE_0_9) == OF_RELEASE_0_9


def test_more_servers_change_the_prices_of_a_new_run_only(tmp_path):
    began_with = prices_in(tmp_path)
    assert prices_in(tmp_path, "rollout.replicas=32") != began_with
    assert prices_in(tmp_path, "rollout.replicas=32", recorded=began_with) == began_with


def test_prices_that_the_job_sets_come_first(tmp_path):
    assert prices_in(tmp_path, "allocation.prices={prefilled: 1, trained: 2}", recorded=OF_RELEASE_0_9) == (1, 2)


def test_a_colocated_job_pays_for_hand_overs(tmp_path):
    spec = load_with_warnings(JOB, ["rollout.colocate=true"])[0].spec
    assert (
        run_prices(spec, CONFIG, Checkpoints(tmp_path, keep_last=2, keep_best=False), shares_prefixes=True).hand_over
        > 0
    )
