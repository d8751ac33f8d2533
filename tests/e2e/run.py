"""The whole product on a cluster, as its user meets it: `make e2e`, or `python tests/e2e/run.py --help`.

Images and chart are deployed as by `make deploy`. The scenarios, each in the module of its name, then run in a
restricted namespace with a quota. At the end the jobs and the release are removed, and nothing of them may be left.
The default StorageClass must grant ReadWriteMany. readme and sweep need Kubernetes 1.30. For readme this machine must
reach the hub, and for sweep it needs curl and a free port 8000.
Prints the time of every step, and one JSON object.
"""

import argparse
import json
import os
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from calculator import calculator
from chart import install, leftovers, tidied, uninstall
from colocated import colocated
from commands import commands
from doctor import doctor
from faults import faults
from harness import Manifest, step, until
from readme import readme
from sweep import sweep
from tutorial import tutorial

SCENARIOS = ("faults", "commands", "tutorial", "colocated", "calculator", "doctor", "readme", "sweep")
"""In the order in which they start. faults ends by changing the token key, which hides the progress of running jobs, so
commands, which needs it, starts early."""


def main() -> None:
    """Run all steps; exit 1 if one fails."""
    options = arguments()
    report: Manifest = {}
    begun = time.perf_counter()
    with ExitStack() as stack:
        if not os.environ.get("KUBECONFIG"):
            with step("cluster", report):
                stack.callback(subprocess.run, [f"{options.cluster}/down"], check=True, stdout=subprocess.DEVNULL)
                subprocess.run([f"{options.cluster}/up"], check=True, stdout=subprocess.DEVNULL)
                process = subprocess.run([f"{options.cluster}/kubeconfig"], check=True, capture_output=True, text=True)
                os.environ["KUBECONFIG"] = process.stdout.strip()
        everything(report, options, stack.enter_context(tidied()))
    report["total_seconds"] = round(time.perf_counter() - begun, 1)
    print(json.dumps(report))


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--cluster",
        default=os.environ.get("CLUSTER", "../shared/cluster"),
        help="folder with the commands build-image, and up, kubeconfig and down for when KUBECONFIG names no cluster",
    )
    parser.add_argument("--only", action="append", choices=SCENARIOS, help="run this scenario alone; repeatable")
    parser.add_argument("--no-build", action="store_true", help="the images are in the cluster already")
    parser.add_argument("--parallel", type=int, default=3, help="scenarios at a time; each mostly waits for pods")
    parser.add_argument(
        "--store-address",
        metavar="IP",
        help="an address of this machine that pods can reach. The calculator then has a mirror there, in SeaweedFS, "
        "and loses its volume",
    )
    return parser.parse_args()


def everything(report: Manifest, options: argparse.Namespace, folder: Path) -> None:
    """Install, run the scenarios, remove."""
    scenarios = {each.__name__: each for each in (faults, commands, tutorial, doctor, colocated, readme, sweep)}
    scenarios["calculator"] = partial(calculator, store_address=options.store_address)

    def passes(name: str) -> bool:
        (folder / name).mkdir()
        try:
            with step(name, report):
                scenarios[name](report, folder / name)
        except Exception:  # noqa: BLE001 - the other scenarios go on, and the run fails at their end
            print(f"e2e: {name} FAILED\n{traceback.format_exc()}", file=sys.stderr, flush=True)
            return False
        return True

    with step("deploy", report):
        install(folder, f"--cluster={Path(options.cluster).absolute()}", *(["--no-build"] if options.no_build else []))
    chosen = options.only or SCENARIOS
    with ThreadPoolExecutor(options.parallel) as pool:
        failed = [name for name, has_passed in zip(chosen, pool.map(passes, chosen), strict=True) if not has_passed]
    assert not failed, f"scenarios {', '.join(failed)}"
    with step("delete", report):
        uninstall()
        until(lambda: not leftovers(), 120, "nothing to be left")


if __name__ == "__main__":
    main()
