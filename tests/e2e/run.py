"""The whole product on a cluster, as its user meets it: `make e2e`, or `python tests/e2e/run.py --help`.

Images are built, and the chart is installed by Helm. The scenarios, each in the module of its name, then run in a
restricted namespace with a quota. At the end the jobs and the release are removed, and nothing of them may be left.
The default StorageClass must grant ReadWriteMany. Prints the time of every step, and one JSON object.
"""

import argparse
import json
import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from calculator import calculator
from chart import TARGETS, install, leftovers, tidied, uninstall
from doctor import doctor
from faults import faults
from harness import ROOT, Manifest, step, until
from tutorial import tutorial

SCENARIOS = ("tutorial", "doctor", "faults", "calculator")


def main() -> None:
    """Run all steps; exit 1 with the first that fails."""
    options = arguments()
    report: Manifest = {}
    begun = time.perf_counter()
    with ExitStack() as stack:
        if not os.environ.get("KUBECONFIG"):
            with step("cluster", report):
                stack.callback(subprocess.run, [f"{options.cluster}/down"], check=True, stdout=subprocess.DEVNULL)
                subprocess.run([f"{options.cluster}/up"], check=True, stdout=subprocess.DEVNULL)
                found = subprocess.run([f"{options.cluster}/kubeconfig"], check=True, capture_output=True, text=True)
                os.environ["KUBECONFIG"] = found.stdout.strip()
        for target in () if options.no_build else TARGETS:
            with step(f"build {target}", report):
                build = [f"{options.cluster}/build-image", f"gvm-{target}:e2e", "--target", target, str(ROOT)]
                subprocess.run(build, check=True, stdout=subprocess.DEVNULL)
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
    parser.add_argument("--images", default="localhost/gvm-{target}:e2e", help="image of each target")
    parser.add_argument(
        "--store-address",
        metavar="IP",
        help="an address of this machine that pods can reach. The calculator then has a mirror there, in SeaweedFS, "
        "and loses its volume",
    )
    return parser.parse_args()


def everything(report: Manifest, options: argparse.Namespace, folder: Path) -> None:
    """Install, run the scenarios, remove."""
    chosen = options.only or SCENARIOS
    with step("install", report):
        install(options.images)
    if "tutorial" in chosen:
        tutorial(report, folder)
    if "doctor" in chosen:
        doctor(report, folder)
    if "faults" in chosen:
        faults(report, folder)
    if "calculator" in chosen:
        with step("tools from a ConfigMap", report):
            calculator(report, folder, options.store_address)
    with step("delete", report):
        uninstall()
        until(lambda: not leftovers(), 120, "nothing to be left")


if __name__ == "__main__":
    main()
