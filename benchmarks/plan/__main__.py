"""How well `gvm plan` and the prices agree with published runs on GPUs, and what is planned for `gvm init`'s jobs.

python -m benchmarks.plan                                # seconds
python -m benchmarks.plan --lab examples/sorting.yaml    # trained tokens in four short runs
"""

import argparse
import itertools
from pathlib import Path

from benchmarks.plan import accuracy
from benchmarks.plan.peer import against_peer
from benchmarks.plan.records import read_records

from gvm_checks.plan.workload import Assumptions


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
    print("\n| tokens | model | H100s | servers + learner | idle | peer / ours | if the peer recomputes nothing |")
    print("|---" * 7 + "|")
    for (prompt, response), model, num_gpus in itertools.product(
        ((150, 800), (512, 1536)), ("Qwen2.5-1.5B", "Qwen2-7B"), (2, 8)
    ):
        assumed = Assumptions(prompt_tokens=prompt, response_tokens=response)
        ours, gain = against_peer(model, num_gpus, assumed)
        _, least_gain = against_peer(model, num_gpus, assumed, recomputes=False)
        split = "shared" if ours.is_shared else f"{ours.num_server_gpus} + {ours.num_learner_gpus}"
        print(
            f"| {prompt} + {response} | {model} | {num_gpus} | {split} | "
            f"{ours.idle_share:.0%} | {gain:.2f} | {least_gain:.2f} |"
        )


if __name__ == "__main__":
    main()
