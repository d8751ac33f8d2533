"""Panels on sample budgets and the variance of the gradient."""

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, bars, buckets, lines, number, stacked, with_line_at
from tools.dashboards.promql import ONE_JOB as JOB

_IF_TWO_STAGES = f"and on () {JOB.newest('gvm_predicted_variance')}"
"""Only policy gvm_paper predicts a variance."""


def row() -> Row:
    """The row on the choice of prompts."""
    return Row("Which prompts are sampled", (*_choice(), *_accounts()))


def unequal_sizes_row() -> Row:
    """The row for policies that lower the variance by giving prompts different numbers of samples."""
    return Row("Sample sizes and variance: policy gvm_paper and plug-ins", (*_sizes(), *_variance()), is_collapsed=True)


def _choice() -> tuple[panels.Lines, ...]:
    samples, prompts = (JOB.newest(f"gvm_allocation_{unit}_share", "accept_rate") for unit in ("sample", "prompt"))
    return (
        lines(
            Frame(
                "Sampled prompts",
                "Share of the iteration's prompts that got a sample, and share sampled only for exploration.",
                panels.SHARE,
            ),
            Query(JOB.newest("gvm_sampled_fraction"), "sampled"),
            Query(JOB.newest("gvm_explored_fraction"), "for exploration"),
            low=0,
            high=1,
        ),
        stacked(
            Frame(
                "Samples by share of high rewards",
                "The last iteration's samples by p, the estimated share of a prompt's responses that get a high "
                "reward. With rewards of 0 and 1, that is its acceptance rate. Compare with the next panel.",
                panels.SHARE,
            ),
            Query(samples, "p {{accept_rate}}"),
            is_share=True,
        ),
        stacked(
            Frame(
                "Prompts by share of high rewards",
                "The last iteration's prompts by their estimated share p of high rewards. Normal: the upper ranges "
                "grow as the model learns.",
                panels.SHARE,
            ),
            Query(prompts, "p {{accept_rate}}"),
            is_share=True,
        ),
    )


def _accounts() -> tuple[panels.Lines | panels.Bars | panels.Number, ...]:
    return (
        lines(
            Frame(
                "Log loss of the estimates",
                "How well high rewards were predicted before sampling, per judged sample. Lower is better; a coin "
                "toss has 0.69. Normal: it falls, and is lower with allocation.prior.source predicted than with "
                "population.",
                "none",
                none="not with gvm_paper",
                width=10,
            ),
            Query(JOB.newest("gvm_belief_log_loss_nats"), "nats"),
            low=0,
        ),
        _ledger(),
        number(
            Frame(
                "Known prompts",
                "Prompts that have been sampled before. Normal: it grows towards the size of the data set.",
                "none",
                width=4,
            ),
            Query(JOB.last_known("gvm_allocation_known_prompts")),
        ),
    )


def _ledger() -> panels.Bars:
    """Totals, because the three counters move at different moments of an iteration."""
    drawn = JOB.increase("gvm_samples_total", "stage", where=('stage=~"pilot|main"',))
    return bars(
        Frame(
            "Ledger",
            "Training samples in the selected range: drawn in completed iterations, recorded in the allocator's "
            "ledger, and planned. Normal: nearly equal, because Prometheus extrapolates, and a restart or an end of "
            "the range cuts off iterations. A larger gap means that samples were lost or counted twice.",
            panels.SAMPLES,
            width=10,
        ),
        Query(f"{drawn} > 0", "drawn, {{stage}}"),
        Query(f"{JOB.increase('gvm_ledger_samples_total', 'stage')} > 0", "ledger, {{stage}}"),
        Query(JOB.increase("gvm_allocation_budget_samples_total"), "planned, main"),
    )


def _sizes() -> tuple[panels.Buckets | panels.Lines, ...]:
    def per_plan(metric: str) -> str:
        return f"{JOB.ratio(metric, per='gvm_plan_seconds_count')} {_IF_TWO_STAGES}"

    return (
        buckets(
            Frame(
                "Samples per prompt (n_i)",
                "Share of the prompts by their number of samples. Uniform sampling is a single bright line, and "
                "gvm_auto has two: 0 and its width.",
                "none",
                width=12,
            ),
            Query(JOB.iteration_shares("gvm_allocation_sample_size"), "{{le}}"),
        ),
        lines(
            Frame(
                "Inequality of n_i (Gini)",
                "How unequal sample sizes are: 0 if all prompts get equally many, near 1 if a few get them all. 0 with "
                "a policy other than uniform means that limits or missing results leave it no choice. The other "
                "line is the share of samples for prompts that got at least two, of which more than 80 % were "
                "rewarded highly.",
                "none",
                width=12,
            ),
            Query(JOB.newest("gvm_allocation_gini"), "Gini"),
            Query(JOB.newest("gvm_solved_sample_fraction"), "samples of solved prompts"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Strength of the prior",
                "Number of samples that the prior on a prompt's p counts for, by its source. Normal: "
                "predicted after the first iterations, and well above 1. Population means that predictions were no "
                "better than the average of all prompts.",
                "none",
                none="not with gvm_paper",
                width=12,
            ),
            Query(JOB.newest("gvm_prior_strength", "source"), "{{source}}"),
            low=0,
        ),
        lines(
            Frame(
                "Prompts at minSamples and maxSamples",
                "With gvm_paper, prompts per iteration that got minSamples or maxSamples. Many at "
                "maxSamples: raise it or lower the budget. All at minSamples: the budget is too small.",
                panels.COUNT,
                none="only with gvm_paper",
                width=12,
            ),
            Query(per_plan("gvm_allocation_floor_hits_total"), "minSamples"),
            Query(per_plan("gvm_allocation_cap_hits_total"), "maxSamples"),
            low=0,
        ),
    )


def _variance() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Variance",
                "Variance of the gradient with the last allocation and with equal sample sizes at the same cost, as "
                "expected and as measured. The measurement is a noisy estimate on its own scale.",
                "sci",
                none="only with gvm_paper",
                width=12,
            ),
            Query(JOB.newest("gvm_predicted_variance"), "predicted"),
            Query(JOB.newest("gvm_predicted_variance_uniform"), "predicted, equal sizes"),
            Query(JOB.newest("gvm_realised_variance"), "realised"),
            Query(JOB.newest("gvm_realised_variance_uniform"), "realised, equal sizes"),
            is_log=True,
        ),
        with_line_at(
            lines(
                Frame(
                    "Variance ratio over time",
                    "Variance of the gradient divided by that of equal sample sizes, each summed over 10 iterations. "
                    "Normal: at or below the line. It is not a saving of tokens.",
                    "none",
                    none="only with gvm_paper",
                    width=12,
                ),
                Query(f"1 - {JOB.newest('gvm_variance_saved', 'kind')}", "{{kind}}"),
                Query(JOB.newest("gvm_variance_ratio", where=('kind="realised"',)), "realised, single iteration"),
                is_log=True,
            ),
            1,
        ),
    )
