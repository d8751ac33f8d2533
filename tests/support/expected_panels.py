"""What each query of each panel must show, computed from the events of `simulated_days` without any PromQL.

An expectation takes a `Point`. It returns values by the series' labels (see `series_name`), one value for a series
without labels, or None. A gauge takes the point and the moment of a scrape.
"""

import bisect
import itertools
import math
from collections import Counter
from dataclasses import dataclass
from statistics import fmean

import simulated_days as sim
from scraped_history import SCRAPE_SECONDS, last_scrape, scrapes
from simulated_days import GPUS, HOUR, MAX_ITERATIONS, MINUTE

from gvm_metrics.allocator import ALLOCATOR
from gvm_metrics.family import DIFFICULTIES
from gvm_metrics.learner import LEARNER

_BUCKETS = {family.name: family.buckets for family in (*LEARNER, *ALLOCATOR)}
_STAGES = ("pilot", "grad_norms", "plan", "main", "score", "train", "sync", "evaluate", "records", "checkpoint", "sft")
_PHASES = ("Pending", "Starting", "Running", "Suspended", "Succeeded", "Failed")


@dataclass(frozen=True)
class Point:
    """A point of a panel. Times are in seconds."""

    days: sim.Days
    run: sim.Run | None
    time: float
    span: float
    step: float
    window: float

    @property
    def scrape(self):
        return last_scrape(self.time)


@dataclass(frozen=True)
class Between:
    """Any value from low to high. `may_lack` also allows no value."""

    low: float
    high: float
    may_lack: bool = False


def series_name(labels):
    """The values of a series' labels, in the order of the labels' names, without the namespace."""
    return " ".join(value for name, value in sorted(labels.items()) if name not in ("namespace", "__name__"))


def by_name(expected):
    values = expected if isinstance(expected, dict) else {"": expected}
    return {name: value for name, value in values.items() if value is not None}


def bounds(value):
    return (value.low, value.high) if isinstance(value, Between) else (value, value)


def _combined(readings, combine):
    readings = [by_name(reading) for reading in readings]
    return {name: combine([each[name] for each in readings if name in each]) for name in set().union(*readings)}


# --- from gauges to points --------------------------------------------------------------------------------------


def now(gauge):
    return lambda point: gauge(point, point.scrape)


def _since_previous_point(point):
    return scrapes(point.time - point.step, point.time) or [point.scrape]


def peak(gauge):
    return lambda point: _combined((gauge(point, moment) for moment in _since_previous_point(point)), max)


def last_in_range(gauge):
    def expected(point):
        moments = reversed(scrapes(max(point.time - point.span, point.run.start), point.time))
        return next(filter(None, (by_name(gauge(point, moment)) for moment in moments)), None)

    return expected


def of_latest(kind, read):
    """A gauge that the learner sets with each event of a kind."""

    def gauge(point, moment):
        content = point.run.latest(kind, moment)
        return None if content is None else read(content)

    return gauge


def of_line(read):
    """A gauge of the last record. Iteration 0 has only an evaluation."""
    return of_latest("shown", lambda line: read(line) if line.iteration else None)


def of_field(name):
    return of_latest("shown", lambda line: getattr(line, name))


def field(name):
    return now(of_field(name))


def line(read):
    return now(of_line(read))


def score(read):
    return now(of_latest("evaluated", read))


def while_learning(value):
    return lambda point, moment: None if point.run.attempt(moment) is None else value


# --- counters that move once per iteration ----------------------------------------------------------------------


def averaged(kind, summary, *, of_allocator=False):
    """The summary of the events within the window, or else of the last ones.

    Prometheus weighs the processes before and after a restart a little differently, and the last events are those of
    up to ten minutes. The value must then lie among those of the single events.
    """

    def expected(point):
        run = point.run
        if of_allocator:
            is_current = run.start < point.scrape <= run.end and run.between(kind, run.start, point.scrape)
        else:
            is_current = run.latest(kind, point.scrape) is not None
        if not is_current:
            return None
        first = scrapes(point.time - point.window, point.time)[0]
        events = run.between(kind, first, point.scrape)
        has_restarted = not of_allocator and any(first <= end < point.scrape for _, end in run.attempts)
        if events and not has_restarted:
            return summary([event.content for event in events])
        last = run.between(kind, run.start, point.scrape)[-1].time
        candidates = run.between(kind, min(first, last - (17 if has_restarted else 10) * MINUTE), point.scrape)
        singles = [by_name(summary([event.content])) for event in candidates]
        return {name: _hull([single.get(name) for single in singles]) for name in set().union(*singles)}

    return expected


