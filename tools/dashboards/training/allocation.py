"""Panels on sample budgets and the variance of the gradient."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, bars, buckets, lines, number, stacked, with_line_at
from tools.dashboards.promql import ONE_JOB as JOB

_QUANTILES = ((0.1, "p10"), (0.5, "p50"), (0.9, "p90"), (0.99, "p99"))
_IF_TWO_STAGES = f"and on () {JOB.newest('gvm_predicted_variance')}"
"""Only schedule two_stage predicts a variance."""


def rows() -> tuple[Row, Row]:
    """Both rows."""
    return Row("Sample budgets", (*_sizes(), *_priced(), *_believed(), *_shares(), *_bounds())), Row(
        "Variance of the gradient", _variance()
    )


def _sizes() -> tuple[panels.Buckets, panels.Lines]:
    return (
        buckets(
            Frame(
                "Samples per prompt (n_i)",
                "Share of the prompts by their number of samples. Uniform sampling is a single bright line, and "
                "gvm_select has two: 0 and its width. gvm gives none or one to solved and hopeless prompts, and more "
                "to those in between.",
                "none",
                width=12,
            ),
            Query(JOB.iteration_shares("gvm_allocation_sample_size"), "{{le}}"),
        ),
        lines(
            Frame(
                "Quantiles of n_i",
                "The same as approximate quantiles, including skipped prompts. Normal: p50 is 0 if the policy samples "
                "fewer than half of the prompts.",
                panels.SAMPLES,
                width=12,
            ),
            *(Query(JOB.iteration_quantile(q, "gvm_allocation_sample_size"), name) for q, name in _QUANTILES),
            low=0,
        ),
    )


def _priced() -> tuple[panels.Lines, ...]:
    """Threshold, skipped prompts and replay."""
    return (
        lines(
            Frame(
                "Sampling threshold",
                "Smallest expected benefit per unit of cost for which a sample is drawn. It is chosen so that the "
                "budget is met, and rises with the value of the prompts. Normal: no jumps. Among the built-in "
                "policies, only gvm has a threshold.",
                "sci",
                none="no threshold",
                width=6,
            ),
            Query(f"{JOB.newest('gvm_allocation_price')} > 0", "threshold"),
            is_log=True,
        ),
        lines(
            Frame(
                "Sampled prompts",
                "Share of the iteration's prompts that got a sample, share sampled only for exploration, and share of "
                "samples spent on prompts that turned out to be more than 80 % solved. Normal: the last is low, and "
                "lower than with uniform sampling.",
                panels.SHARE,
            ),
            Query(JOB.newest("gvm_sampled_fraction"), "sampled"),
            Query(JOB.newest("gvm_explored_fraction"), "for exploration"),
            Query(JOB.newest("gvm_solved_sample_fraction"), "samples of solved prompts"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Replayed responses",
                "Stored accepted responses that the last iteration trained on, and how many are stored. They keep the "
                "model from forgetting solved prompts. Normal: above 0 for gvm with raft or raftpp. If there are few, "
                "prompts were rarely solved within replay.maxAge.",
                "none",
                none="no replay",
                width=6,
            ),
            Query(JOB.newest("gvm_replayed_responses"), "trained on"),
            Query(JOB.newest("gvm_replay_stored_responses"), "stored"),
            low=0,
        ),
        lines(
            Frame(
                "Age of responses",
                "In iterations, when they are trained on. Replayed: mean age; normal is far below replay.maxAge. "
                "New: at most algorithm.maxStaleness.",
                "none",
                width=4,
            ),
            Query(JOB.newest("gvm_replay_age_iterations"), "replayed"),
            Query(JOB.newest("gvm_sample_staleness_iterations"), "fresh"),
            low=0,
        ),
    )


def _believed() -> tuple[panels.Lines, ...]:
    """How accurate the estimated acceptance rates are."""
    return (
        lines(
            Frame(
                "Log loss of the estimates",
                "How well acceptance rates were estimated before sampling, per judged sample. Lower is better; a coin "
                "toss has 0.69. Normal: it falls, and is lower with allocation.prior.source predicted than with "
                "population.",
                "none",
                none="not under two_stage",
                width=12,
            ),
            Query(JOB.newest("gvm_belief_log_loss_nats"), "nats"),
            low=0,
        ),
        lines(
            Frame(
                "Strength of the prior",
                "Number of samples that the prior on a prompt's acceptance rate counts for, by its source. Normal: "
                "predicted after the first iterations, and well above 1. Population means that predictions were no "
                "better than the average of all prompts.",
                "none",
                none="not under two_stage",
                width=12,
            ),
            Query(JOB.newest("gvm_prior_strength", "source"), "{{source}}"),
            low=0,
        ),
    )


def _shares() -> tuple[panels.Lines, ...]:
    samples, prompts = (JOB.newest(f"gvm_allocation_{unit}_share", "accept_rate") for unit in ("sample", "prompt"))
    return (
        stacked(
            Frame(
                "Samples by acceptance rate",
                "Share of the last iteration's samples by the prompts' estimated acceptance rate p. Compare with the "
                "next panel.",
                panels.SHARE,
            ),
            Query(samples, "p {{accept_rate}}"),
            is_share=True,
        ),
        stacked(
            Frame(
                "Prompts by acceptance rate",
                "Share of the last iteration's prompts by their estimated acceptance rate p. Normal: the upper ranges "
                "grow as the model learns.",
                panels.SHARE,
            ),
            Query(prompts, "p {{accept_rate}}"),
            is_share=True,
        ),
        with_line_at(
            lines(
                Frame(
                    "Samples relative to equal shares",
                    "Share of samples divided by share of prompts: 1 for uniform sampling, 2 for twice as many. gvm "
                    "gives more to prompts with low p, unless they are hopeless. There is no line for a range without "
                    "prompts.",
                    "suffix:×",
                ),
                Query(f"{samples} / ({prompts} > 0)", "p {{accept_rate}}"),
                low=0,
            ),
            1,
        ),
    )


def _bounds() -> tuple[panels.Lines | panels.Bars | panels.Number, ...]:
    def per_plan(metric: str) -> str:
        return f"{JOB.ratio(metric, per='gvm_plan_seconds_count')} {_IF_TWO_STAGES}"

    small = partial(Frame, width=5)
    return (
        lines(
            small(
                "Inequality of n_i (Gini)",
                "How unequal sample sizes are: 0 if all prompts get equally many, near 1 if a few get them all. 0 with "
                "a policy other than uniform means that limits or missing results leave it no choice.",
                "none",
            ),
            Query(JOB.newest("gvm_allocation_gini"), "Gini"),
            low=0,
            high=1,
        ),
        lines(
            small(
                "Prompts at minSamples and maxSamples",
                "With schedule two_stage, prompts per iteration that got minSamples or maxSamples. Many at "
                "maxSamples: raise it or lower the budget. All at minSamples: the budget is too small.",
                panels.COUNT,
                none="only under two_stage",
            ),
            Query(per_plan("gvm_allocation_floor_hits_total"), "minSamples"),
            Query(per_plan("gvm_allocation_cap_hits_total"), "maxSamples"),
            low=0,
        ),
        lines(
            small(
                "Prompts with a gradient over time",
                "Share of the sampled prompts that the model learned from: it includes the useful groups, whose "
                "rewards differ by more than a small term. Normal: well above 0, until most prompts are solved.",
                panels.SHARE,
            ),
            Query(f"1 - {JOB.newest('gvm_zero_gradient_fraction')}", "with a gradient"),
            Query(  # only for groups: a single sample of a solved prompt has a gradient too, but teaches little
                f"(1 - {JOB.newest('gvm_zero_gradient_fraction_uniform')}) and {JOB.newest('gvm_useful_fraction')}",
                "with a gradient, if random (estimate)",
            ),
            Query(JOB.newest("gvm_useful_fraction"), "useful groups"),
            Query(JOB.newest("gvm_useful_fraction_uniform"), "useful, if random (estimate)"),
            low=0,
            high=1,
        ),
        _ledger(),
        number(
            Frame(
                "Known prompts",
                "Prompts that have been sampled before. Normal: it grows towards the size of the data set.",
                "none",
                width=3,
            ),
            Query(JOB.last_known("gvm_allocation_known_prompts")),
        ),
    )


def _ledger() -> panels.Bars:
    """Totals, because the three counters move at different moments of an iteration."""
    return bars(
        Frame(
            "Ledger",
            "Training samples in the selected range: drawn in completed iterations, recorded in the allocator's "
            "ledger, and planned. Normal: equal, apart from iterations that a restart or an end of the range cut off. "
            "A larger gap means that samples were lost or counted twice.",
            panels.SAMPLES,
            width=6,
        ),
        Query(JOB.increase("gvm_samples_total", "stage", where=('stage=~"pilot|main"',)), "drawn, {{stage}}"),
        Query(JOB.increase("gvm_ledger_samples_total", "stage"), "ledger, {{stage}}"),
        Query(JOB.increase("gvm_allocation_budget_samples_total"), "planned, main"),
    )


def _variance() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Predicted variance",
                "Expected variance of the gradient with the last allocation and with equal sample sizes at the same "
                "cost. With schedule sequential it is the expected squared error, in units of one prompt's. Normal: "
                "below the line for equal sample sizes.",
                "sci",
                width=6,
            ),
            # A learner has one of the two, depending on the schedule.
            Query(f"{JOB.newest('gvm_predicted_variance')} or {JOB.newest('gvm_predicted_error')}", "plan"),
            Query(
                f"{JOB.newest('gvm_predicted_variance_uniform')} or {JOB.newest('gvm_predicted_error_uniform')}",
                "equal sample sizes",
            ),
            is_log=True,
        ),
        lines(
            Frame(
                "Realised variance",
                "The same, measured from the iteration's samples. Normal: below the line for equal sample sizes, and "
                "with schedule sequential near the predicted value. With two_stage it is a noisy estimate on its own "
                "scale.",
                "sci",
                width=6,
                none="not measured",
            ),
            Query(JOB.newest("gvm_realised_variance"), "plan"),
            Query(JOB.newest("gvm_realised_variance_uniform"), "equal sample sizes"),
            is_log=True,
        ),
        with_line_at(
            lines(
                Frame(
                    "Variance ratio over time",
                    "Variance of the gradient divided by that of equal sample sizes, each summed over 10 iterations. "
                    "Normal: at or below the line. It is not a saving of tokens, because skipping prompts can lower "
                    "it without any gain.",
                    "none",
                    width=6,
                ),
                Query(f"1 - {JOB.newest('gvm_variance_saved', 'kind')}", "{{kind}}"),
                Query(JOB.newest("gvm_variance_ratio", where=('kind="realised"',)), "realised, single iteration"),
                is_log=True,
            ),
            1,
        ),
        lines(
            Frame(
                "Gradient noise and signal",
                "Noise r: how much the gradients of a prompt's accepted responses vary, relative to the difference "
                "between accepted and rejected ones. Below about 0.1 a second accepted response adds little; far above "
                "1 it is worth as much as the first. Signal: share of the gradient that prompts agree on. Near 1 fewer "
                "samples per iteration would do; below 0.1 more samples, or a lower learning rate, would help.",
                "sci",
                none="not measured",
                width=6,
            ),
            Query(JOB.newest("gvm_gradient_noise"), "r"),
            Query(JOB.newest("gvm_gradient_signal"), "signal"),
            is_log=True,
        ),
    )
