"""Turns the records of studies into run directories, which `gvm compare` reads.

python -m benchmarks.convergence.unpack arithmetic
gvm compare 'gvm=runs/results/arithmetic/gvm-7?' 'uniform=runs/results/arithmetic/uniform-replay-7?'
"""

import argparse
from collections.abc import Sequence
from pathlib import Path

from benchmarks.convergence.published import published_runs
from benchmarks.convergence.studies import load_studies


def unpack(name: str, folder: Path) -> Path:
    """Write one run directory per design and seed of a study, and return the directory that contains them."""
    for record in published_runs(name).values():
        record.unpack(folder / name)
    return folder / name


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(
        "python -m benchmarks.convergence.unpack",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    names = list(load_studies())
    parser.add_argument("studies", nargs="+", choices=names, metavar="STUDY", help=", ".join(names))
    parser.add_argument("--folder", type=Path, default=Path("runs/results"), help="default: %(default)s")
    options = parser.parse_args(arguments)
    for name in options.studies:
        print(unpack(name, options.folder))


if __name__ == "__main__":
    main()
