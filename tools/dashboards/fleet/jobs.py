"""Panels on phases, restarts and progress of the jobs."""

from tools.dashboards import panels
from tools.dashboards.boards import TRAINING, url
from tools.dashboards.panels import (
    NO_OPERATOR,
    PHASE_COLORS,
    Frame,
    Query,
    column,
    lines,
    number,
    rows,
    stacked,
    states,
)
from tools.dashboards.promql import CHOSEN_NAMESPACES as JOBS
from tools.dashboards.promql import EACH_JOB, JOB_NAME, over_jobs

OPEN = ("Open the training dashboard", url(TRAINING, job=True))
"""Link of a job's name in a table."""

_WAITING = 'phase=~"Pending|Starting"'
_TROUBLES = {
    "gvm_job_collapsed": "collapsed",
    "gvm_job_learner_silent": "silent",
    "gvm_job_without_servers": "no server",
}
_GPUS = JOBS.newest("gvm_job_gpus", *EACH_JOB, "role")


def counts() -> tuple[panels.Number, ...]:
    """Number of jobs that are running, waiting, suspended or failed."""
    return (
        _count(("Running",), "Running", "Jobs that are training.", "green"),
        _count(
            ("Pending", "Starting"),
            "Waiting",
            "Jobs without nodes (Pending) or still starting (Starting).",
            "blue",
        ),
        _count(("Suspended",), "Suspended", "Suspended jobs, which hold no resources.", "purple"),
        _count(
            ("Failed",),
            "Failed",
            "Jobs that have given up. They stay until they are deleted or their TTL ends. Normal: 0. kubectl describe "
            "says why.",
            "red",
        ),
    )


def by_phase(width: int) -> panels.Lines:
    """Number of jobs in each phase."""
    says = "Number of jobs in each phase. Normal: few are waiting, and not for long."
    phases = f"sum by (phase) ({JOBS.headings()} or 0 * {JOBS.newest('gvm_job_phase', *EACH_JOB, 'phase')})"
    frame = Frame("Jobs by phase", says, panels.COUNT, width=width, none=NO_OPERATOR)
    panel = stacked(frame, Query(phases, "{{phase}}"))
    for phase, color in PHASE_COLORS.items():
        panel.override_by_name(phase, [panels.fixed(color)])
    return panel


def _count(phases: tuple[str, ...], title: str, says: str, color: str) -> panels.Number:
    jobs = JOBS.newest("gvm_job_phase", *EACH_JOB, "phase", where=(f'phase=~"{"|".join(phases)}"',))
    frame = Frame(title, says, panels.COUNT, width=4, height=4, none=NO_OPERATOR)
    return number(frame, Query(over_jobs(jobs)), steps=((None, "text"), (1, color)))


def every_job() -> panels.Table:
    """A table of all jobs."""
    kind = f"max by (namespace, job, policy, algorithm, model) ({JOBS.of('gvm_job_info')})"
    ran = JOBS.newest("gvm_job_start_time_seconds", *EACH_JOB)
    ended = JOBS.newest("gvm_job_completion_time_seconds", *EACH_JOB)
    frame = Frame(
        "Jobs",
        "All jobs with their status. A job's name opens its training dashboard. Accuracy and reward are those of "
        "the first evaluation set, and empty before the first evaluation. A graded reward has no accuracy.",
        "none",
        width=24,
        height=10,
        none="no jobs",
    )
    columns = {
        "namespace": "namespace",
        "job": "job",
        "phase": "phase",
        "Value #B": "iteration",
        "Value #C": "of",
        "Value #D": "accuracy",
        "Value #H": "reward",
        "Value #E": "restarts",
        "Value #F": "running for",
        "Value #G": "GPUs",
        "policy": "policy",
        "algorithm": "algorithm",
        "model": "model",
    }
    table = rows(
        frame,
        Query(f"{JOBS.headings()} * on (namespace, job) group_left (policy, algorithm, model) {kind}"),
        Query(JOBS.newest("gvm_job_iteration", *EACH_JOB)),
        Query(JOBS.newest("gvm_job_max_iterations", *EACH_JOB)),
        Query(JOBS.newest("gvm_job_accuracy", *EACH_JOB)),
        Query(JOBS.newest("gvm_job_restarts", *EACH_JOB)),
        Query(f"({ended} or 0 * {ran} + time()) - {ran}"),
        Query(f"sum by (namespace, job) ({_GPUS})"),
        Query(JOBS.newest("gvm_job_eval_reward", *EACH_JOB)),
        columns=columns,
        drop=("Value #A",),
    )
    table = column(table, "job", link=OPEN)
    return column(column(table, "accuracy", unit=panels.SHARE), "running for", unit=panels.SECONDS)


