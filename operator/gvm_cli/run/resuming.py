"""Training a run further than it was first meant to go: whether that is possible, and what it means."""

from gvm_api.figures.early_stop import recorded_stop_message
from gvm_api.load import InvalidJobError
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import JobSpec
from gvm_trainer.engine.learning_rate import learning_rate

STOP_AGAIN = "change it, or remove it with --set evaluation.stop=null"


def check_goes_on(spec: JobSpec, run: RunDirectory) -> None:
    """Refuse to resume a run that succeeded, if it would end again without training.

    Raises:
        InvalidJobError: it has reached maxIterations, or `evaluation.stop` still holds.
    """
    lines = run.read_metrics().records
    check_longer(spec, iteration=max(run.find_checkpoints()), name=str(run.path))
    if stopped := recorded_stop_message(spec, lines):
        why = stopped.partition("because ")[2].partition(";")[0]
        raise InvalidJobError([f"spec.evaluation.stop: would end {run.path} at once, because {why}; {STOP_AGAIN}"])


def check_longer(spec: JobSpec, *, iteration: int, name: str) -> None:
    """Raise InvalidJobError unless the job has more iterations than the run `name` has done."""
    if (most := spec.algorithm.max_iterations) <= iteration:
        fix = f"raise it, e.g. with --set algorithm.maxIterations={2 * iteration}"
        raise InvalidJobError([f"spec.algorithm.maxIterations: is {most}, and {name} has done {iteration}; {fix}"])


def schedule_warnings(spec: JobSpec, before: JobSpec, *, iteration: int) -> list[str]:
    """Say what another length does to a decaying learning rate after this iteration."""
    position = iteration * spec.algorithm.updates_per_iteration
    old, new = (learning_rate(each, num_updates=position, position=position) for each in (before, spec))
    if old == new or iteration >= spec.algorithm.max_iterations:
        return []
    return [
        f"spec.learner.learningRateSchedule: {spec.learner.learning_rate_schedule} now ends after iteration "
        f"{spec.algorithm.max_iterations} instead of {before.algorithm.max_iterations}, so the learning rate jumps "
        f"from {old:.3g} to {new:.3g}; the result will differ from that of a run that had this length from the start"
    ]