def _hull(values):
    ends = [end for value in values for end in bounds(value or 0)]
    return Between(min(ends), max(ends), may_lack=None in values)


def _counts(line, name):
    """Samples or tokens of a record, by stage. `name` is the field's name without the stage."""
    evaluated = sum(getattr(each, name) for each in line.scores.values())
    return {stage: getattr(line, f"{name}_{stage}") or 0 for stage in ("pilot", "main")} | {"evaluate": evaluated}


def _summed(readings):
    return _combined(readings, sum)


def _seconds(line):
    stages = {stage: line.seconds.get(stage, 0) for stage in _STAGES}
    return stages | {"other": line.seconds["total"] - sum(stages.values())}


def per_second(read):
    def summary(counted):
        seconds = sum(each.line.seconds["total"] for each in counted)
        totals = _summed(read(each.line) for each in counted)
        return {name: total / seconds for name, total in totals.items() if total}

    return averaged("counted", summary)


def _quantile(values, q, histogram):
    """The bucket that contains the quantile."""
    edges, ordered = (0, *_BUCKETS[histogram]), sorted(values)
    index = bisect.bisect_left(edges, ordered[math.ceil(q * len(ordered)) - 1], lo=1)
    return Between(edges[index - 1], edges[index])


def _lengths(summary):
    return averaged("trained", lambda counted: summary([length for each in counted for length in each.lengths]))


def _sizes(summary):
    return averaged("plan", lambda plans: summary([size for plan in plans for size in plan.sample_sizes]))


def _size_shares(sizes):
    edges = {f"{edge:.1f}": edge for edge in _BUCKETS["gvm_allocation_sample_size"]} | {"+Inf": float("inf")}
    return {name: fmean(size <= edge for size in sizes) for name, edge in edges.items()}


def _latest_length(point):
    last = point.run.events["trained"][-1].time
    return _hull([fmean(each.content.lengths) for each in point.run.between("trained", last - 10 * MINUTE, last)])


def _per_plan(name):
    mean = averaged("plan", lambda plans: fmean(getattr(plan, name) for plan in plans), of_allocator=True)
    return lambda point: None if field("predicted_variance")(point) is None else mean(point)


def _unjudged(counted):
    lines = [each.line for each in counted]
    num_samples = sum(sum(_counts(each, "num_samples").values()) for each in lines)
    timeouts = sum((each.num_timeouts or 0) + sum(s.num_timeouts for s in each.scores.values()) for each in lines)
    return {"timeout": timeouts / num_samples, "error": sum(each.num_errors or 0 for each in lines) / num_samples}


def in_range(kind, read, *, of_allocator=False):
    """A total of the events that were scraped within the range. Prometheus extrapolates by a scrape per process."""

    def expected(point):
        run, first = point.run, scrapes(point.time - point.span, point.time)[0]
        lives = [(run.start, run.end)] if of_allocator else run.attempts
        seen = [(max(start, first), last_scrape(end)) for start, end in lives if end > first]
        totals = _summed(read(event.content) for life in seen for event in run.between(kind, *life))
        margin = 1 + 2 * SCRAPE_SECONDS * len(seen) / sum(end - start for start, end in seen)
        earlier = _summed(read(event.content) for event in run.between(kind, run.start, first))
        unchanged = dict.fromkeys(earlier, Between(0, 0, may_lack=True))
        return unchanged | {name: Between(total, margin * total) for name, total in totals.items()}

    return expected


def _gpu_hours_by_role(counted):
    return {role: GPUS[role] * counted.line.seconds["total"] / HOUR for role in ("rollout", "learner")}


