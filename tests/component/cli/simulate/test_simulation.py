"""The simulation uses the allocator's rules, and its errors match their closed forms."""

import os
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from math import comb
from multiprocessing import active_children
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from cluster_in_memory import new_job
from scipy.special import logit

from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.store import Store
from gvm_api.load import validate_job
from gvm_api.spec import JobSpec
from gvm_api.stopping import StoppingRule
from gvm_api.wire import GradientsRequest, ObserveRequest, Plan, PlanRequest, Rules, RulesRequest
from gvm_cli.simulate import experiment, figures
from gvm_cli.simulate.allocator import InMemoryAllocator
from gvm_cli.simulate.drawing import accepted_after, follow
from gvm_cli.simulate.errors import estimate, even_errors, squared_errors
from gvm_cli.simulate.experiment import Synthetic, play
from gvm_cli.simulate.jobs import SimulatedJob, base_manifest, simulated_jobs
from gvm_cli.simulate.run import Outcome, simulate
from gvm_cli.simulate.worlds import (
    POPULATIONS,
    Estimate,
    Mixture,
    Nature,
    Pool,
    PromptBatch,
    Spread,
    SyntheticWorld,
    draw_pool,
)
from gvm_trainer.schedules.budgets import iteration_budget

pytestmark = pytest.mark.slow

STILL = Nature(learning_rate=0.0)


def job(algorithm: dict[str, Any] | None = None, **allocation: Any) -> JobSpec:
    return validate_job(
        new_job(algorithm={"name": "raftpp"} | (algorithm or {}), allocation={"policy": "gvm"} | allocation)
    ).spec


def gvm(num_prompts: int = 256, name: str = "raftpp", **allocation: Any) -> JobSpec:
    fields = {"policy": "gvm", "samplesPerPrompt": 0.5, "maxSamples": 8, **allocation}
    return job({"promptsPerIteration": num_prompts, "updatesPerIteration": 1, "name": name}, **fields)


def uniform(num_prompts: int, size: int, name: str = "raftpp") -> JobSpec:
    quick: dict[str, Any] = {"measureVariance": False, "prior": {"source": "fixed"}}
    algorithm = {"promptsPerIteration": num_prompts, "updatesPerIteration": 1, "name": name}
    return job(algorithm, policy="uniform", samplesPerPrompt=size, **quick)


def world(size: int = 1024, seed: int = 0, nature: Nature = STILL, spread: Spread | None = None) -> SyntheticWorld:
    pool = draw_pool(POPULATIONS["reasoning"], size, spread or Spread(), seed)
    return SyntheticWorld(pool=pool, nature=nature, seed=seed)


def run(spec: JobSpec, on: SyntheticWorld, num_iterations: int, seed: int = 0) -> list[Outcome]:
    return simulate(spec, on, InMemoryAllocator(spec.allocation), seed=seed, num_iterations=num_iterations)


def closed_form(family: str, p: float, square: float, noise: float, n: int) -> float:
    """E‖ĝ − g‖² by going through the binomial distribution of k; raft: qⁿ‖μ‖² + σ²R(n)."""
    q = 1.0 - p
    chance = [comb(n, k) * p**k * q ** (n - k) for k in range(n + 1)]
    if family == "raft":
        return q**n * q**2 * square + noise * sum(chance[k] / k for k in range(1, n + 1))
    alpha = p * q * (square * (1 - 4 * p * q) + noise)
    beta = p * q * (2 * p * q * square + noise)
    return alpha / n + beta / (n * (n - 1))


@pytest.mark.parametrize(("family", "n"), [("raft", 1), ("raft", 4), ("rloo", 2), ("rloo", 6)])
def test_the_uniform_plan_s_error_is_its_closed_form(family: Any, n: int) -> None:
    p = np.array([0.001, 0.2, 0.5, 0.9, 0.999])
    square, noise = np.array([1.0, 0.5, 2.0, 1.0, 3.0]), np.array([0.1, 4.0, 0.0, 1.0, 0.2])
    batch = PromptBatch(ids=tuple("abcde"), rates=p, square=square, noise=noise, tokens=np.ones(5))
    expected = [closed_form(family, *each, n) for each in zip(p, square, noise, strict=True)]
    assert even_errors(family, batch, n) == pytest.approx(expected, rel=1e-12)
    half = (even_errors(family, batch, n) + even_errors(family, batch, n + 1)) / 2
    assert even_errors(family, batch, n + 0.5) == pytest.approx(half, rel=1e-12)


