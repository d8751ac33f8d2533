"""python -m tools.architectures [TYPE ...]: try all architectures, or these again, and write the table.

The results and their logs are kept in --folder, so a sweep that was interrupted continues. Delete that folder after
changing the learner, the plugin or the pins.
"""

import argparse
import json
import os
from pathlib import Path
from tempfile import TemporaryDirectory

from gvm_host.model_verdict import TABLE, verdicts
from tools.architectures import VARIABLES
from tools.architectures.table import PAGE, with_table


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("types", nargs="*", help="try only these, even if they have a result")
    parser.add_argument("--folder", type=Path, default=Path("build/architectures"))
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the table is out of date")
    arguments = parser.parse_args()
    with TemporaryDirectory() as cache:
        os.environ.update(VARIABLES, VLLM_CACHE_ROOT=cache)
        from tools.architectures.sweep import sweep  # its libraries read the variables when they are imported

        rows = sweep(arguments.folder, arguments.types)
    stored = json.loads(TABLE.read_bytes())
    rows = stored | rows if arguments.types else rows
    if not arguments.check:
        write(rows)
    elif outdated := sorted(kind for kind in rows | stored if rows.get(kind) != stored.get(kind)):
        raise SystemExit(f"{TABLE.name} is out of date for {', '.join(outdated)}; run python -m tools.architectures")


def write(rows: dict[str, dict[str, str]]) -> None:
    """Write the table for the code, one type to a line, and for the manual."""
    lines = ",\n".join(f"  {json.dumps(kind)}: {json.dumps(row)}" for kind, row in sorted(rows.items()))
    TABLE.write_text(f"{{\n{lines}\n}}\n", encoding="utf-8")
    PAGE.write_text(with_table(PAGE.read_text("utf-8"), verdicts().values()), encoding="utf-8")


if __name__ == "__main__":
    main()