def _time_left(point):
    """Within 15 % of the remaining iterations times the mean of the last six hours' iterations."""
    if (last := point.run.latest("shown", point.scrape)) is None:
        return None
    recent = point.run.between("trained", point.time - 6 * HOUR, point.scrape)
    seconds = (MAX_ITERATIONS - last.iteration) * fmean(each.content.line.seconds["total"] for each in recent)
    return Between(0.85 * seconds, 1.15 * seconds)


# --- what changes all the time ----------------------------------------------------------------------------------


def _scraped_window(point):
    """The scrapes in $__rate_interval."""
    return scrapes(point.time - max(point.step + SCRAPE_SECONDS, 4 * SCRAPE_SECONDS), point.time)


def _over_scrapes(point, lives, value, *, highest):
    """`value` if one process was scraped throughout the window, and at most `highest` if that holds for a part."""
    moments = _scraped_window(point)
    if any(start + 2 * MINUTE < moments[0] and moments[-1] <= end for start, end in lives):
        return value
    if any(start < moments[-1] and moments[0] <= end for start, end in lives):
        return Between(0, highest, may_lack=True)
    return None


def _in_run(point, value, highest=None):
    # A counter that is still near 0 is extrapolated less, so the servers count from their first samples on.
    first = point.run.events["evaluated"][0].time
    if point.run.start < point.scrape and _scraped_window(point)[0] <= first:
        return Between(0, highest or bounds(value)[1], may_lack=True)
    return _over_scrapes(point, [(first, point.run.end)], value, highest=highest or bounds(value)[1])


def _in_operator(value):
    def expected(point):
        lives = itertools.pairwise((sim.START - HOUR, point.days.operator_replaced_at, sim.END))
        return _over_scrapes(point, list(lives), value, highest=1.5 * bounds(value)[1])

    return expected


def server_rate(name):
    def expected(point):
        highest = len(sim.SERVERS) * sim.WHILE_SAMPLING[name]
        return _in_run(point, highest * fmean(map(point.run.is_sampling, _scraped_window(point)[1:])), highest)

    return expected


def _cache_hits(point):
    has_requests = any(map(point.run.is_sampling, _scraped_window(point)[1:]))
    return _in_run(point, 0.75) if has_requests else None


def _while_sampling(value, is_exposed):
    """The mean since the previous point of a gauge that is `value` while the servers sample."""

    def expected(point):
        moments = [moment for moment in _since_previous_point(point) if is_exposed(point, moment)]
        return value * fmean(map(point.run.is_sampling, moments)) if is_exposed(point, point.scrape) else None

    return expected


def _has_servers(point, moment):
    return point.run.start < moment <= point.run.end


def _has_this_learner(point, moment):
    run = point.run
    return run.attempt(moment) is not None and (
        not run.is_in_cluster or run.attempt(moment) == run.attempt(point.scrape)
    )


def _at_servers(name):
    return _while_sampling(len(sim.SERVERS) * sim.WHILE_SAMPLING[name], _has_servers)


def _in_flight(point):
    mean = _while_sampling(sim.QUEUED_SAMPLES, _has_this_learner)(point)
    return None if mean is None else {"rollout": mean, "verifier": 0}


def _cache_use(point, moment):
    use = sim.WHILE_SAMPLING["vllm:kv_cache_usage_perc"] if point.run.is_sampling(moment) else 0
    return dict.fromkeys(sim.SERVERS, use) if _has_servers(point, moment) else None


def _duration(histogram, name=""):
    return lambda point: {name: _in_run(point, Between(*sim.DURATIONS[histogram]))}


def _processes(point, moment):
    others = {"allocator": 1, "rollout": len(sim.SERVERS)} if _has_servers(point, moment) else {}
    return others | {"learner": while_learning(1)(point, moment)}


def _stages(point, moment):
    if (attempt := point.run.attempt(moment)) is None:
        return None
    # The stages repeat, so a process has had all of them after its first hundred.
    earlier = point.run.between("stage", point.run.attempts[attempt][0] - 1, moment)[:100]
    return {event.content: 0 for event in earlier} | {point.run.latest("stage", moment): 1}


