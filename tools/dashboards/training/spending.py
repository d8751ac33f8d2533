"""Panels on where the cost went, and on what the run sets by it."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, bars, lines, stacked
from tools.dashboards.promql import ONE_JOB as JOB

_PARTS = "Training is on new responses, and replay on stored ones. Evaluations are not included."


def row() -> Row:
    """The row."""
    so_far = JOB.last_known("gvm_cost_tokens", "part")
    frame = partial(Frame, width=6, none="unknown")
    shown = (
        bars(
            frame("Cost so far", f"Shares of the whole run's cost, at the job's prices. {_PARTS}", panels.SHARE),
            Query(f"{so_far} / scalar(sum({so_far}))", "{{part}}"),
        ).max(1),
        stacked(
            frame("Cost of an iteration", f"In generated tokens, at the job's prices. {_PARTS}", panels.TOKENS),
            Query(JOB.newest("gvm_iteration_cost_tokens", "part"), "{{part}}"),
        ),
        lines(
            frame(
                "No gradient",
                "Share of the generated tokens that moved no weight, in the last iteration and in the whole run. "
                "A fitted baseline skips responses with a small gradient on purpose. Otherwise, lower is better.",
                panels.SHARE,
            ),
            Query(JOB.newest("gvm_no_gradient_token_fraction", "span"), "{{span}}"),
            low=0,
            high=1,
        ),
        lines(
            frame(
                "Set by the run",
                "Prompts read to predict their difficulty (predictor), stored responses trained on again (replay), "
                "samples per chosen prompt (width), and the preference for repeating useful prompts (focus). The "
                "first two fall to 0 if they do not pay. The learner's log says why.",
                panels.COUNT,
                none="none in use",
            ),
            Query(JOB.newest("gvm_lever_setting", "lever"), "{{lever}}"),
            low=0,
        ),
    )
    return Row("Where the cost went", shown)
