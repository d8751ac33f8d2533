"""Where the cost of a run went, as text and tables. Pure."""

from gvm_api.cost import GPU_LIKE
from gvm_api.wording import percent
from gvm_cli.records.figures import Table
from gvm_cli.records.run import Run
from gvm_runs.figures.spending import EARLIER_ACCOUNTING, PARTS, UNKNOWN, Spending, spending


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