def _retries(point, moment):
    return while_learning({"rollout": point.run.latest("retries", moment) or 0, "allocator": 0})(point, moment)


# --- the operator's figures -------------------------------------------------------------------------------------


def states(days, moment):
    """The jobs that exist at a moment."""
    latest = {
        name: history[index - 1]
        for name, history in days.jobs.items()
        if (index := bisect.bisect(history, moment, key=lambda state: state.time))
    }
    return {name: state for name, state in latest.items() if state.phase}


def of_jobs(read):
    return lambda point, moment: {name: read(state) for name, state in states(point.days, moment).items()}


def jobs(read):
    return now(of_jobs(read))


def _last_score(name):
    return last_in_range(of_latest("evaluated", lambda score: {"heldout": getattr(score, name)}))


def _status(read, otherwise=lambda _: None):
    def expected(point):
        state = states(point.days, point.scrape).get(point.run.name)
        return otherwise(point) if state is None else read(state)

    return expected


def _gpus(state):
    return sum(GPUS.values()) if state.has_pods else 0


def _reward(state):
    return state.reward


def _count(*phases):
    return lambda point: sum(state.phase in phases for state in states(point.days, point.scrape).values())


def _by_phase(point):
    counts = Counter(state.phase for state in states(point.days, point.scrape).values())
    return {phase: counts[phase] for phase in _PHASES} if counts else None


def _over_jobs(read):
    return lambda point: _summed(read(state) for state in states(point.days, point.scrape).values())


def _gpu_hours_by_job(point):
    """Exact to a minute for each time that a job gets its pods."""
    hours = {}
    for name, history in point.days.jobs.items():
        ends = [*(state.time for state in history[1:]), point.time]
        spans = [
            max(0, end - max(state.time, point.time - point.span)) for state, end in zip(history, ends, strict=True)
        ]
        if total := sum(_gpus(state) * seconds / HOUR for state, seconds in zip(history, spans, strict=True)):
            margin = 1.01 * sum(GPUS.values()) / 60
            hours[name] = Between(total - margin, total + margin)
    return hours


def _gpu_hours(point):
    each = _gpu_hours_by_job(point).values()
    return Between(sum(hours.low for hours in each), sum(hours.high for hours in each))


def _job_rows(point):
    return {f"grpo {name} m {state.phase} gvm_auto": 1 for name, state in states(point.days, point.scrape).items()}


def _running_for(point):
    return jobs(lambda state: state.started and (state.completed or point.time) - state.started)(point)


def _waiting(point):
    waiting = {name: s for name, s in states(point.days, point.scrape).items() if s.phase in ("Pending", "Starting")}
    return {f"{name} {state.phase}": point.time - state.created for name, state in waiting.items()}


def _troubled(point):
    return {
        f"{name} {trouble}": 1
        for name, state in states(point.days, point.scrape).items()
        for trouble, holds in (("collapsed", state.is_collapsed), ("silent", state.is_silent))
        if holds
    }


def _tokens_by_job(point):
    lines = {name: run.latest("shown", point.scrape) for name, run in point.days.runs.items()}
    return {name: each and each.tokens_per_second for name, each in lines.items()}


def _operator_rate(metric):
    labels, rate = sim.OPERATOR_RATES[metric]
    return lambda point: {series_name(labels): _in_operator(rate)(point)}


def _queue(point):
    return sim.QUEUE_LENGTH if point.scrape > sim.START - HOUR else None


# --- the panels -------------------------------------------------------------------------------------------------


def _by_difficulty(plan, weights):
    classes = [DIFFICULTIES[int(5 * rate)] for rate in plan.accept_rates]
    totals = _summed({name: weight} for name, weight in zip(classes, weights, strict=True))
    return {name: totals.get(name, 0) / sum(weights) for name in DIFFICULTIES}


def _sample_shares(plan):
    return _by_difficulty(plan, plan.sample_sizes)


def _prompt_shares(plan):
    return _by_difficulty(plan, [1] * len(plan.sample_sizes))


