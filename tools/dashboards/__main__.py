"""Writes the dashboards: `python -m tools.dashboards DIR`."""

import sys
from pathlib import Path

from gvm_runs.directory import replace_file
from tools.dashboards import convergence, fleet, operator, training

BOARDS = {
    "convergence": convergence.board,
    "training": training.board,
    "fleet": fleet.board,
    "operator": operator.board,
}


def files() -> dict[str, str]:
    """Content by file name."""
    return {f"{name}.json": board().text() for name, board in BOARDS.items()}


def main(arguments: list[str]) -> int:
    """Write all files into a directory, each one atomically."""
    if len(arguments) != 1 or not Path(arguments[0]).is_dir():
        print("usage: python -m tools.dashboards DIR (an existing folder)", file=sys.stderr)
        return 2
    for name, text in files().items():
        replace_file(Path(arguments[0]) / name, text)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
