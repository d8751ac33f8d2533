"""Compares the content of a job's inputs with the record of the run that it continues."""

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.spec.job import POLICY_PATH
from gvm_host.model_fingerprint import changed_files
from gvm_runs.inputs import ModelInput, RunInputs

OTHER_EXAMPLES = "the examples are not those with which this run started"
RESTORE = "restore them, or start anew with gvm run FILE --new, or as a job with another name"


def same_models(before: RunInputs, now: RunInputs) -> set[str]:
    """The fields whose model has the recorded weights, wherever it is now."""
    return {field for field, (old, new) in _models(before, now).items() if old.has_weights_of(new)}


def replaced_models(before: RunInputs, now: RunInputs) -> dict[str, str]:
    """By field, the unchanged paths that have other weights now. `ModelRecord` pins the commits of hub models."""
    return {
        field: new.path
        for field, (old, new) in _models(before, now).items()
        if old.path == new.path and not old.has_weights_of(new) and not (old.is_pinned and new.is_pinned)
    }


def check_inputs(spec: JobSpec, before: RunInputs, now: RunInputs) -> list[SpecProblem]:
    """Returns a warning for each change with which the run can continue.

    Raises:
        ValueError: a model that training still reads has been replaced.
    """
    warnings = []
    reads_base = spec.model.lora is not None or spec.algorithm.kl_coefficient > 0 or spec.has_images
    if reads_base:  # a run without a KL penalty may have gone on with other weights there
        before = before.with_models({POLICY_PATH: before.initial_model})
    for field, path in replaced_models(before, now).items():
        fault = f"{path!r} has other weights than when the run started"
        if field != POLICY_PATH or reads_base:
            raise ValueError(
                f"{field}: {fault}; restore that model, set this field to a copy of it, or start anew with "
                "gvm run FILE --new, or as a job with another name"
            )
        warnings.append(SpecProblem(field, fault, "the run continues with the weights of its checkpoint"))
    for field, (old, new) in _models(before, now).items():
        if changed := changed_files(old.files, new.files):
            warnings.append(
                SpecProblem(field, f"these files of {new.base!r} have changed since the run started: {changed}")
            )
    first_before, first_now = (next(iter(inputs.evaluation), None) for inputs in (before, now))
    consequence = "the best and the current model are evaluated again before training goes on"
    if first_before and first_now and first_before != first_now:
        warnings.append(
            SpecProblem(
                "spec.evaluation.datasets", f"the first set is now {first_now}, not {first_before}, so {consequence}"
            )
        )
    for name, data in now.evaluation.items():
        if changed := data.changes_from(before.evaluation.get(name, data)):
            fault = f"the {changed} of {name} have changed, so its earlier scores do not count"
            warnings.append(
                SpecProblem("spec.evaluation.datasets", fault, consequence if name == first_before == first_now else "")
            )
    return warnings


def _models(before: RunInputs, now: RunInputs) -> dict[str, tuple[ModelInput, ModelInput]]:
    return {field: (old, now.models[field]) for field, old in before.models.items() if field in now.models}
