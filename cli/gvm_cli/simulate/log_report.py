"""A simulation on a log in words, as a table and as JSON. Pure."""

from typing import Any

import numpy as np

from gvm_api.figures.wording import counted, percent
from gvm_cli.records.figures import Table
from gvm_cli.simulate.figures import Policy, Spread
from gvm_cli.simulate.gains import HIGH_NOISE, LOW_NOISE, SCORINGS, no_gradient_share
from gvm_cli.simulate.learner import simulated_prices
from gvm_cli.simulate.log_options import SimulatedLog
from gvm_cli.simulate.log_simulation import BATCHES_OF_A_POOL, PERFECT, UNIFORM
from gvm_cli.simulate.logged_world import NOISE, PROMPT_TOKENS, RESPONSE_TOKENS
from gvm_cli.simulate.tables import cell
from gvm_trainer.rollout_logs import RolloutLog
from gvm_trainer.rollout_logs.responses import CHARACTERS_PER_TOKEN

HEADLINE = "This is a simulation on a recorded run: it compares gradient signal per cost, not the speed of training."
TITLE = f"gradient signal, relative to {UNIFORM}"

_KINDS = {"verl": "a rollout dump of verl", "TRL": "TRL's completions", "gvm": "a gvm run", "table": "a table"}
_FEWEST_SAMPLES, _FEWEST_PROMPTS = 4, 100


def findings(simulated: SimulatedLog) -> list[str]:
    """What the log shows, and what the job would have gained."""
    log, job = simulated.log, simulated.simulation.jobs[0]
    job_gain, perfect_gain = (_times(simulated.simulation.gains[label]) for label in (job.label, PERFECT))
    perfect_spec = next(candidate.spec for candidate in simulated.simulation.jobs if candidate.label == PERFECT)
    considered = counted(perfect_spec.algorithm.prompts_per_iteration, "prompt")
    subject = "it" if perfect_spec is job.spec else f"policy gvm_select, choosing among {considered},"
    return [
        f"{simulated.path} is {_KINDS[log.kind]} with {counted(log.num_samples, 'sample')} of "
        f"{'' if log.kept_share == 1 else 'about '}{counted(_num_prompts(log), 'prompt')}.",
        _without_gradient_in_log(simulated),
        f"Compared with {UNIFORM}, this job ({job.spec.algorithm.name}, {job.label}) would have had {job_gain}.",
        f"With perfect knowledge of every prompt's acceptance rate, {subject} would have had {perfect_gain}.",
    ]


def gain_table(simulated: SimulatedLog) -> Table:
    """Header and a row for each policy."""
    rows: Table = [("policy", *(scoring.title for scoring in SCORINGS.values()), "samples without gradient")]
    for policy in simulated.simulation.policies:
        gains = [cell(spread, "{:.2f}".format) for spread in simulated.simulation.gains[policy.label].values()]
        rows.append((policy.label, *gains, f"{_without_gradient(policy):.0%}"))
    return rows


def assumptions(simulated: SimulatedLog) -> list[str]:
    """What the figures rest on, one topic per line."""
    simulation, log, spec = simulated.simulation, simulated.log, simulated.simulation.jobs[0].spec
    prices, considered = simulated_prices(spec), spec.algorithm.prompts_per_iteration
    lines = [
        "Scorings: the first two assume that all prompts teach one skill, and that a response's gradient has "
        f"{NOISE:g} times as much noise as signal (r = {NOISE:g}). Low noise: r = {LOW_NOISE:g}. "
        f"High noise: r = {HIGH_NOISE:g}. Unrelated: each prompt teaches only itself. Correct responses are taken to "
        "differ, as in reasoning. Real runs seem to realise about the square root of a simulated gain. "
        f"± is the standard deviation between {counted(len(simulated.seeds), 'seed')}.",
        f"Total cost: a prefilled token costs {prices.prefilled:g} generated ones, and a trained one "
        f"{prices.trained:g}. Responses without a gradient are not trained on. {_lengths(simulated)}",
        f"Pool: {_pool(simulated)}. The job's {counted(spec.algorithm.max_iterations, 'iteration')} of "
        f"{counted(considered, 'prompt')} are spread over the whole log."
        + (f" To save time, {simulation.share:.0%} of pool and budget are simulated." if simulation.share < 1 else ""),
        "Acceptance rates are estimated from the log, and change as they did there: what the model would have learned "
        "from other samples is unknown. The allocator sees only the results of its own samples. The predictor and "
        "stored responses (algorithm.replay) are left out.",
        simulated.known_rates,
        *(f"{note[0].upper()}{note[1:]}." for note in log.notes),
        *(remark for job in simulation.jobs for remark in job.remarks),
    ]
    if spec.algorithm.fits_baseline:
        lines.append("The fitted baseline is the estimated acceptance rate. The uniform groups use their own mean.")
    if log.kind == "gvm":
        lines.append("Prompts that the run never sampled are not in the pool.")
    if log.kept_share < 1:
        lines.append(f"The log is large, so all figures are from a random 1/{1 / log.kept_share:.0f} of its prompts.")
    if simulated.log_loss is not None:
        lines.append(
            f"The allocator forecasts a prompt's next visit with a log loss of {simulated.log_loss:.3f} per sample."
        )
    return list(filter(None, lines))