def phases() -> panels.States:
    """Each job's phase over time."""
    texts = {number: (phase, color) for number, (phase, color) in enumerate(PHASE_COLORS.items(), start=1)}
    numbers = (f'label_replace(vector({at}), "phase", "{phase}", "", "")' for at, (phase, _) in texts.items())
    numbered = f"{JOBS.headings()} * on (phase) group_left () ({' or '.join(numbers)})"
    frame = Frame(
        "Phases",
        "Phase of each job over time. Normal: little yellow (no node) and light blue (starting). A long range "
        "hides short phases, but its marks show every restart and failure.",
        "none",
        width=24,
        height=9,
        none=NO_OPERATOR,
    )
    return states(frame, Query(f"sum by (namespace, job) ({numbered})", JOB_NAME), texts=texts)


def waiting() -> panels.Table:
    """A table of waiting jobs."""
    since = JOBS.newest("gvm_job_waiting_since_timestamp_seconds", *EACH_JOB)
    phase = f"{JOBS.newest('gvm_job_phase', *EACH_JOB, 'phase', where=(_WAITING,))} == 1"
    frame = Frame(
        "Waiting jobs",
        "Jobs without a running learner, and for how long. Pending jobs have no node, Starting jobs are loading. "
        "GVMJobWaiting fires for long ones, and `gvm status` says what they wait for.",
        "none",
        width=7,
        none="no waiting jobs",
    )
    columns = {"namespace": "namespace", "job": "job", "phase": "phase", "Value": "waits for"}
    table = rows(frame, Query(f"time() - {since} + on (namespace, job) group_right () 0 * ({phase})"), columns=columns)
    return column(column(table, "waits for", unit=panels.SECONDS), "job", link=OPEN)


def restarts() -> panels.Lines:
    """Restarts of each job."""
    return lines(
        Frame(
            "Restarts",
            "Restarts of each job's learner so far. A job fails above runPolicy.backoffLimit. Normal: flat.",
            panels.COUNT,
            width=6,
            none=NO_OPERATOR,
        ),
        Query(JOBS.peak("gvm_job_restarts", *EACH_JOB), JOB_NAME),
        low=0,
    )


def troubled() -> panels.Table:
    """A table of the jobs whose model has collapsed, or whose learner is silent or has no server."""
    frame = Frame(
        "Jobs in trouble",
        "Jobs whose model has collapsed, whose learner has not reported for two minutes, or that train without a "
        "ready server. `gvm status` says what to do. Normal: none.",
        "none",
        width=6,
        none="no job is in trouble",
    )
    troubles = (
        f'label_replace({JOBS.newest(metric, *EACH_JOB)} == 1, "trouble", "{trouble}", "", "")'
        for metric, trouble in _TROUBLES.items()
    )
    columns = {name: name for name in (*EACH_JOB, "trouble")}
    return column(rows(frame, Query(" or ".join(troubles)), columns=columns, drop=("Value",)), "job", link=OPEN)


def progress() -> tuple[panels.Lines, ...]:
    """Iterations, score and speed of each job."""
    accuracy = JOBS.newest("gvm_job_accuracy", *EACH_JOB)
    done = f"{JOBS.newest('gvm_job_iteration', *EACH_JOB)} / {JOBS.newest('gvm_job_max_iterations', *EACH_JOB)}"
    return (
        lines(
            Frame(
                "Completed iterations",
                "Share of each job's iterations. Normal: rising. A flat line means suspended, waiting or stuck.",
                panels.SHARE,
                none=NO_OPERATOR,
            ),
            Query(done, JOB_NAME),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Held-out score",
                "Each job's accuracy on its first evaluation set, or its mean reward if that is graded. Compare only "
                "jobs with the same set and reward.",
                "none",
                none="no evaluation yet",
            ),
            Query(accuracy, f"{JOB_NAME} accuracy"),
            Query(f"{JOBS.newest('gvm_job_eval_reward', *EACH_JOB)} unless {accuracy}", f"{JOB_NAME} mean reward"),
        ),
        lines(
            Frame(
                "Tokens by job",
                "Response tokens per second while sampling, last iteration, as reported by the learners. If a running "
                "job has no line, it is not scraped.",
                panels.TOKENS_PER_SECOND,
                none="no data: are the learners scraped?",
            ),
            Query(JOBS.newest("gvm_tokens_per_second", *EACH_JOB), JOB_NAME),
            low=0,
        ),
    )
