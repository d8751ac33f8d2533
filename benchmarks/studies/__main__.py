"""Runs what a study's records lack, and prints its table. Call it again to continue after an interruption.

    python -m benchmarks.studies recipe --parallel 2      # every study whose name begins like this
    python -m benchmarks.studies overlap-digits --records runs/overlap     # repeat one, without the published records
    python -m benchmarks.studies overlap-digits --records runs/overlap --variant 'eager:allocation.exploration=0.3'

Learning rates are tuned on other seeds and held-out prompts than those of the results.
"""

import argparse
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from benchmarks.studies.progress import Progress
from benchmarks.studies.records import PUBLISHED, read_records
from benchmarks.studies.runner import complete
from benchmarks.studies.study import Design, Study, Trial
from benchmarks.studies.tables import PAGE, table, with_table
from benchmarks.studies.tasks import STUDIES
from tests.support.job_files import parse_settings

from gvm_api.spec import GVMTrainingJob


def new_parser() -> argparse.ArgumentParser:
    """The command's options."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("study", help=", ".join(STUDIES))
    add("--parallel", type=int, default=1, help="runs at a time")
    add("--only", choices=("tune", "read"), help="stop after tuning, or run nothing")
    add(
        "--variant", action="append", default=[], metavar="NAME:FIELD=VALUE;...", help="add a design: the last, changed"
    )
    add("--designs", nargs="+", default=[], metavar="NAME", help="only these, and those that they depend on")
    add("--seeds", type=int, help="only the first so many")
    add("--records", type=Path, default=PUBLISHED, help="folder of the records, to which new ones are added")
    add("--folder", type=Path, default=Path("runs/studies"), help="for data, initial models and checkpoints")
    add("--publish", action="store_true", help="update the table in benchmarks/results/policies.md")
    return parser


def chosen_studies(options: argparse.Namespace) -> list[Study]:
    """The studies with their variants. Raises ValueError if there are none, or a variant is invalid."""
    if not (studies := [study for name, study in STUDIES.items() if name.startswith(options.study)]):
        raise ValueError(f"there is no study {options.study!r}; choose from {', '.join(STUDIES)}")
    return [_with_variants(_part_of(study, options.designs, options.seeds), options.variant) for study in studies]


def _part_of(study: Study, names: Sequence[str], num_seeds: int | None) -> Study:
    if unknown := [name for name in names if name not in study.designs]:
        raise ValueError(f"--designs: {study.name} has no {unknown[0]!r}; choose from {', '.join(study.designs)}")
    if num_seeds is not None and num_seeds < 2:
        raise ValueError(f"--seeds {num_seeds}: an interval needs at least 2")
    named = {*(names or study.designs), *study.references, *filter(None, [study.baseline])}
    kept = named | {study.designs[name].learning_rate for name in named}
    designs = {name: design for name, design in study.designs.items() if name in kept}
    return replace(study, designs=designs, seeds=study.seeds[:num_seeds])


def _with_variants(study: Study, variants: Sequence[str]) -> Study:
    *_, last = study.designs.values()
    for variant in variants:
        name, _, settings = variant.partition(":")
        if name in study.designs or not re.fullmatch(r"[\w+-]+", name):
            raise ValueError(f"--variant {variant!r}: needs a new name first, as in mine:allocation.maxSamples=4")
        design = Design(last.settings | parse_settings(settings.split(";")), ideas=last.ideas)
        # A variant may change the model or the evaluation.
        study = replace(study, designs={**study.designs, name: design}, has_common_start=False)
        trial = Trial(name, study.first_rate, "eval", 0, study.iterations(name))
        GVMTrainingJob.model_validate(study.manifest(trial, Path()))
    return study


def _run(study: Study, options: argparse.Namespace) -> None:
    file, folder = options.records.absolute() / f"{study.name}.jsonl", options.folder.absolute()
    if options.only != "read":
        complete(study, file, folder, parallel=max(options.parallel, 1), only_tunes=options.only == "tune")
    progress = Progress(study, records := read_records(file))
    hours = sum(record.cpu_seconds or 0 for record in records.values()) / 3600
    print(f"\n{study.name}: {len(records)} runs, {hours:.1f} recorded CPU hours, {len(progress.missing)} runs due\n")
    for name, tuned in progress.tuned.items():
        print(f"{name} reached {tuned.accuracy:.3f} in tuning, at a learning rate of {tuned.learning_rate:g}")
    if progress.runs:
        print(table(progress))
    if options.publish:
        if progress.missing or options.variant or options.designs or options.seeds or options.records != PUBLISHED:
            raise ValueError(f"--publish: needs all runs of {study.name}, without other options")
        PAGE.write_text(with_table(PAGE.read_text(), progress))


def main() -> None:
    parser = new_parser()
    options = parser.parse_args()
    try:
        for study in chosen_studies(options):
            _run(study, options)
    except (ValueError, ChildProcessError) as error:
        parser.exit(1, f"{error}\n")


if __name__ == "__main__":
    main()