@pytest.mark.parametrize(("name", "n"), [("raftpp", 1), ("raftpp", 3), ("rloo", 2), ("rloo", 5)])
def test_realised_error_of_uniform_sampling_matches_its_closed_form(name: str, n: int) -> None:
    spec, still = uniform(256, n, name), world(256)
    outcomes = run(spec, still, 150)
    pool, family = still.pool, spec.algorithm.family
    columns = zip(pool.rates, pool.square, pool.noise, strict=True)
    expected = sum(closed_form(family, *each, n) for each in columns) / 256**2
    errors = np.array([each.error for each in outcomes])
    assert abs(errors.mean() - expected) < 4 * errors.std() / np.sqrt(errors.size)
    assert errors.std() / np.sqrt(errors.size) < 0.03 * expected, "the draws are many enough to tell"
    assert np.array([each.error_uniform for each in outcomes]) == pytest.approx(expected, rel=1e-9)


@pytest.mark.parametrize("n", [1, 3])
def test_with_a_fitted_baseline_the_errors_of_all_results_average_to_that_of_equal_sizes(n: int) -> None:
    p, k = 0.3, np.arange(n + 1)
    each = np.ones(n + 1)
    batch = PromptBatch(ids=tuple(map(str, k)), rates=p * each, square=2 * each, noise=1.5 * each, tokens=each)
    errors = squared_errors("baseline", batch, estimate("baseline", batch, np.full(n + 1, n), k, None))
    chances = [comb(n, at) * p**at * (1 - p) ** (n - at) for at in range(n + 1)]
    assert errors @ chances == pytest.approx(even_errors("baseline", batch, n)[0])


@pytest.mark.parametrize(("baseline", "size"), [("group", 2), ("weighted", 1)])
def test_uniform_sampling_gets_the_fewest_samples_per_prompt_that_the_baseline_allows(baseline: str, size: int) -> None:
    manifest = new_job(algorithm={"name": "grpo", "baseline": baseline}, allocation={"samplesPerPrompt": 0.25})
    (simulated_job,) = simulated_jobs(manifest, ["uniform"])
    assert simulated_job.spec.allocation.samples_per_prompt == size


@pytest.mark.parametrize("family", ["raft", "rloo"])
def test_error_given_the_verdicts_matches_simulated_gradients(family: Any) -> None:
    """Combines random 20-dimensional gradients as an estimator does, with k of n accepted and p = 0.3."""
    p, square, noise, n, k, num_draws = 0.3, 2.0, 1.5, 5, 2, 20_000
    batch = PromptBatch(
        ids=("a",), rates=np.array([p]), square=np.array([square]), noise=np.array([noise]), tokens=np.ones(1)
    )
    generator = np.random.default_rng(1)
    delta = np.zeros(20)
    delta[0] = np.sqrt(square)
    vary = generator.standard_normal((num_draws, n, 20)) * np.sqrt(noise / 20)
    right, wrong = vary[:, :k] + (1 - p) * delta, vary[:, k:] - p * delta
    weight = k * (n - k) / (n * (n - 1))
    if family == "raft":
        gradients, truth = right.mean(axis=1), (1 - p) * delta
    else:
        gradients, truth = weight * (right.mean(axis=1) - wrong.mean(axis=1)), p * (1 - p) * delta
    errors = ((gradients - truth) ** 2).sum(axis=1)
    sizes, accepted = np.array([n]), np.array([k])
    (predicted_error,) = squared_errors(family, batch, estimate(family, batch, sizes, accepted, None))
    assert abs(errors.mean() - predicted_error) < 4 * errors.std() / np.sqrt(num_draws)
    assert errors.std() / np.sqrt(num_draws) < 0.02 * predicted_error


