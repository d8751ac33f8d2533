"""A run in one process, for sweeps and ablations: no servers, and a few seconds per iteration of a small model.

    python -m benchmarks.lab examples/arithmetic.yaml --run-dir runs/lab [--set algorithm.seed=1 ...]

Writes the same run directory as `gvm run`, for `gvm report` and `gvm compare`. Responses come from transformers instead
of vLLM, so the same seeds give other responses, but with the same distribution.
"""

import argparse
import json
import logging
from pathlib import Path

import torch
from tests.support.job_files import parse_settings, read_job, set_fields
from tests.support.lab.run import run

from gvm_api import yaml_format


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("--run-dir", type=Path, required=True)
    parser.add_argument("--set", action="append", default=[], metavar="FIELD=VALUE", help="below spec; value in YAML")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    logging.getLogger("httpx2").setLevel(logging.WARNING)
    torch.set_num_threads(1)
    job = read_job(options.job)
    set_fields(job["spec"], parse_settings(options.set))
    options.run_dir.mkdir(parents=True, exist_ok=True)
    file = options.run_dir / "lab.yaml"
    file.write_text(yaml_format.dump(job))
    run(file, options.run_dir)
    (options.run_dir / "status.json").write_text(json.dumps({"phase": "Succeeded"}))


if __name__ == "__main__":
    main()
