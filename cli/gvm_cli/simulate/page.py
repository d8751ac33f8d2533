"""A simulation as plots and one HTML page. Pure."""

from collections.abc import Callable, Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from numpy.typing import ArrayLike, NDArray

from gvm_cli.drawing.charts import in_percent, in_short, whole_numbers
from gvm_cli.drawing.html import page, paragraph, plots, section, table
from gvm_cli.drawing.plots import SERIES, Draft, Plot, add_legend, finish_plots, new_figure
from gvm_cli.records.allocation import class_name
from gvm_cli.records.figures import Table
from gvm_cli.simulate.figures import Policy, samples_by_difficulty
from gvm_cli.simulate.run import Outcome
from gvm_cli.simulate.tables import CAPTION, band_table, mean_shares, result_table
from gvm_metrics.family import DIFFICULTIES

FloatArray = NDArray[np.float64]


def render(policies: Sequence[Policy], remarks: Sequence[str]) -> str:
    """The simulation as HTML."""
    labels = ", ".join(policy.label for policy in policies)
    return page(
        f"Simulation of {labels}",
        *(paragraph(remark, kind="remark") for remark in remarks),
        section(
            "Results",
            table(result_table(policies), kind="numbers"),
            paragraph(CAPTION, kind="note"),
            table(band_table(policies), kind="numbers"),
            plots(simulation_plots(policies)),
        ),
    )


def render_log(policies: Sequence[Policy], findings: Sequence[str], gains: Table, notes: Sequence[str]) -> str:
    """A simulation on a log as HTML."""
    return page(
        f"Simulation of {policies[0].label}",
        *(paragraph(finding, kind="remark") for finding in findings),
        section(
            "Results",
            table(gains, kind="numbers"),
            *(paragraph(note, kind="note") for note in notes),
            plots(finish_plots(_by_difficulty(policies))),
        ),
    )


def simulation_plots(policies: Sequence[Policy]) -> list[Plot]:
    """Plots of who gets samples, what they are worth, how many prompts are covered, and what is learned."""
    about = "Mean over seeds; the band is one standard deviation between them."
    return finish_plots(
        _by_difficulty(policies),
        (
            "effective_prompts",
            "Value of the tokens",
            f"Number of exact gradients that would show the direction equally well, per 1,000 tokens. {about}",
            _lines(
                policies,
                lambda outcome: 1e3 * outcome.effective_prompts / max(outcome.num_tokens, 1),
                y="per 1,000 tokens",
            ),
        ),
        (
            "gradient_error",
            "Gradient error relative to uniform sampling",
            "For the same prompts and the same number of tokens. Below 1 is better, among policies that sample equally "
            f"many prompts. {about}",
            _lines(policies, lambda outcome: outcome.error / max(outcome.error_uniform, 1e-300), y="error / uniform's"),
        ),
        (
            "prompts_sampled",
            "Prompts sampled",
            f"Prompts per iteration with at least one sample. {about}",
            _lines(policies, lambda outcome: float((outcome.sizes > 0).sum()), y="prompts"),
        ),
        ("mean_rate", "Mean p by tokens", f"Mean over all prompts. {about}", _learning_figure(policies)),
    )


def _by_difficulty(policies: Sequence[Policy]) -> Draft:
    figure, (axes,) = new_figure(x="true p", y="share of the samples")
    width, places = 0.8 / len(policies), np.arange(len(DIFFICULTIES))
    for at, policy in enumerate(policies):
        shares = mean_shares(policy, samples_by_difficulty)
        axes.bar(places - 0.4 + (at + 0.5) * width, shares, width, color=_colour(at), label=policy.label)
    axes.set_xticks(places, [class_name(place) for place in range(len(DIFFICULTIES))])
    axes.yaxis.set_major_formatter(in_percent())
    add_legend(axes)
    return "who_gets_what", "Samples by difficulty", "Share of all samples by true acceptance rate p.", figure


def _lines(policies: Sequence[Policy], figure_of: Callable[[Outcome], float], *, y: str) -> Figure:
    figure, (axes,) = new_figure(x="iteration", y=y)
    for at, policy in enumerate(policies):
        values = np.array([[figure_of(outcome) for outcome in run] for run in policy.runs])
        _draw_mean(axes, np.arange(1, values.shape[1] + 1), values, _colour(at), policy.label)
    axes.set_ylim(0, None)
    axes.xaxis.set_major_locator(whole_numbers())
    add_legend(axes)
    return figure


def _learning_figure(policies: Sequence[Policy]) -> Figure | None:
    learnt = [(at, policy) for at, policy in enumerate(policies) if policy.runs[0][-1].mean_rate is not None]
    if not learnt:
        return None
    figure, (axes,) = new_figure(x="generated tokens", y="mean p")
    for at, policy in learnt:
        tokens: FloatArray = np.cumsum([[step.num_tokens for step in run] for run in policy.runs], axis=1).mean(axis=0)
        rates = np.array([[step.mean_rate for step in run] for run in policy.runs], dtype=float)
        _draw_mean(axes, tokens, rates, _colour(at), policy.label)
    axes.xaxis.set_major_formatter(in_short())
    axes.yaxis.set_major_formatter(in_percent())
    add_legend(axes)
    return figure


def _draw_mean(axes: Axes, x: ArrayLike, by_seed: FloatArray, colour: str, label: str) -> None:
    mean, spread = by_seed.mean(axis=0), by_seed.std(axis=0)
    axes.fill_between(x, mean - spread, mean + spread, color=colour, alpha=0.16, linewidth=0)
    axes.plot(x, mean, color=colour, label=label)


def _colour(at: int) -> str:
    return SERIES[at % len(SERIES)]