def test_contrasts_of_prompts_that_stop_by_rules_are_unbiased() -> None:
    """E A = p(1 − p) under a rule that goes on while nothing is accepted; k(n − k)/(n(n − 1)) would say .11 for .09."""
    p, num_draws = 0.1, 40_000
    rule = StoppingRule(looks=(2, 4, 6, 8), limits=(8, 4))
    rules = rules_of([rule] * num_draws)
    rates = np.full(num_draws, p)
    batch = PromptBatch(ids=rules.prompt_ids, rates=rates, square=rates, noise=rates, tokens=rates)
    sizes, accepted = follow(rules, rates, np.random.default_rng(2))
    exact = estimate("rloo", batch, sizes, accepted, [rule] * num_draws).signal
    naive = estimate("rloo", batch, sizes, accepted, None).signal
    assert abs(exact.mean() - p * (1 - p)) < 4 * exact.std() / np.sqrt(num_draws)
    assert naive.mean() - p * (1 - p) > 10 * naive.std() / np.sqrt(num_draws)


def rules_of(rules: Sequence[StoppingRule]) -> Rules:
    m = len(rules)
    return Rules(
        policy="gvm",
        price=0.1,
        prompt_ids=tuple(f"p{at}" for at in range(m)),
        first_rounds=tuple(rule.first_round for rule in rules),
        looks=max((rule.looks for rule in rules), key=len),
        limits=tuple(rule.limits for rule in rules),
        expected_sizes=(0.0,) * m,
        accept_rates=(0.5,) * m,
        grad_norms=(1.0,) * m,
        num_observed=(0,) * m,
        predicted_error=0.0,
        predicted_error_uniform=0.0,
        num_explored=0,
        max_samples=16,
    )


@pytest.mark.parametrize("looks", [tuple(range(1, 14)), (1, 2, 3, 5, 8, 13)])
def test_vectorised_stopping_matches_next_round(looks: tuple[int, ...]) -> None:
    generator = np.random.default_rng(3)
    rules = [
        StoppingRule(
            looks=looks[start:] if (start := int(generator.integers(-1, 3))) >= 0 else (),
            limits=tuple(generator.integers(0, 13, size=generator.integers(0, 4)).tolist()),
        )
        for _ in range(400)
    ]
    rates = generator.random(400)
    sizes, accepted = follow(rules_of(rules), rates, np.random.default_rng(4))
    accepted_of = accepted_after(rates, 40, np.random.default_rng(4))
    for at, rule in enumerate(rules):
        n = 0
        while more := rule.next_round(n, int(accepted_of[n, at])):
            n += more
        assert (sizes[at], accepted[at]) == (n, accepted_of[n, at])
    assert sizes.max() > 8, "some prompts went on"
    assert sizes.min() == 0


class BesideTheService(InMemoryAllocator):
    """Asks the service the same, and compares every answer."""

    def __init__(self, spec: JobSpec, folder: Path) -> None:
        super().__init__(spec.allocation)
        self._jobs = Jobs(Store(folder / "allocator.sqlite"))
        self._jobs.register("a", spec.allocation)
        self.num_compared = 0

    def rules(self, request: RulesRequest) -> Rules:
        answer, _ = self._jobs.rules("a", request)
        assert super().rules(request) == answer
        self.num_compared += 1
        return answer

    def plan(self, request: PlanRequest) -> Plan:
        answer, _ = self._jobs.plan("a", request)
        assert super().plan(request) == answer
        self.num_compared += 1
        return answer

    def observe(self, request: ObserveRequest) -> None:
        self._jobs.observe("a", request)
        super().observe(request)

    def observe_gradients(self, request: GradientsRequest) -> None:
        self._jobs.gradients("a", request)
        super().observe_gradients(request)


TWO_STAGES = {"policy": "gvm_paper", "schedule": "two_stage", "samplesPerPrompt": 8, "maxSamples": 32}


