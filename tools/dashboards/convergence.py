"""The dashboard that compares jobs: held-out accuracy against what each has spent."""

from tools.dashboards import panels
from tools.dashboards.boards import CONVERGENCE, Board, Row, any_of, datasource, label_values
from tools.dashboards.fleet.jobs import OPEN
from tools.dashboards.panels import Frame, Query, column, curves, rows, with_numeric_column
from tools.dashboards.promql import EACH_JOB, Scope

_JOBS = Scope('namespace=~"$namespace", job=~"$job"')
_OF_JOB, _OF_POINT = ", ".join(EACH_JOB), ", ".join((*EACH_JOB, "iteration"))
_NONE = "no evaluation in the time range"
_COMPARABLE = "Compare only jobs with the same first held-out set."


def board() -> Board:
    """The whole dashboard."""
    return Board(
        uid=CONVERGENCE,
        says="Which of the selected jobs learns faster. The time range only decides which jobs are found.",
        variables=(
            datasource(),
            any_of(label_values("namespace", "Namespace", "label_values(gvm_curve_accuracy, namespace)")),
            any_of(label_values("job", "Jobs", 'label_values(gvm_curve_accuracy{namespace=~"$namespace"}, job)')),
        ),
        rows=(Row("Held-out accuracy", (*_curves(), _best_scores())),),
        annotations=(),
        span="now-30d",
    )


def _points(metric: str) -> str:
    """A series for each point of a job's curve, as its newest learner last exposed it.

    Earlier learners may have had other values, or further points, if the job has restarted or gone back.
    """
    changed = _JOBS.last_in_range("gvm_curve_timestamp_seconds")
    newest = f"{changed} == on ({_OF_JOB}) group_left () max by ({_OF_JOB}) ({changed})"
    return f"max by ({_OF_POINT}) ({_JOBS.last_in_range(metric)} and ({newest}))"


_ACCURACY, _SAMPLES, _COST = map(_points, ("gvm_curve_accuracy", "gvm_curve_samples", "gvm_curve_cost_tokens"))
_GPU_HOURS = f"{_points('gvm_curve_gpu_seconds')} / 3600"


def _curves() -> tuple[panels.Curves, ...]:
    def against(title: str, says: str, spent: str, axis: str, none: str = _NONE, height: int = 10) -> panels.Curves:
        frame = Frame(title, f"{says} {_COMPARABLE}", panels.SHARE, height=height, none=none)
        queries = (f"{_ACCURACY} and {spent}", spent) if spent else (_ACCURACY,)
        named = (Query(f'label_join({query}, "name", "/", "namespace", "job")') for query in queries)
        return curves(frame, *named, x="Value #B" if spent else "iteration", each="name", axis=axis)

    return (
        against("By iteration", "Iterations of different jobs can differ widely in cost.", "", "iteration"),
        against("By samples", "Training samples, including any pilot.", _SAMPLES, "samples"),
        against(
            "By cost",
            "Prefilled, generated and trained tokens at GPU-like prices, as in gvm compare --cost price.",
            _COST,
            "cost in generated tokens",
        ),
        against(
            "By GPU-hours",
            "The job's GPUs × the time of its iterations, without start-up, evaluations, checkpoints, and iterations "
            "that a restart has undone.",
            _GPU_HOURS,
            "GPU-hours",
            none="no selected job has GPUs",
            height=8,
        ),
    )


def _best_scores() -> panels.Table:
    trained = f"{_ACCURACY} unless {_SAMPLES} == 0"
    highest = f"({trained}) == on ({_OF_JOB}) group_left () max by ({_OF_JOB}) ({trained})"
    latest_best = f"topk by ({_OF_JOB}) (1, {_SAMPLES} and ({highest}))"
    last = f"topk by ({_OF_JOB}) (1, {_SAMPLES})"
    frame = Frame(
        "Best scores",
        "Each job's highest accuracy after training, what it had spent by then, and its last accuracy. The highest of "
        "several evaluations is probably too high. gvm compare says whether a difference is beyond chance.",
        "none",
        width=16,
        height=8,
        none=_NONE,
    )
    columns = {
        "namespace": "namespace",
        "job": "job",
        "Value #A": "best",
        "iteration": "at iteration",
        "Value #B": "samples",
        "Value #C": "cost",
        "Value #D": "GPU-hours",
        "Value #E": "last",
    }
    table = rows(
        frame,
        *(Query(f"{figure} and {latest_best}") for figure in (_ACCURACY, _SAMPLES, _COST, _GPU_HOURS)),
        Query(f"max by ({_OF_JOB}) ({_ACCURACY} and {last})"),
        columns=columns,
    )
    units = {"best": panels.SHARE, "last": panels.SHARE} | dict.fromkeys(("samples", "cost", "GPU-hours"), panels.COUNT)
    for title, unit in units.items():
        column(table, title, unit=unit)
    return column(with_numeric_column(table, "at iteration"), "job", link=OPEN)
