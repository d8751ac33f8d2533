"""The dashboard that compares jobs: the held-out score against what each has spent."""

from gvm_cli.compare.costs import COSTS
from tools.dashboards import panels
from tools.dashboards.boards import CONVERGENCE, Board, Row, any_of, datasource, label_values
from tools.dashboards.fleet.jobs import OPEN
from tools.dashboards.panels import Frame, Query, column, curves, rows, sorted_by, with_numeric_column, with_unit
from tools.dashboards.promql import EACH_JOB, Scope

_last = Scope('namespace=~"$namespace", job=~"$job"').last_in_range
_OF_JOB, _OF_POINT = ", ".join(EACH_JOB), ", ".join((*EACH_JOB, "iteration"))
_NONE = "no evaluation in the time range"
_COMPARABLE = (
    "A line is the accuracy, unless it is marked as the mean reward. Compare only jobs with the same reward and the "
    "same first held-out set."
)


def board() -> Board:
    """The whole dashboard."""
    by_iteration = _curves("By iteration", "Iterations of different jobs can differ widely in cost.", "", "iteration")
    by_cost = _curves(
        "By cost", f"As in gvm compare --cost price. {COSTS['price'].meaning}", _COST, COSTS["price"].name
    )
    by_samples = _curves("By samples", "Training samples, including any pilot.", _SAMPLES, "samples")
    by_hours = _curves(
        "By GPU-hours",
        "The job's GPUs × the time of its iterations, without start-up, evaluations, checkpoints, and iterations "
        "that a restart has undone.",
        _GPU_HOURS,
        "GPU-hours",
        none="no selected job has GPUs",
    )
    return Board(
        uid=CONVERGENCE,
        says="Which of the selected jobs learns faster. The time range only decides which jobs are found.",
        variables=(
            datasource(),
            any_of(label_values("namespace", "Namespace", "label_values(gvm_curve_samples, namespace)")),
            any_of(label_values("job", "Jobs", 'label_values(gvm_curve_samples{namespace=~"$namespace"}, job)')),
        ),
        rows=(
            Row("Held-out score", (by_iteration, by_cost, _best_scores())),
            Row("By samples and GPU-hours", (by_samples, by_hours), is_collapsed=True),
        ),
        annotations=(),
        span="now-30d",
        refresh="",  # each query reads every scrape of every point in that range
    )


def _current(series: str) -> str:
    """Those series that belong to a job's curve as its newest learner last exposed it.

    Earlier learners may have had other values, or further points, if the job has restarted or gone back.
    """
    changed = "gvm_curve_timestamp_seconds"
    latest = f"max by ({_OF_JOB}) ({_last(changed, _WHOLE_CURVE)})"
    return f"({series}) and ignoring (metric) ({_last(changed)} == on ({_OF_JOB}) group_left () {latest})"


def _scores() -> str:
    """Each point's value of the job's metric, which the label `metric` names."""
    is_reward = _last("gvm_curve_metric", 'metric="reward"')
    rewards = f"{_last('gvm_curve_reward')} and ignoring (iteration, metric) ({is_reward} == 1)"
    return _current(
        f'label_replace({rewards}, "metric", "mean reward", "", "") or ignoring (metric) '
        f'label_replace({_last("gvm_curve_accuracy")}, "metric", "accuracy", "", "")'
    )


_WHOLE_CURVE = 'iteration=""'
_SCORES = _scores()
_SAMPLES, _COST = _last("gvm_curve_samples"), _last("gvm_curve_cost_tokens")
_GPU_HOURS = f"{_last('gvm_curve_gpu_seconds')} / 3600"


def _curves(title: str, says: str, spent: str, axis: str, none: str = _NONE) -> panels.Curves:
    """The scores against what was spent, or else against their iterations."""
    scores = f"({_SCORES}) and ignoring (metric) {spent}" if spent else _SCORES
    named = f'label_join(max by ({_OF_POINT}, metric) ({scores}), "name", "/", "namespace", "job")'
    marked = f'label_replace({named}, "mark", " (mean reward)", "metric", "mean reward")'
    queries = [Query(f'label_join({marked}, "name", "", "name", "mark")')]
    if spent:
        queries.append(Query(f"max by ({_OF_POINT}) ({_current(spent)})"))
    frame = Frame(title, f"{says} {_COMPARABLE}", panels.SHARE, width=12, height=10, none=none)
    panel = curves(frame, *queries, x="Value #B" if spent else "iteration", each="name", axis=axis, is_whole=not spent)
    return with_unit(panel, r".* \(mean reward\)", "none")


def _best_scores() -> panels.Table:
    highest = f"({_SCORES}) == on ({_OF_JOB}) group_left () max by ({_OF_JOB}) ({_SCORES})"
    latest_best = f"topk by ({_OF_JOB}) (1, {_SAMPLES} and ignoring (metric) ({highest}))"
    last = f"topk by ({_OF_JOB}) (1, {_current(_SAMPLES)})"
    bounds = (_last("gvm_curve_bound", f'bound="{bound}"') for bound in ("low", "high"))
    frame = Frame(
        "Best scores",
        "Each job's highest score with its 95 % interval, what it had spent by then, and its last score. At iteration "
        "0, training has only made it worse. The highest of several evaluations is probably too high. gvm compare "
        "says whether a difference is beyond chance.",
        "none",
        width=24,
        height=6,
        none=_NONE,
    )
    columns = {
        "namespace": "namespace",
        "job": "job",
        "metric": "metric",
        "Value #A": "best",
        "Value #B": "95 % from",
        "Value #C": "95 % to",
        "iteration": "at iteration",
        "Value #D": "samples",
        "Value #E": COSTS["price"].unit,
        "Value #F": "GPU-hours",
        "Value #G": "last",
    }
    table = rows(
        frame,
        Query(f"max by ({_OF_POINT}, metric) (({_SCORES}) and ignoring (metric) {latest_best})"),
        *(
            Query(f"max by ({_OF_POINT}) ({figure} and ignoring (bound) {latest_best})")
            for figure in (*bounds, _SAMPLES, _COST, _GPU_HOURS)
        ),
        Query(f"max by ({_OF_JOB}) (({_SCORES}) and ignoring (metric) {last})"),
        columns=columns,
    )
    for title in ("best", "95 % from", "95 % to", "last"):
        column(table, title, decimals=3)
    for title in ("samples", COSTS["price"].unit, "GPU-hours"):
        column(table, title, unit=panels.COUNT)
    return column(sorted_by(with_numeric_column(table, "at iteration"), "best"), "job", link=OPEN)
