"""Simulates jobs on the prompts of a log, next to uniform groups of 8 and to an allocator that knows the true rates.

Example:
    rates = LoggedRates.fit(read_log(Path("rollouts"), Acceptance()))
    result = simulate_jobs([SimulatedJob(label="mine", spec=spec)], rates, seeds=[0, 1], known=measured_at_the_start(8))
    result.gains["mine"]["per_token"].mean
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from gvm_allocator.allocation.estimates.beliefs import BetaBelief
from gvm_allocator.allocation.posterior import Posterior
from gvm_api.spec import AllocationSpec, JobSpec, PriorSpec
from gvm_api.wire import PromptOutcome
from gvm_cli.simulate.allocator import InMemoryAllocator
from gvm_cli.simulate.experiment import play
from gvm_cli.simulate.figures import Policy, Run, Spread
from gvm_cli.simulate.gains import gains
from gvm_cli.simulate.jobs import SimulatedJob
from gvm_cli.simulate.learner import Learner
from gvm_cli.simulate.logged_rates import LoggedRates
from gvm_cli.simulate.logged_world import Known, LoggedPool, LoggedWorld
from gvm_cli.simulate.run import simulate
from gvm_trainer.rollout_logs import RolloutLog
from gvm_trainer.schedules.requests import Requests

UNIFORM, PERFECT = "uniform groups of 8", "perfect knowledge"
GROUP, BATCHES_OF_A_POOL = 8, 3.5

_ENOUGH_SAMPLES, _ENOUGH_PROMPTS, _ENOUGH_IN_ALL = 128, 256, 46_080
"""Samples and prompts per iteration, and samples of a whole run. Gains hardly depend on a job's size beyond these, so
only a part of a larger job is simulated."""
_UNIFORM_ITERATIONS = 64
_CERTAIN = 1000.0
"""Samples that perfect knowledge is worth."""
_FORECAST_PROMPTS, _FORECAST_VISITS = 2048, 128


@dataclass(frozen=True, kw_only=True, slots=True)
class LogSimulation:
    """The results, by label. The jobs come first, then PERFECT and UNIFORM."""

    jobs: Sequence[SimulatedJob]
    policies: Sequence[Policy]
    gains: dict[str, dict[str, Spread]]
    """Gains over UNIFORM, by label and then by the names in `SCORINGS`."""

    pool: int
    share: float
    """The part of pool, prompts and samples that was simulated."""


def simulate_jobs(
    jobs: Sequence[SimulatedJob],
    rates: LoggedRates,
    *,
    seeds: Sequence[int],
    pool: int | None = None,
    known: Known | None = None,
    response_tokens: float | None = None,
    on_progress: Callable[[int, int], None] = lambda _, __: None,
) -> LogSimulation:
    """Spend each job's budget on the log's prompts. The first job sets algorithm and budget of the comparisons.

    Args:
        pool: number of prompts. None: those of the log, or 3.5 iterations' if they do not fill one.
        known: results from before the run, for the jobs with `allocation.knownRates`, or for all if none has it.
        response_tokens: the length of all responses. None: as in the log.
        on_progress: gets the numbers of finished runs and of all.

    Raises:
        ValueError: the pool is smaller than an iteration, or uniform groups give no gradient.
    """
    first, widest = jobs[0].spec, max(job.spec.algorithm.prompts_per_iteration for job in jobs)
    num_logged = rates.log.starts.size
    pool = pool or (
        round(num_logged / rates.log.kept_share) if num_logged >= widest else round(BATCHES_OF_A_POOL * widest)
    )
    if pool < widest:
        raise ValueError(f"--pool {pool} is less than promptsPerIteration {widest}; raise it")
    tokens = LoggedPool.draw(rates, min(num_logged, 1024), 0, known=None, response_tokens=response_tokens).tokens
    samples = _num_samples(first, float(tokens.mean()))
    enough = max(_ENOUGH_SAMPLES, _ENOUGH_IN_ALL / first.algorithm.max_iterations)
    share = min(1.0, max(enough / samples, _ENOUGH_PROMPTS / first.algorithm.prompts_per_iteration))
    perfect = SimulatedJob(label=PERFECT, spec=_using_rates(first, samples, pool), max_seeds=1)
    all_jobs = [*jobs, perfect, SimulatedJob(label=UNIFORM, spec=_in_groups(first, samples, pool))]
    parts = [replace(job, spec=_part(job.spec, share)) for job in all_jobs]
    algorithms = [job.spec.algorithm for job in parts]
    num_drawn = max(algorithm.prompts_per_iteration * algorithm.max_iterations for algorithm in algorithms)
    size = max(min(round(pool * share), num_drawn), *(algorithm.prompts_per_iteration for algorithm in algorithms))
    pools = tuple(LoggedPool.draw(rates, size, seed, known=known, response_tokens=response_tokens) for seed in seeds)
    with_known = [job.label for job in jobs if job.spec.allocation.known_rates] or [job.label for job in jobs]
    policies = play(_LogSetting(pools=pools, share=share, with_known=with_known), parts, seeds, on_progress)
    return LogSimulation(
        jobs=all_jobs,
        policies=policies,
        gains={policy.label: gains(policy, policies[-1]) for policy in policies},
        pool=pool,
        share=share,
    )


def forecast_log_loss(spec: JobSpec, log: RolloutLog) -> float | None:
    """How well the job's estimates foresee a prompt's next visit from the log's own counts, in nats per sample.

    First visits do not count, so it is None if no prompt has a second one.
    """
    places = np.arange(log.visits.size) - log.starts[log.prompts]
    is_used = (log.prompts < _FORECAST_PROMPTS) & (places < _FORECAST_VISITS)
    visits, places, posterior = log.visits[is_used], places[is_used], Posterior()
    loss = num_samples = 0.0
    for place in range(places.max() + 1):
        now = visits[places == place]
        ids, n, k = list(map(str, now["key"].tolist())), now["samples"], now["accepted"]
        if place:
            belief = posterior.believe_beta(ids, spec.allocation, policy_version=place)
            loss -= float(k @ np.log(belief.a) + (n - k) @ np.log(belief.b) - n @ np.log(belief.a + belief.b))
            num_samples += float(n.sum())
        outcomes = tuple(
            PromptOutcome(id=name, num_samples=size, num_accepted=accepted, num_tokens=size)
            for name, size, accepted in zip(ids, n.tolist(), k.tolist(), strict=True)
        )
        posterior.observe(Requests(spec, place + 1, place).observe("main", outcomes), spec.allocation)
    return loss / num_samples if num_samples else None


@dataclass(frozen=True, kw_only=True, slots=True)
class _LogSetting:
    """A `Setting` whose prompts come from a rollout log."""

    pools: tuple[LoggedPool, ...]
    share: float
    with_known: Sequence[str]

    def run(self, job: SimulatedJob, place: int, seed: int) -> Run:
        spec, pool = job.spec, self.pools[place]
        num_iterations = spec.algorithm.max_iterations
        pool = pool if job.label in self.with_known else replace(pool, known=None)
        world = LoggedWorld(pool=pool, num_iterations=num_iterations, seed=seed)
        allocator = InMemoryAllocator(spec.allocation, _OraclePosterior(world) if job.label == PERFECT else None)
        learner = Learner(spec, share=self.share, seed=seed)
        return simulate(spec, world, allocator, seed=seed, num_iterations=num_iterations, learner=learner)


class _OraclePosterior(Posterior):
    """Estimates that are the true rates of the world's newest prompts."""

    def __init__(self, world: LoggedWorld) -> None:
        super().__init__()
        self._world = world

    def believe_beta(self, ids: Sequence[str], allocation: AllocationSpec, **more: Any) -> BetaBelief:
        batch = self._world.newest
        assert tuple(ids) == batch.ids
        belief = super().believe_beta(ids, allocation, **more)
        return replace(belief, a=_CERTAIN * batch.rates, b=_CERTAIN * (1.0 - batch.rates))


