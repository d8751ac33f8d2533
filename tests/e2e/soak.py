"""Trains in real pods for an hour or longer, on the cluster of kubectl's current context: `make soak`.

The job has default probes, two servers, a lead of 2, evaluations and checkpoints. It begins under the previous release,
and the operator is upgraded at once. Then nothing is disturbed for 40 minutes. After that each role is killed once,
which gives it this release's image, and the job is left alone for at least a third of the time.

The test fails if a container restarts or a warning Event appears while the job is left alone, if memory, open files or
the time of an iteration keep growing, or if a sample is lost. Growth in the previous release's pods is only reported.
Prints one JSON object.
"""

import argparse
import json
import time
from collections import defaultdict
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import chart
import growth
import pyarrow.parquet as pq
from harness import (
    NAMESPACE,
    ROOT,
    START_SECONDS,
    SYSTEM,
    Manifest,
    apply,
    gvm,
    iteration,
    kubectl,
    run,
    short_example,
    status,
    step,
    suspend,
    until,
    until_running,
)
from kills import kill

NAME, NUM_SERVERS, SAMPLES = "arithmetic", 2, 128
QUIET_MINUTES = 40
VICTIMS = ("learner", "rollout", "allocator", "operator")
"""The learner is first, because its restart renews the other pods."""
NUM_MEASUREMENTS = 60
TOLERANCES = {"memory_mib": 0.01, "open_files": 0.0, "cpu_seconds_per_iteration": 0.05, "seconds_per_iteration": 0.1}
"""By how much a figure may rise twice in a row, from one quarter of the time to the next."""


def main() -> None:
    """Run all steps; exit 1 if one fails."""
    options, deploy_options = arguments()
    report: Manifest = {"previous": options.previous}
    with chart.tidied() as folder:
        try:
            start_under_previous_release(report, folder, options, deploy_options)
            faults = soak(report, folder, 60 * options.minutes, deploy_options)
        finally:
            print(json.dumps(report), flush=True)
        assert not faults, "\n".join(faults)


def arguments() -> tuple[argparse.Namespace, list[str]]:
    """The command line, and its options for `python -m tools.deploy`."""
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="All other options, such as --registry, are those of python -m tools.deploy.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--previous", required=True, help="the commit of the previous release")
    parser.add_argument("--minutes", type=float, default=60, help="from the upgrade to the end")
    parser.add_argument("--cpu", default="1", help="the CPU limit of the learner and of each server")
    parser.add_argument("--pull-policy", default="IfNotPresent", help="of all pods")
    return parser.parse_known_args()


def start_under_previous_release(
    report: Manifest, folder: Path, options: argparse.Namespace, deploy_options: list[str]
) -> None:
    """Build both releases, and leave the previous one installed, with a job that trains."""
    previous = folder / "previous"
    previous.mkdir()
    # With the permissions of a clone, so that both releases share the layers that take long to build.
    run("git", "-C", str(ROOT), "-c", "tar.umask=user", "archive", f"--output={previous}.tar", options.previous)
    run("tar", "-xf", f"{previous}.tar", "-C", str(previous))
    chart.prepare(folder, images={"pullPolicy": options.pull_policy})
    with step("build this release", report):  # now, so that the upgrade need not wait for it
        chart.deploy(folder, *deploy_options)
        chart.uninstall()
    with step("start under the previous release", report):
        chart.deploy(folder, *deploy_options, source=previous)
        apply(job(options.cpu), folder)
        until_running()
        until_trained()


def job(cpu: str) -> Manifest:
    """The arithmetic example without an end. It learns so slowly that its iterations stay alike."""
    manifest = short_example()
    spec = manifest["spec"]
    spec["algorithm"] |= {"maxIterations": 10**6, "maxStaleness": 2}
    spec["learner"]["learningRate"] = 2e-6
    spec["rollout"]["replicas"] = NUM_SERVERS
    spec["evaluation"]["everyIterations"] = spec["storage"]["checkpointEveryIterations"] = 5
    spec["evaluation"]["datasets"][0]["limit"] = 64
    for role in ("rollout", "learner"):
        spec[role]["resources"]["limits"]["cpu"] = cpu
    spec["learner"]["env"] = spec["rollout"]["env"]
    return manifest


def soak(report: Manifest, folder: Path, seconds: float, deploy_options: list[str]) -> list[str]:
    """Upgrade, wait, kill, wait, and count. Returns the faults that did not keep the job from going on."""
    end = time.monotonic() + seconds
    with step("upgrade", report):
        chart.deploy(folder, *deploy_options, "--no-build")
        until(lambda: status()["allocatorImage"] != image_of("allocator"), START_SECONDS, "the new operator")
        until_trained()
        assert status()["restarts"] == 0, status()
    faults = leave_alone(report, "after the upgrade", min(60 * QUIET_MINUTES, 2 * seconds / 3), ours=[SYSTEM])
    for victim in VICTIMS:
        with step(f"kill the {victim}", report):
            kill(victim)
            until(lambda: status()["restarts"] > 0, START_SECONDS, "the learner's restart")
            until_trained()
    assert (status()["restarts"], image_of("allocator")) == (1, status()["allocatorImage"]), status()
    faults += leave_alone(report, "after the kills", max(end - time.monotonic(), seconds / 3), ours=[SYSTEM, NAMESPACE])
    with step("count", report):
        suspend(START_SECONDS)
        gvm("download", NAME, "run", "--path", ".", folder=folder)
    return faults + judge_records(report, folder / "run")


