"""Where the cost of a run went, and what it decided by itself, as text and tables. Pure."""

from itertools import pairwise

from gvm_api.cost import GPU_LIKE
from gvm_api.figures.decisions import changed_decisions, decision_name, decision_value
from gvm_api.figures.spending import EARLIER_ACCOUNTING, PARTS, UNKNOWN, Spending, spending
from gvm_api.figures.wording import percent
from gvm_cli.records.figures import Table
from gvm_cli.records.run import Run

_MOST_DECISIONS = 12
"""Changes that are listed for each setting: the first ones and the last."""


def headline(run: Run) -> str:
    """The shares of the cost, and of the tokens without gradient. Empty if nothing was spent."""
    if run.trained and run.lines[-1].work_total is None:
        return f"Where the cost went is unknown, because {UNKNOWN}."
    if (spent := spending(run.lines[-1])) is None:
        return ""
    shares = [f"{percent(share)} to {PARTS[part]}" for part, share in spent.shares.items() if share]
    text = f"The cost went {' and '.join(filter(None, [', '.join(shares[:-1]), shares[-1]]))}."
    unused = spent.work.no_gradient_fraction
    return text if unused is None else f"{text} Of the generated tokens, {percent(unused)} produced no gradient."


def tiles(run: Run) -> list[tuple[str, str, str]]:
    """Name, value and remark of the tokens without gradient, if they were counted."""
    work = run.lines[-1].work_total
    unused = None if work is None else work.no_gradient_fraction
    return (
        [] if unused is None else [("tokens without gradient", percent(unused), "the model learned nothing from them")]
    )


def cost_table(run: Run) -> Table:
    """Header and a row for each part: its tokens, and its cost and share at the job's and at GPU-like prices."""
    if (spent := spending(run.lines[-1])) is None:
        return []
    both = (spent, Spending(work=spent.work, prices=GPU_LIKE))
    rows: Table = [("", "tokens", "cost", "share", "at GPU-like prices", "share")]
    for part in spent.shares:
        cells = [
            cell for priced in both for cell in (f"{getattr(priced.cost, part):,.0f}", f"{priced.shares[part]:.1%}")
        ]
        rows.append((PARTS[part], f"{spent.tokens[part]:,}", *cells))
    return [*rows, ("total", "", *(cell for priced in both for cell in (f"{priced.cost.total:,.0f}", "")))]


def cost_note(run: Run) -> str:
    """The text below `cost_table`."""
    if (spent := spending(run.lines[-1])) is None:
        return ""
    predicted = f" The predictor read {spent.work.predicted:,} of the prefilled tokens." if spent.work.predicted else ""
    earlier = "" if run.lines[-1].accounting else f" The run keeps the accounting it began with: {EARLIER_ACCOUNTING}."
    return (
        f"The run has cost {spent.total_text}. "
        f"In this job {spent.basis}; at GPU-like prices {GPU_LIKE.prefilled:g} and {GPU_LIKE.trained:g}. Prices follow "
        f"from the job and the model's size, not from a clock.{predicted} Evaluations are not included.{earlier}"
    )


def decision_table(run: Run) -> Table:
    """Header and a row for each time that a setting was set differently, or for another reason."""
    changes: dict[str, Table] = {}
    for before, line in pairwise([None, *run.trained]):
        assert line is not None
        for name, decision in changed_decisions(line, before).items():
            setting = decision_name(name)
            changes.setdefault(setting, []).append(
                (setting, f"{line.iteration:,}", decision_value(decision), decision.reason)
            )
    rows: Table = [("set by the run", "from iteration", "chosen", "reason")]
    for setting, setting_rows in changes.items():
        if (num_hidden := len(setting_rows) - _MOST_DECISIONS) > 1:
            setting_rows[_MOST_DECISIONS - 1 : -1] = [
                (setting, "…", "", f"{num_hidden:,} more changes are in metrics.jsonl")
            ]
        rows += setting_rows
    return rows