@pytest.mark.parametrize("spec", [gvm(64), gvm(64, "rloo"), gvm(64, tokensPerPrompt=300), gvm(64, **TWO_STAGES)])
def test_simulated_rules_match_the_allocator_service(spec: JobSpec, tmp_path: Path) -> None:
    beside = BesideTheService(spec, tmp_path)
    moving = world(128, nature=Nature())
    simulate(spec, moving, beside, seed=5, num_iterations=6)
    assert beside.num_compared == 6


def test_totals_meet_their_budgets() -> None:
    spec = gvm(512)
    outcomes = run(spec, world(2048), 16)
    assert figures.num_samples(outcomes) == pytest.approx(16 * 256, rel=0.03)
    assert figures.num_samples(run(uniform(256, 2), world(), 4)) == 4 * 512
    paper = run(gvm(64, **TWO_STAGES), world(), 4)
    assert [int(each.sizes.sum()) for each in paper] == [8 * 64] * 4
    in_tokens = run(gvm(256, tokensPerPrompt=300.0), world(), 16)
    assert figures.num_tokens(in_tokens) == pytest.approx(16 * 256 * 300, rel=0.08)


def test_simulation_requests_rules_as_the_learner_does() -> None:
    spec = gvm(64)
    assert iteration_budget(64, spec.allocation) == 32
    asked: list[RulesRequest] = []

    class Listening(InMemoryAllocator):
        def rules(self, request: RulesRequest) -> Rules:
            asked.append(request)
            return super().rules(request)

    simulate(spec, world(), Listening(spec.allocation), seed=7, num_iterations=2)
    assert [each.budget for each in asked] == [32, 32]
    assert [each.policy_version for each in asked] == [0, 1]
    assert [len(each.predicted_rates) for each in asked] == [0, 64], "a predictor has to have seen something"
    assert {each.seed for each in asked} == {7}


def test_simulation_is_deterministic_per_seed_and_differs_between_seeds() -> None:
    spec, moving = gvm(128), Nature()
    once, again, other = (run(spec, world(512, seed, moving), 4, seed) for seed in (0, 0, 1))
    for a, b in zip(once, again, strict=True):
        assert (a.error, a.num_tokens, a.mean_rate) == (b.error, b.num_tokens, b.mean_rate)
        assert np.array_equal(a.sizes, b.sizes)
    assert [a.num_tokens for a in once] != [a.num_tokens for a in other]


def test_parallel_simulation_matches_a_single_process(monkeypatch: pytest.MonkeyPatch) -> None:
    spec = uniform(256, 1)
    spec = spec.model_copy(update={"algorithm": spec.algorithm.model_copy(update={"max_iterations": 4})})
    pools = tuple(draw_pool(POPULATIONS["late"], 256, Spread(), seed) for seed in (0, 1))
    alone = [run(spec, SyntheticWorld(pool=pools[seed], nature=STILL, seed=seed), 4, seed) for seed in (0, 1)]
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    monkeypatch.setattr(experiment, "_WORTH_A_PROCESS", 0)
    # Workers import the module anew, so only this process loses the function.
    monkeypatch.setattr(experiment, "_run", lambda _: pytest.fail("a run was simulated in the test's own process"))
    workers = set()

    class WatchedPool(ProcessPoolExecutor):
        def shutdown(self, *arguments: Any, **options: Any) -> None:
            workers.update(active_children())
            super().shutdown(*arguments, **options)

    monkeypatch.setattr(experiment, "ProcessPoolExecutor", WatchedPool)
    others = set(active_children())
    (policy,) = play(Synthetic(pools=pools, nature=STILL), [SimulatedJob(label="uniform", spec=spec)], (0, 1))
    assert [worker.exitcode for worker in workers - others] == [0, 0]
    assert [[each.error for each in one] for one in policy.runs] == [[each.error for each in one] for one in alone]
    assert policy.runs[0][0].error != policy.runs[1][0].error


