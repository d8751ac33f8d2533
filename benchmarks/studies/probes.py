"""What `gvm probe` measures on the tasks of the recipe's studies. `summary` puts it beside their results.

python -m benchmarks.studies.probes [--folder runs/studies]
"""

import argparse
import json
import os
from dataclasses import replace
from pathlib import Path

from benchmarks.studies.records import PUBLISHED
from benchmarks.studies.runner import in_new_process, prepare_task
from benchmarks.studies.study import Study, Trial
from benchmarks.studies.tasks import STUDIES
from benchmarks.studies.tasks.recipe import RECIPE

from gvm_api.trial import PROBE_PROMPTS, TRIAL, Interval, Probe

FILE = PUBLISHED / "probes.jsonl"
_NUM_PROMPTS = 128
"""The command's default."""


def read_savings() -> dict[str, Interval | None]:
    """`Forecast.baseline` by the name of the study."""
    lines = map(json.loads, FILE.read_text().splitlines() if FILE.exists() else ())
    return {line["study"]: line["saving"] and Interval(**line["saving"]) for line in lines}


def _probe(study: Study, folder: Path) -> None:
    from benchmarks.studies.ideas import patch  # reading records needs no torch
    from benchmarks.studies.training import train

    from gvm_trainer.trials import probe

    def record(found: Probe) -> None:
        saving = found.forecast and found.forecast.baseline
        with FILE.open("a") as file:
            file.write(json.dumps({"study": study.name, "saving": saving and saving.model_dump()}) + "\n")

    patch(probe, "say", record)
    os.environ.update({TRIAL: "probe", PROBE_PROMPTS: str(_NUM_PROMPTS)})
    manifest = study.manifest(Trial(RECIPE, study.first_rate, "eval", study.seeds[0], 1), folder)
    train(manifest, folder / "probes" / study.name, replace(study, products=study.products_of(RECIPE)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--folder", type=Path, default=Path("runs/studies"), help="as for the studies")
    folder = parser.parse_args().folder.absolute()
    for name, study in STUDIES.items():
        if RECIPE in study.designs and name not in read_savings():
            prepare_task(study, folder / study.task)
            in_new_process(_probe, study, folder)


if __name__ == "__main__":
    main()
