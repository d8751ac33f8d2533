"""`gvm simulate --log` on generated logs, against gains that can be enumerated."""

import json
from math import comb
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from generated_logs import WRITERS, drawn, question, write_table, write_trl, write_verl
from typer.testing import CliRunner

from gvm_api import yaml_format
from gvm_api.load import validate_job
from gvm_api.spec import API_VERSION, KIND, JobSpec
from gvm_cli.main import app
from gvm_cli.simulate.jobs import SimulatedJob
from gvm_cli.simulate.log_simulation import PERFECT, forecast_log_loss, simulate_jobs
from gvm_cli.simulate.logged_rates import RATES, LoggedRates
from gvm_cli.simulate.logged_world import LoggedPool, measured_at_the_start
from gvm_trainer.rollout_logs import Acceptance, RolloutLog, read_log

pytestmark = pytest.mark.slow

TRUTH = np.tile([0.002, 0.002, 0.3, 0.9], 100)
SELECT = {"policy": "gvm_select", "samplesPerPrompt": 0.25}


def manifest(allocation: dict[str, Any], data: str = "none/such", **algorithm: Any) -> dict[str, Any]:
    algorithm = {"name": "raftpp", "promptsPerIteration": 64, "maxIterations": 4, "updatesPerIteration": 1} | algorithm
    spec = {"model": {"path": "none/such"}, "dataset": {"path": data}, "algorithm": algorithm, "allocation": allocation}
    spec["evaluation"] = {"datasets": []}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "job"}, "spec": spec}


def spec_of(allocation: dict[str, Any], **algorithm: Any) -> JobSpec:
    return validate_job(manifest(allocation, **algorithm)).spec


def simulate(folder: Path, job: dict[str, Any], log: Path, *options: str) -> Any:
    (folder / "job.yaml").write_text(yaml_format.dump(job))
    return CliRunner().invoke(app, ["simulate", str(folder / "job.yaml"), "--log", str(log), "--seeds", "1", *options])


def log_of(folder: Path, accepted: np.ndarray) -> RolloutLog:
    return read_log(write_table(folder / "log.csv", accepted), Acceptance())


@pytest.fixture(scope="module")
def rates(tmp_path_factory: pytest.TempPathFactory) -> LoggedRates:
    return LoggedRates.fit(log_of(tmp_path_factory.mktemp("log"), drawn(TRUTH, 6)))


@pytest.fixture(autouse=True)
def one_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 1)


def enumerated(name: str, n: int) -> np.ndarray:
    """Signal per token and per total cost of uniform groups of n, with 100 and 800 tokens."""
    k, p = np.arange(n + 1)[:, None], TRUTH
    chance = np.array([comb(n, each) for each in range(n + 1)])[:, None] * p**k * (1 - p) ** (n - k)
    if name == "raftpp":
        a, noise, trained = (k > 0) * (1 - p), (k > 0) / np.maximum(k, 1), k
    else:
        pairs = k * (n - k) / (n * (n - 1))
        a = {"grpo": np.sqrt(pairs), "rloo": pairs, "maxrl": (k > 0) * (1 - k / n)}[name]
        noise, trained = a**2 * (1 / np.maximum(k, 1) + 1 / np.maximum(n - k, 1)), (pairs > 0) * n
    signal, squares, trained = ((chance * each).sum(axis=0).mean() for each in (a, a**2 + 4 * noise, trained))
    return np.array(signal**2 / squares / np.array([800 * n, 800 * n + 11 + 0.52 * 900 * trained]))


@pytest.mark.parametrize(
    ("name", "n", "schedule"),
    [("raftpp", 2, "sequential"), ("grpo", 2, "sequential"), ("rloo", 3, "two_stage"), ("maxrl", 2, "sequential")],
)
def test_the_gain_of_smaller_groups_is_the_enumerated_one(rates: LoggedRates, name: str, n: int, schedule: str) -> None:
    allocation = {"policy": "uniform", "samplesPerPrompt": n, "schedule": schedule, "measureVariance": False}
    spec = spec_of(allocation, name=name, promptsPerIteration=4000, maxIterations=2)
    gains = simulate_jobs([SimulatedJob(label="own", spec=spec)], rates, seeds=range(2)).gains["own"]
    simulated_gains = [gains["per_token"].mean, gains["total_cost"].mean]
    assert simulated_gains == pytest.approx(enumerated(name, n) / enumerated(name, 8), rel=0.06)


def test_a_fitted_baseline_with_true_rates_has_the_enumerated_gain(rates: LoggedRates) -> None:
    allocation = {"policy": "gvm_select", "samplesPerPrompt": 1}
    spec = spec_of(allocation, name="rloo", baseline="weighted", promptsPerIteration=8000, maxIterations=2)
    gain = simulate_jobs([SimulatedJob(label="own", spec=spec)], rates, seeds=[0]).gains[PERFECT]["per_token"].mean
    p, q = TRUTH, 1 - TRUTH
    exact = np.mean(p * q) ** 2 / np.mean(p * q**4 + q * p**4 + 4 * p * q) / 800
    assert gain == pytest.approx(exact / enumerated("rloo", 8)[0], rel=0.08)


def test_the_allocator_knows_only_what_it_is_told(rates: LoggedRates) -> None:
    """Each prompt is considered once, so only known rates can beat a random choice."""
    spec = spec_of(SELECT, promptsPerIteration=4000, maxIterations=4)
    jobs = [SimulatedJob(label="own", spec=spec)]
    blind, told = (
        [
            np.mean(np.concatenate([each.rates[each.sizes > 0] for each in policy.runs[0]]) < 0.1)
            for policy in simulate_jobs(jobs, rates, seeds=[0], pool=16_000, known=known).policies[:2]
        ]
        for known in (None, measured_at_the_start(32))
    )
    assert blind[0] == pytest.approx(0.5, abs=0.03), "half of the prompts are hopeless"
    assert max(told[0], blind[1]) < 0.1