def _cost_shares(line):
    work, prices = line.work_total, line.prices
    costs = {"prefill": prices.prefilled * work.prefilled, "generation": work.generated, "replay": 0}
    costs["training"] = prices.trained * work.trained
    return {part: cost / sum(costs.values()) for part, cost in costs.items()}


def _known_prompts(point):
    return point.run.between("plan", point.run.start, last_scrape(point.run.end))[-1].content.num_known


def _sft_loss(point):
    return now(of_latest("sft", lambda sft: sft.loss))(point) if field("entropy")(point) is None else None


def _word(expected):
    """A panel that shows only the name of its series."""
    return lambda point: {by_name(expected(point))[""]: Between(0, float("inf"))}


def _since_progress(point):
    return now(of_latest("progress", lambda moment: point.time - moment))(point)


_WITH_GRADIENT = of_line(lambda line: 1 - line.zero_gradient_fraction)
_PLAN_SECONDS = "gvm_plan_seconds"

TRAINING = {
    "Phase": [_word(_status(lambda state: state.phase, lambda _: "gone, or not scraped"))],
    "Stage": [_word(last_in_range(of_latest("stage", str)))],
    "Findings": [_word(lambda _: "NoFindings")],
    "Iteration": [
        _status(lambda state: state.iteration, last_in_range(of_field("iteration"))),
        _status(lambda _: MAX_ITERATIONS, lambda _: MAX_ITERATIONS),
    ],
    "Time left": [_time_left],
    "Accuracy": [_status(lambda state: state.accuracy, _last_score("accuracy"))],
    "Held-out reward": [_status(_reward, _last_score("reward_mean"))],
    "Prompts with a gradient": [last_in_range(_WITH_GRADIENT)],
    "Training reward": [last_in_range(of_field("reward_mean_uniform"))],
    "Length": [_latest_length],
    "Entropy now": [last_in_range(of_field("entropy"))],
    "Accuracy by set": [
        score(lambda each: {"heldout": each.accuracy}),
        score(lambda each: {"4 heldout": each.pass_at["4"]}),
        _status(lambda state: state.accuracy),
        now(of_latest("sft", lambda sft: {"before": sft.accuracy_before, "after": sft.accuracy_after})),
    ],
    "Held-out reward by set": [
        score(lambda each: {"heldout": each.reward_mean}),
        score(lambda each: dict(zip(("low heldout", "high heldout"), each.reward_interval, strict=True))),
        _status(_reward),
    ],
    "Mean reward": [field("reward_mean_uniform"), field("reward_mean"), field("accept_rate")],
    "Response length": [_lengths(fmean)],
    "Entropy": [field("entropy"), _sft_loss],
    "KL divergence": [field("kl"), field("reference_kl"), field("teacher_kl")],
    "Loss": [field("loss")],
    "Gradient norm": [field("grad_norm"), peak(of_field("num_updates_skipped"))],
    "Clipped tokens": [
        field("clip_fraction"),
        field("importance_truncated_fraction"),
        line(lambda each: abs(each.importance_weight - 1)),
        field("masked_fraction"),
    ],
    "Truncated responses": [field("truncated_fraction")],
    "Learning rate": [field("learning_rate")],
    "Prompts by source": [line(lambda each: {"math": each.sources["math"].num_prompts / each.num_prompts})],
    "Samples by source": [line(lambda each: {"math": each.sources["math"].num_samples / each.num_samples})],
    "Acceptance by source": [line(lambda each: {"math": each.sources["math"].accept_rate})],
    "Reward parts": [line(lambda each: {"format": each.reward_parts["format"].mean})],
    "Reward metrics": [line(lambda each: each.reward_metrics)],
    "Mirror": [
        line(lambda each: each.iteration - each.mirror.iteration),
        peak(of_line(lambda each: int(each.mirror.message is not None))),
    ],
    "Turns and tool calls": [
        field("turns_mean"),
        line(lambda each: each.num_tool_calls / each.num_samples),
        line(lambda each: each.num_tool_errors / each.num_samples),
    ],
    "Tool tokens": [line(lambda each: each.tokens_tool / each.num_samples)],
    "Tool time": [line(lambda each: each.tool_seconds / each.num_samples)],
    "Samples per prompt (n_i)": [_sizes(_size_shares)],
    "Sampled prompts": [
        line(lambda each: each.num_sampled / each.num_prompts),
        line(lambda each: each.num_explored / each.num_prompts),
    ],
    "Replayed responses": [field("num_replayed"), field("replay_size")],
    "Age of responses": [field("replay_age_mean"), field("staleness"), field("token_age_mean")],
    "Log loss of the estimates": [field("belief_log_loss")],
    "Strength of the prior": [line(lambda each: {each.prior: each.prior_strength})],
    "Samples by share of high rewards": [now(of_latest("plan", _sample_shares))],
    "Prompts by share of high rewards": [now(of_latest("plan", _prompt_shares))],
    "Inequality of n_i (Gini)": [
        field("sample_size_gini"),
        line(lambda each: each.num_samples_solved / each.num_samples),
    ],
    "Prompts at minSamples and maxSamples": [_per_plan("num_at_floor"), _per_plan("num_at_cap")],
    "Prompts with a gradient over time": [
        now(_WITH_GRADIENT),
        line(lambda each: 1 - each.zero_gradient_fraction_uniform),
        field("useful_fraction"),
        field("useful_fraction_uniform"),
    ],
    "Ledger": [
        in_range("trained", lambda each: {"pilot": each.line.num_samples_pilot, "main": each.line.num_samples_main}),
        in_range("observed", lambda observed: dict([observed]), of_allocator=True),
        in_range("plan", lambda plan: sum(plan.sample_sizes), of_allocator=True),
    ],
    "Known prompts": [_known_prompts],
    "Variance": [
        field("predicted_variance"),
        field("predicted_variance_uniform"),
        field("realised_variance"),
        field("realised_variance_uniform"),
    ],
    "Variance ratio over time": [
        line(lambda each: {"realised": 1 - each.variance_saved}),
        line(lambda each: each.realised_variance / each.realised_variance_uniform),
    ],
    "Cost so far": [last_in_range(of_line(_cost_shares))],
    "Cost of an iteration": [line(lambda each: each.cost.figures())],
    "No gradient": [
        line(
            lambda each: {
                "iteration": each.no_gradient_token_fraction,
                "run": each.work_total.without_gradient / each.work_total.generated,
            }
        )
    ],
    "Set by the run": [line(lambda each: {"width": each.decisions["width"].value})],
    "Baseline": [_word(last_in_range(of_line(lambda each: each.decisions["baseline"].value)))],
    "Samples drawn": [per_second(lambda each: _counts(each, "num_samples")), field("samples_per_second")],
    "Tokens generated": [per_second(lambda each: _counts(each, "tokens_generated")), field("tokens_per_second")],
    "Prompt tokens": [per_second(lambda each: _counts(each, "tokens_prompt"))],
    "Tokens trained": [field("learner_tokens_per_second")],
    "Learner's MFU": [field("learner_mfu")],
    "GPU-hours by role": [in_range("counted", _gpu_hours_by_role)],
    "Idle share": [
        line(lambda each: {"rollout": each.idle_rollout, "learner": each.idle_learner}),
        field("unused_rollout"),
    ],
    "Time by stage": [per_second(_seconds)],
    "Current stage": [peak(_stages)],
    "Iteration time": [now(of_latest("shown", lambda each: each.seconds["total"])), _since_progress],
    "Optimiser steps": [field("step")],
    "Parity of servers and learner": [
        peak(of_latest("sync", lambda sync: sync.mean)),
        peak(of_latest("sync", lambda sync: 9 * sync.mean)),
        now(while_learning(sim.TOLERANCE)),
    ],
    "Weight sync time": [
        averaged("sync", lambda syncs: fmean(sync.seconds for sync in syncs)),
        averaged("sync", lambda syncs: _quantile([sync.seconds for sync in syncs], 0.95, "gvm_weight_sync_seconds")),
    ],
    "Weights sent": [averaged("sync", lambda syncs: sum(s.num_bytes for s in syncs) / sum(s.seconds for s in syncs))],
    "Retries": [peak(_retries)],
    "Samples not judged": [averaged("sampled", _unjudged)],
    "Samples in flight": [_in_flight],
    "Scraped processes": [now(_processes)],
    "Requests to the allocator": [_duration("gvm_allocator_request_seconds", "progress")],
    "Answers from the allocator": [lambda point: {"200": _in_run(point, 1)}],
    "Planning time": [
        averaged("plan", lambda plans: fmean(plan.seconds for plan in plans), of_allocator=True),
        averaged("plan", lambda plans: _quantile([p.seconds for p in plans], 0.95, _PLAN_SECONDS), of_allocator=True),
    ],
    "Dropped prompts": [last_in_range(while_learning(sim.NUM_DROPPED))],
    "Requests at the servers": [
        _at_servers("vllm:num_requests_running"),
        _at_servers("vllm:num_requests_waiting"),
        server_rate("vllm:num_preemptions_total"),
    ],
    "KV cache in use": [peak(_cache_use)],
    "Tokens at the servers": [server_rate("vllm:generation_tokens_total"), server_rate("vllm:prompt_tokens_total")],
    "Prefix cache hits": [_cache_hits],
    "Time to first token": 3 * [_duration("vllm:time_to_first_token_seconds")],
    "Request time": 3 * [_duration("vllm:e2e_request_latency_seconds")],
}