def warnings(simulated: SimulatedLog) -> list[str]:
    """Reasons to doubt the figures."""
    log, doubts = simulated.log, list(simulated.log.warnings)
    if np.mean(log.results[:, 1] >= _FEWEST_SAMPLES) < 0.25:
        doubts.append(
            f"few prompts have {_FEWEST_SAMPLES} samples or more, so the log hardly shows how their rates differ, and "
            "the gains are little more than a guess"
        )
    if log.starts.size < _FEWEST_PROMPTS:
        doubts.append(f"with only {counted(log.starts.size, 'prompt')}, the gains are less certain than ± shows")
    return [f"{simulated.path}: {doubt}" for doubt in doubts]


def as_object(simulated: SimulatedLog) -> dict[str, Any]:
    """All figures for other programs. `gain` is that of the first job."""
    simulation, log, first = simulated.simulation, simulated.log, simulated.simulation.jobs[0]

    def means(label: str) -> dict[str, float]:
        return {name: spread.mean for name, spread in simulation.gains[label].items()}

    def deviations(label: str) -> dict[str, float | None]:
        return {name: spread.deviation for name, spread in simulation.gains[label].items()}

    policies = [
        {
            "label": policy.label,
            "gain": means(policy.label),
            "gain_deviation": deviations(policy.label),
            "no_gradient_share": _without_gradient(policy),
        }
        for policy in simulation.policies
    ]
    counts = {"kind": log.kind, "num_prompts": _num_prompts(log), "num_samples": log.num_samples}
    return {
        "gain": means(first.label),
        "gain_deviation": deviations(first.label),
        "perfect_knowledge": means(PERFECT),
        "forecast_log_loss": simulated.log_loss,
        "log": counts | _shares(simulated),
        "pool": simulation.pool,
        "num_iterations": first.spec.algorithm.max_iterations,
        "seeds": list(simulated.seeds),
        "remarks": [HEADLINE, *assumptions(simulated)],
        "warnings": warnings(simulated),
        "policies": policies,
    }


def _without_gradient(policy: Policy) -> float:
    return float(np.mean([no_gradient_share(run) for run in policy.runs]))


def _times(gains: dict[str, Spread]) -> str:
    return f"{gains['per_token'].mean:.2f} times the signal per token, and {gains['total_cost'].mean:.2f} in total cost"


def _num_prompts(log: RolloutLog) -> int:
    return round(log.starts.size / log.kept_share)


def _shares(simulated: SimulatedLog) -> dict[str, float]:
    """Shares of the log's samples by outcome. Unless the log says otherwise, its run is assumed to have used groups."""
    n, k = simulated.log.visits["samples"], simulated.log.visits["accepted"]
    parts = {"all_rejected_share": n[k == 0], "all_accepted_share": n[k == n], "rejected_share": n - k}
    shares = {name: float(part.sum() / n.sum()) for name, part in parts.items()}
    in_groups = shares["all_rejected_share"] + shares["all_accepted_share"]
    by_estimator = {"raft": shares["rejected_share"], "baseline": 0.0}
    return {"no_gradient_share": by_estimator.get(simulated.estimator or "", in_groups), **shares}


def _without_gradient_in_log(simulated: SimulatedLog) -> str:
    share = {name.removesuffix("_share"): percent(value) for name, value in _shares(simulated).items()}
    if simulated.estimator == "baseline":
        return "It had a fitted baseline, with which every sample has a gradient, although not all may be trained on."
    if simulated.estimator == "raft":
        return f"{share['no_gradient']} of its samples gave no gradient: they were rejected, and it trained with RAFT."
    groups = (
        f"{share['all_rejected']} were in groups with no accepted response, and {share['all_accepted']} in groups with "
        "no rejected one."
    )
    if simulated.estimator == "rloo":
        return f"{share['no_gradient']} of its samples gave no gradient: {groups}"
    return (
        f"{share['no_gradient']} of its samples gave no gradient, if groups were compared as in GRPO: {groups} RAFT "
        f"would have left out the {share['rejected']} that were rejected."
    )


def _pool(simulated: SimulatedLog) -> str:
    pool, num_logged = simulated.simulation.pool, _num_prompts(simulated.log)
    logged = f"the log's {counted(num_logged, 'prompt')}"
    if pool == num_logged:
        return f"{logged}; --pool sets another size"
    widest = max(job.spec.algorithm.prompts_per_iteration for job in simulated.simulation.jobs if job.label != PERFECT)
    is_usual = pool == round(BATCHES_OF_A_POOL * widest)
    why = f", {BATCHES_OF_A_POOL:g} times promptsPerIteration; --pool sets another size" if is_usual else ""
    return f"{logged} are copied to a pool of {pool:,}{why}" if pool > num_logged else f"{pool:,} of {logged}"


def _lengths(simulated: SimulatedLog) -> str:
    log = simulated.log
    counting = f"as in the log, at {CHARACTERS_PER_TOKEN:g} characters per token"
    prompts = "as in the log" if log.kind == "table" else counting
    responses = "as in the log" if log.kind in ("table", "gvm") else counting
    if not log.visits["prompt_tokens"].any():
        prompts = f"{PROMPT_TOKENS:g} tokens, because the log has none"
    if simulated.response_tokens is not None:
        responses = f"{simulated.response_tokens:g} tokens"
    elif not log.visits["tokens"].any():
        responses = f"{RESPONSE_TOKENS:g} tokens, because the log has none (--response-tokens)"
    return f"Lengths of prompts: {prompts}. Lengths of responses: {responses}."