def image_of(role: str) -> str:
    """The image in the Deployment of a role."""
    return kubectl("get", f"deployment/{NAME}-{role}", "-o", "jsonpath={.spec.template.spec.containers[0].image}")


def until_trained() -> None:
    """Wait until all pods are ready, and have trained for longer than their lead lasts."""

    def are_ready() -> bool:
        return sum(role["ready"] for role in status()["roles"]) == NUM_SERVERS + 2

    until(are_ready, START_SECONDS, "all pods")
    target = iteration() + 4
    until(lambda: iteration() >= target and are_ready(), START_SECONDS, f"iteration {target}")


def leave_alone(report: Manifest, name: str, seconds: float, *, ours: list[str]) -> list[str]:
    """Measure all pods for a while. Returns the warnings, and what keeps growing in the namespaces of this release."""
    before, since, warnings = restarts(), datetime.now(UTC), {}
    measured: defaultdict[str, list[Manifest]] = defaultdict(list)
    first, begun = iteration(), time.monotonic()
    with step(name, report):
        for number in range(NUM_MEASUREMENTS + 1):
            time.sleep(max(0, begun + seconds * number / NUM_MEASUREMENTS - time.monotonic()))
            warnings |= warning_events(since)  # they expire
            assert restarts() == before, f"containers have restarted: {before} became {restarts()}"
            for pod in before:
                measured[pod].append(usage(pod) | {"iteration": iteration()})
    report[name] = {"iterations": [first, iteration()]}
    faults = [f"warning {name}: {text}" for text in warnings.values()]
    for pod, values in measured.items():
        series = {figure: [value[figure] for value in values] for figure in ("memory_mib", "open_files")}
        if "learner" in pod or "rollout" in pod:  # the others mostly answer polls, at their own pace
            series["cpu_seconds_per_iteration"] = cpu_per_iteration(values)
        growing = judge_growth(report[name], pod, series)
        faults += growing if pod.partition("/")[0] in ours else []
    return faults


def restarts() -> dict[str, int]:
    """The restarts of each pod of job and operator that has not ended, by NAMESPACE/NAME."""
    return {
        f"{namespace}/{pod['metadata']['name']}": sum(c["restartCount"] for c in pod["status"]["containerStatuses"])
        for namespace in (NAMESPACE, SYSTEM)
        for pod in items(namespace, "pods", "status.phase=Running")
        if "deletionTimestamp" not in pod["metadata"]
    }


def warning_events(since: datetime) -> dict[str, str]:
    """The texts of those that have occurred since then, by UID."""
    return {
        event["metadata"]["uid"]: f"{event['involvedObject']['name']}: {event['reason']}: {event.get('message')} "
        f"(count: {event.get('count') or event.get('series', {}).get('count', 1)})"
        for namespace in (NAMESPACE, SYSTEM)
        for event in items(namespace, "events", "type=Warning")
        if last_occurrence(event) >= since
    }


def last_occurrence(event: Manifest) -> datetime:
    """Not the time of its last update: the scheduler adds repetitions to an Event minutes after they occurred."""
    at = event.get("series", {}).get("lastObservedTime") or event.get("lastTimestamp") or event["eventTime"]
    return datetime.fromisoformat(at)


def items(namespace: str, kind: str, selector: str) -> list[Manifest]:
    """The objects of a kind with these fields."""
    listed = run("kubectl", "get", kind, "-n", namespace, f"--field-selector={selector}", "-o", "json")
    return list(json.loads(listed)["items"])


def usage(pod: str) -> Manifest:
    """What usage.py finds in a pod."""
    namespace, name = pod.split("/")
    code = Path(__file__).with_name("usage.py").read_text()
    return dict(json.loads(run("kubectl", "exec", "-n", namespace, name, "--", "python", "-IS", "-c", code)))


def cpu_per_iteration(values: list[Manifest]) -> list[float]:
    """For spans of several measurements, because they fall anywhere within an iteration."""
    return [
        (after["cpu_seconds"] - before["cpu_seconds"]) / max(1, after["iteration"] - before["iteration"])
        for before, after in pairwise(values[:: NUM_MEASUREMENTS // growth.FEWEST_VALUES])
    ]


def judge_growth(report: Manifest, subject: str, series: dict[str, list[float]]) -> list[str]:
    """Note the levels of these figures. Returns those that keep growing."""
    report[subject] = {figure: growth.levels(values) for figure, values in series.items()}
    growing = [figure for figure, values in series.items() if growth.keeps_growing(values, TOLERANCES[figure])]
    return [f"{figure} of {subject} keeps growing: {report[subject][figure]}" for figure in growing]


def judge_records(report: Manifest, run_dir: Path) -> list[str]:
    """Check that each iteration has all its samples, once. Returns a fault if the iterations keep getting longer."""
    lines = [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]
    assert [line["iteration"] for line in lines] == list(range(len(lines))), "an iteration is missing or repeated"
    assert len(lines) > report["after the kills"]["iterations"][1], "the last iterations are missing"
    for line in lines[1:]:
        saved = pq.read_metadata(run_dir / f"samples/{line['iteration']:06}.parquet").num_rows
        assert (saved, line["samples_total"]) == (SAMPLES, SAMPLES * line["iteration"]), (saved, line)
    report |= {"iterations": len(lines) - 1, "samples": lines[-1]["samples_total"]}
    faults = []
    for name in ("after the upgrade", "after the kills"):
        first, last = report[name]["iterations"]
        seconds = [line["seconds"]["total"] for line in lines[first + 1 : last + 1]]
        faults += judge_growth(report[name], "the job", {"seconds_per_iteration": seconds})
    return faults


if __name__ == "__main__":
    main()