@pytest.mark.parametrize("num_visits", [1, 6])
def test_drawn_rates_vary_as_the_true_ones_do(tmp_path: Path, num_visits: int) -> None:
    truth = np.random.default_rng(1).beta(2, 2, 3000 // num_visits)
    fitted = LoggedRates.fit(log_of(tmp_path, drawn(truth, num_visits)))
    drawn_rates = LoggedPool.draw(fitted, 3000, 0, known=None, response_tokens=None).first_rates
    assert (drawn_rates.mean(), drawn_rates.std()) == pytest.approx((truth.mean(), truth.std()), abs=0.02)


def test_drawn_rates_follow_a_run_that_learns_in_groups_of_any_size(tmp_path: Path) -> None:
    generator, truth = np.random.default_rng(2), np.array([0.1, 0.27, 0.55, 0.8])
    sizes = generator.integers(1, 12, (300, 4))
    accepted = generator.binomial(sizes, truth)
    rows = [f"{at},{100 * step + at // 75},{sizes[at, step]},{k}" for (at, step), k in np.ndenumerate(accepted)]
    (tmp_path / "log").write_text("\n".join(["prompt,step,samples,accepted", *rows]))
    paths = LoggedRates.fit(read_log(tmp_path / "log", Acceptance())).draw(np.arange(300), generator)
    assert RATES[paths].mean(axis=0) == pytest.approx(truth, abs=0.04)


def test_the_log_loss_is_that_of_the_second_visits(tmp_path: Path) -> None:
    spec = spec_of({"policy": "gvm", "prior": {"source": "fixed"}, "memory": 8, "discount": 1})
    loss = forecast_log_loss(spec, log_of(tmp_path, np.array([[6, 2]])))
    assert loss == pytest.approx(-(2 * np.log(0.7) + 6 * np.log(0.3)) / 8)
    assert forecast_log_loss(spec, log_of(tmp_path, np.array([[6]]))) is None


@pytest.mark.parametrize("kind", WRITERS)
def test_every_kind_of_log_is_simulated_without_model_and_data(tmp_path: Path, kind: str) -> None:
    accepted = np.array([[0, 0], [8, 3], [4, 5], [0, 8]])
    result = simulate(tmp_path, manifest(SELECT), WRITERS[kind](tmp_path / "log", accepted), "--json")
    shown = json.loads(result.stdout)
    assert (shown["log"]["kind"], shown["log"]["no_gradient_share"], shown["pool"]) == (kind, 5 / 8, 224)
    assert min(shown["gain"]["per_token"], shown["gain"]["total_cost"], shown["perfect_knowledge"]["unrelated"]) > 0
    assert "only 4 prompts" in result.stderr


def test_a_run_of_raft_had_no_gradient_from_rejected_samples(tmp_path: Path) -> None:
    run = WRITERS["gvm"](tmp_path / "run", np.array([[0, 2], [8, 2]]))
    (run / "job.yaml").write_text(yaml_format.dump(manifest(SELECT, name="raftpp")))
    assert json.loads(simulate(tmp_path, manifest(SELECT), run, "--json").stdout)["log"]["no_gradient_share"] == 5 / 8


def test_output_is_labelled_as_a_simulation_and_names_the_pool(tmp_path: Path) -> None:
    job = manifest({"policy": "gvm", "cost": "total", "samplesPerPrompt": 4, "maxSamples": 8}, name="grpo")
    log = write_table(tmp_path / "log", drawn(TRUTH[:20], 2))
    result = simulate(tmp_path, job, log, "--policy", "greso", "-o", str(tmp_path / "page.html"))
    for text in (result.stdout, (tmp_path / "page.html").read_text()):
        assert all(words in text for words in ("This is a simulation", "copied to a pool of 224", "greso", PERFECT))


def test_known_rates_are_matched_or_else_assumed(tmp_path: Path) -> None:
    log, data = write_verl(tmp_path / "log", drawn(TRUTH[:20], 2)), tmp_path / "train.csv"
    data.write_text("\n".join(["prompt,answer,rate", *(f"{question(each)},1,2/8" for each in range(15, 30))]))
    for known, path, words in [
        ({"column": "rate"}, str(data), "match 5 of the log's 20 prompts"),
        ({"path": str(log)}, "none/such", "match 20 of the log's 20 prompts"),
        ({"column": "rate", "samples": 4}, "none/such", "Assumed instead: 4 results"),
    ]:
        assert words in simulate(tmp_path, manifest(SELECT | {"knownRates": known}, path), log).stdout


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ((), "choose one with --reward-column"),
        (("--reward-column", "third"), "choose one of first, second"),
        (("--reward-column", "second", "--pool", "5"), "--pool 5 is less than promptsPerIteration 64"),
        (("--population", "late"), "--population does not apply to --log"),
    ],
)
def test_problems_name_their_option(tmp_path: Path, options: tuple[str, ...], message: str) -> None:
    log = write_trl(tmp_path / "log", drawn(TRUTH[:8], 1), lambda a: {"first": 1.0, "second": float(a)})
    result = simulate(tmp_path, manifest(SELECT), log, *options)
    assert (result.exit_code, message in result.stderr) == (2, True)