def _num_samples(spec: JobSpec, response_tokens: float) -> float:
    """Number of samples in one iteration."""
    allocation = spec.allocation
    size = allocation.samples_per_prompt + (allocation.pilot_samples if allocation.parity == "reference" else 0)
    per_prompt = allocation.tokens_per_prompt / response_tokens if allocation.tokens_per_prompt else size
    return per_prompt * spec.algorithm.prompts_per_iteration


def _in_groups(spec: JobSpec, num_samples: float, pool: int) -> JobSpec:
    """The job with uniform groups and the same total of samples.

    No sample depends on a result, so using fewer and larger iterations only saves time.
    """
    num_groups = num_samples * spec.algorithm.max_iterations / GROUP
    num_iterations = max(min(spec.algorithm.max_iterations, _UNIFORM_ITERATIONS), math.ceil(num_groups / pool))
    allocation = AllocationSpec(
        policy="uniform", samples_per_prompt=GROUP, prices=spec.allocation.prices, prior=PriorSpec(source="fixed")
    )
    considered = math.ceil(num_groups / num_iterations)
    return _with_changes(
        spec, allocation, prompts_per_iteration=considered, max_iterations=num_iterations, baseline="group"
    )


def _using_rates(spec: JobSpec, num_samples: float, pool: int) -> JobSpec:
    """The job itself if its policy uses rates. Otherwise gvm_select, which chooses one prompt in eight if it can."""
    allocation = spec.allocation
    if allocation.schedule == "sequential" and allocation.facts.uses_rates:
        return spec
    considered = min(pool, math.ceil(num_samples * (2 if spec.algorithm.needs_groups else 8)))
    size = num_samples / considered
    fields = {
        "samples_per_prompt": size,
        "max_samples": max(64, math.ceil(size)),
        "prices": allocation.prices,
        "cost": allocation.cost,
    }
    return _with_changes(spec, AllocationSpec(policy="gvm_select", **fields), prompts_per_iteration=considered)


def _part(spec: JobSpec, share: float) -> JobSpec:
    considered = max(1, round(share * spec.algorithm.prompts_per_iteration))
    return _with_changes(spec, spec.allocation, prompts_per_iteration=considered)


def _with_changes(spec: JobSpec, allocation: AllocationSpec, **algorithm: Any) -> JobSpec:
    return spec.model_copy(update={"allocation": allocation, "algorithm": spec.algorithm.model_copy(update=algorithm)})
