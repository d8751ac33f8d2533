"""How well `gvm plan` and the prices agree with published runs on GPUs.

python -m benchmarks.plan                                # seconds
python -m benchmarks.plan --lab examples/sorting.yaml    # trained tokens in four short runs
"""

import argparse
from pathlib import Path

from benchmarks.plan import accuracy
from benchmarks.plan.records import read_records


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--lab", type=Path, metavar="JOB", help="count the trained tokens on this example instead")
    if example := parser.parse_args().lab:
        from benchmarks.plan.tokens import against_lab  # imports the engine

        print("| recipe | counted | planned | error |\n|---|---|---|---|")
        for name, counted, planned in against_lab(example):
            print(f"| {name} | {counted:,.0f} | {planned:,.0f} | {planned / counted - 1:+.0%} |")
        return
    print("\n".join(accuracy.tables(read_records())))


if __name__ == "__main__":
    main()