_OF_BOTH = {
    "Running": [_count("Running")],
    "Waiting": [_count("Pending", "Starting")],
    "Suspended": [_count("Suspended")],
    "Failed": [_count("Failed")],
    "Jobs by phase": [_by_phase],
}

FLEET = _OF_BOTH | {
    "GPUs requested": [_over_jobs(_gpus)],
    "GPU-hours": [_gpu_hours],
    "Jobs": [
        _job_rows,
        jobs(lambda state: state.iteration),
        jobs(lambda _: MAX_ITERATIONS),
        jobs(lambda state: state.accuracy),
        jobs(lambda state: state.restarts),
        _running_for,
        jobs(_gpus),
        jobs(_reward),
    ],
    "Phases": [jobs(lambda state: 1 + _PHASES.index(state.phase))],
    "Waiting jobs": [_waiting],
    "Jobs in trouble": [_troubled],
    "Restarts": [peak(of_jobs(lambda state: state.restarts))],
    "Completed iterations": [jobs(lambda state: state.iteration / MAX_ITERATIONS)],
    "Held-out score": [
        jobs(lambda state: state.accuracy),
        jobs(lambda state: _reward(state) if state.accuracy is None else None),
    ],
    "Tokens by job": [_tokens_by_job],
    "GPUs by namespace": [_over_jobs(_gpus)],
    "GPUs by job": [jobs(_gpus)],
    "GPU-hours by job": [_gpu_hours_by_job],
    "Pods not ready": [
        _over_jobs(lambda state: {role: state.pods(role, ready=False) - state.pods(role, ready=True) for role in GPUS})
    ],
    "Jobs waiting for the operator": [_queue],
    "Failed reconciliations": [_operator_rate("gvm_operator_reconcile_errors_total")],
}

OPERATOR = _OF_BOTH | {
    "Time since the last resync": [lambda point: point.time - point.scrape + 5],
    "Jobs waiting": [_queue],
    "Reconciliations": [_operator_rate("gvm_operator_reconcile_total")],
    "Reconciliation errors": [_operator_rate("gvm_operator_reconcile_errors_total")],
    "Reconciliation time": 3 * [_in_operator(Between(*sim.DURATIONS["gvm_operator_reconcile_duration_seconds"]))],
    "Jobs waiting over time": [_queue],
    "API requests": [_operator_rate("gvm_operator_api_requests_total")],
    "Jobs": [_job_rows],
}

EXPECTED = {"training": TRAINING, "fleet": FLEET, "operator": OPERATOR}
"""By dashboard and panel, one expectation for each query."""