def test_policies_share_the_same_random_verdicts() -> None:
    """A prompt accepted with one sample is also accepted with two."""
    one, two = (run(uniform(256, size), world(256), 1)[0] for size in (1, 2))
    assert ((two.accepted - one.accepted) >= 0).all()
    assert one.accepted.sum() > 0


def test_a_learning_rate_of_0_switches_learning_off() -> None:
    outcomes = run(gvm(128), world(), 3)
    assert len({each.mean_rate for each in outcomes}) == 1
    moved = run(gvm(128), world(nature=Nature()), 3)
    assert [each.mean_rate for each in moved] == sorted({each.mean_rate or 0.0 for each in moved})


def test_an_exact_gradient_moves_log_odds_by_the_learning_rate_and_noise_shortens_that() -> None:
    rates = np.array([0.2, 0.5, 0.9])
    ones = np.ones(3)
    moved = []
    for noise in (0.0, 3.0):
        pool = Pool(rates=rates, square=ones, noise=ones)
        still = SyntheticWorld(pool=pool, nature=Nature(learning_rate=0.5, similarity=1.0), seed=0)
        batch = still.batch(1, 3)
        still.learn(batch, Estimate(signal=1.0 - batch.rates, noise=np.full(3, noise)))
        after = still.batch(2, 3)
        at = [after.ids.index(each) for each in batch.ids]
        moved.append(logit(after.rates[at]) - logit(batch.rates))
    shared = (1.0 - rates).sum() / 3
    assert moved[0] == pytest.approx([0.5] * 3)
    assert moved[1] == pytest.approx([0.5 * shared / np.sqrt(shared**2 + 3 * 3.0 / 9)] * 3)


def test_predictions_have_the_configured_quality() -> None:
    pool = draw_pool(Mixture(kinds=((1.0, 2.0, 2.0),)), 8000, Spread(), 0)
    for quality in (0.3, 0.9):
        on = SyntheticWorld(pool=pool, nature=Nature(learning_rate=0.0, prediction_quality=quality), seed=1)
        batch = on.batch(2, 8000)
        shown = np.corrcoef(logit(np.array(batch.predicted)), logit(batch.rates))[0, 1]
        assert shown == pytest.approx(quality, abs=0.02)
    assert on.batch(1, 100).predicted == (), "before the first verdicts nothing is known"


def test_harder_prompts_get_longer_responses() -> None:
    on = world(nature=Nature(learning_rate=0.0, response_tokens=100.0, length_growth=4.0))
    batch = on.batch(1, 1024)
    assert batch.tokens == pytest.approx(100.0 * 4.0 ** (1.0 - batch.rates))


def test_gradients_tell_the_allocator_how_much_they_vary() -> None:
    """Rules are priced for the r that the prompts have, as soon as pairs were compared."""
    for r in (0.05, 1.0):
        answers: list[float | None] = []

        class Listening(InMemoryAllocator):
            def rules(self, request: RulesRequest) -> Rules:
                answer = super().rules(request)
                answers.append(answer.gradient_noise)  # noqa: B023 (used within the loop)
                return answer

        spec = gvm(512, samplesPerPrompt=4)
        even = Spread(noise=r, between_prompts=0.0)
        simulate(spec, world(2048, spread=even), Listening(spec.allocation), seed=0, num_iterations=5)
        assert answers[0] is None
        assert answers[-1] == pytest.approx(r, rel=0.3)


def test_effective_prompts_equal_accepted_prompts_for_identical_noiseless_gradients() -> None:
    """With 64 noiseless prompts of p = 1/2 and one sample each, every accepted prompt counts once."""
    pool = Pool(rates=np.full(64, 0.5), square=np.ones(64), noise=np.zeros(64))
    (outcome,) = run(uniform(64, 1), SyntheticWorld(pool=pool, nature=STILL, seed=0), 1)
    assert outcome.effective_prompts == pytest.approx(outcome.accepted.sum())
    assert 20 < outcome.accepted.sum() < 44


