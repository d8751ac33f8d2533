"""Builds and writes the record of a run's inputs: inputs.json, training_prompts.bin and training_rows.npz."""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_host.model_fingerprint import describe_model
from gvm_host.user_code import mounted_path
from gvm_runs.directory import RunDirectory, replace_file
from gvm_runs.disk.storage import writing
from gvm_runs.inputs import ModelOrigin, RunInputs
from gvm_runs.models import run_of_model
from gvm_tasks.prompts.columns import column_checksums
from gvm_tasks.prompts.frame import common_frame
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_tasks.prompts.row_record import RowRecord


def describe_inputs(
    spec: JobSpec, run_dir: Path, training: PromptSet, evaluation: Mapping[str, PromptSet], *, sft: str | None = None
) -> RunInputs:
    """The inputs as this process finds them. Raises like `describe_model`."""
    return RunInputs(
        working_directory=str(Path.cwd()),
        run_directory=os.path.relpath(run_dir),
        model=describe_model(spec.model),
        teacher=describe_model(spec.teacher_model) if spec.teacher_model else None,
        training=training.checksum,
        template_columns=dict(training.template_columns),
        left_out=sorted(training.left_out),
        sft=sft,
        frame=None if spec.has_images or spec.environment else common_frame(training),
        placeholders=[each.name for source in by_source(training)[:1] for each in source.problems.placeholders],
        evaluation={name: prompts.record for name, prompts in evaluation.items() if prompts.record},
    )


def complete_inputs(
    spec: JobSpec,
    inputs: RunInputs,
    checkpoint: Path | None,
    training: PromptSet,
    evaluation: Mapping[str, PromptSet],
    *,
    code: str,
    columns: Collection[str] | None,
    rows: RowRecord | None = None,
) -> tuple[RunInputs, list[SpecProblem]]:
    """Add what is known once the checkpoint to resume from and the user's code are there. Also returns warnings.

    Raises:
        SpecError: one of the `columns` that the code reads has changed, see `column_checksums`.
    """
    inputs = inputs.model_copy(update={"code": code})
    before = (RunInputs.read(checkpoint) if checkpoint else None) or inputs
    recorded = before.columns if training.former_checksum is None else {}  # see `with_former_checksum`
    checksums = column_checksums(spec, training, columns, recorded, rows)
    inputs = inputs.model_copy(update={"columns": checksums, "sft": before.sft})  # a run keeps its examples
    if not before.initial_model.has_weights_of(inputs.model):
        inputs = inputs.model_copy(update={"replaced_model": before.initial_model})
    return inputs, [*inputs.code_warnings(before), *earlier_training(inputs, evaluation)]


def earlier_training(inputs: RunInputs, evaluation: Mapping[str, PromptSet]) -> Iterator[SpecProblem]:
    """Warn if the initial model comes from another run, which may have trained on what this one evaluates."""
    path = inputs.initial_model.path
    folder = Path(mounted_path(path))
    if (origin := ModelOrigin.read(folder)) is None or (origin.training == inputs.training and origin.sft is None):
        return
    trained = training_fingerprints(place[0]) if (place := run_of_model(folder)) else None
    for name, prompts in evaluation.items():
        if trained is None and prompts.record and prompts.record.held_out:
            yield SpecProblem(
                "", f"{path} is from a run with other training data, which may include the rows held out for {name}"
            )
        elif trained is not None and (shared := np.isin(prompts.fingerprints, trained).sum()):
            yield SpecProblem(
                "", f"{shared} of {len(prompts.prompts)} prompts of {name} were in the training set of {path}"
            )


def with_recorded_overlap(evaluation: Mapping[str, PromptSet], run_dir: Path) -> dict[str, PromptSet]:
    """Count what the run has trained on so far, because sft only left out the sets that the run had then."""
    if (trained := training_fingerprints(RunDirectory(run_dir))) is None:
        return dict(evaluation)
    return {
        name: replace(prompts, num_in_training=int(np.isin(prompts.fingerprints, trained).sum()))
        for name, prompts in evaluation.items()
    }


def write_inputs(run: RunDirectory, inputs: RunInputs, fingerprints: Sequence[int]) -> None:
    """Replace the run's record. `fingerprints` are those of all prompts that it trains on."""
    with writing(run.training_prompts):
        replace_file(run.training_prompts, np.asarray(fingerprints, "<i8").tobytes())
        inputs.write(run.path)


def write_rows(run: RunDirectory, inputs: RunInputs, training: PromptSet) -> None:
    """Replace the run's `RowRecord`."""
    earlier = RowRecord.read(run.training_rows, training.checksum) if training.removed else None
    record = RowRecord.of(training, {*inputs.columns, *inputs.template_columns}, earlier)
    with writing(run.training_rows):
        replace_file(run.training_rows, record.to_bytes())


def training_fingerprints(run: RunDirectory) -> NDArray[np.int64] | None:
    """`Problem.fingerprint` of each prompt that the run trains on, also in sft. None if not recorded."""
    return np.fromfile(run.training_prompts, "<i8") if run.training_prompts.exists() else None