def test_gvm_lowers_the_error_of_prompts_that_differ() -> None:
    outcomes = run(gvm(512, samplesPerPrompt=1), world(2048), 8)
    ratio = figures.error_ratio(outcomes)
    assert ratio is not None
    assert ratio < 0.8


def test_filtering_policy_drops_groups_with_identical_verdicts() -> None:
    solved = Pool(rates=np.full(64, 1.0), square=np.ones(64), noise=np.ones(64))
    filtered = job(
        {"promptsPerIteration": 64, "updatesPerIteration": 1}, policy="dapo_filter", samplesPerPrompt=4, groupSize=4
    )
    for spec, expected in ((filtered, 0.0), (uniform(64, 4), 1.0 / 4 / 64)):
        (outcome,) = run(spec, SyntheticWorld(pool=solved, nature=STILL, seed=0), 1)
        assert outcome.sizes.sum() > 0
        assert outcome.error == pytest.approx(expected, rel=1e-3)


def test_shares_are_computed_over_samples_by_true_acceptance_rate() -> None:
    each = Outcome(
        rates=np.array([0.1, 0.5, 0.95, 0.99]),
        sizes=np.array([4, 2, 2, 0]),
        accepted=np.array([0, 1, 2, 0]),
        num_tokens=800,
        error=0.5,
        error_uniform=1.0,
        effective_prompts=2.0,
        mean_rate=0.25,
    )
    outcomes = [each]
    assert figures.solved_share(outcomes) == 2 / 8
    assert figures.hopeless_share(outcomes) == 4 / 8
    assert figures.num_sampled(outcomes) == 3
    assert figures.samples_by_difficulty(outcomes).tolist() == [0.5, 0, 0.25, 0, 0.25]
    assert figures.prompts_by_difficulty(outcomes).tolist() == [0.25, 0, 0.25, 0, 0.5]
    assert figures.error_ratio(outcomes) == 0.5
    assert figures.effective_prompts_per_kilotoken(outcomes) == 2.5
    spread = figures.Policy(label="a", runs=(outcomes, outcomes)).over_seeds(figures.mean_rate)
    assert spread == figures.Spread(mean=0.25, deviation=0.0, values=(0.25, 0.25))


def test_a_policy_that_needs_whole_samples_spends_the_same_budget_on_fewer_prompts() -> None:
    manifest = base_manifest(None, {"samplesPerPrompt": 0.5, "promptsPerIteration": 1000})
    gvm_job, even, paper = simulated_jobs(
        manifest, ["gvm", "uniform", "gvm_paper,samplesPerPrompt=8,promptsPerIteration=64"]
    )
    assert (gvm_job.spec.allocation.samples_per_prompt, gvm_job.remarks) == (0.5, [])
    assert (even.spec.allocation.samples_per_prompt, even.spec.algorithm.prompts_per_iteration) == (1, 500)
    assert even.remarks == ["uniform: spends the same budget as whole samples, 1 on each of 500 prompts."]
    assert (paper.spec.allocation.schedule, paper.remarks) == ("two_stage", [])


@pytest.mark.parametrize("policy", ["gvm", "uniform"])
def test_another_policy_gets_the_pilot_of_a_reference_job_and_none_of_its_restrictions(policy: str) -> None:
    allocation = {"policy": "gvm_paper", "schedule": "two_stage", "parity": "reference", "samplesPerPrompt": 8}
    manifest = new_job("reference")
    manifest["spec"] |= {"algorithm": {"weights": "token_mean"}, "allocation": allocation | {"pilotSamples": 4}}
    (other,) = simulated_jobs(base_manifest(validate_job(manifest), {}), [f"policy={policy}"])
    assert other.spec.allocation.samples_per_prompt == 12


def test_two_stages_can_be_simulated_for_a_job_with_overlap() -> None:
    manifest = new_job("overlap")
    manifest["spec"] |= {"algorithm": {"maxStaleness": 1}, "allocation": {"samplesPerPrompt": 8}}
    (other,) = simulated_jobs(base_manifest(validate_job(manifest), {}), ["gvm_paper"])
    assert other.spec.allocation.schedule == "two_stage"
