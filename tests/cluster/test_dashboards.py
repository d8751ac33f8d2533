"""The fleet's and the operator's dashboards on a real operator, scraped by a real Prometheus: no empty panel.

One job runs, one waits, one has failed, one is paused; the operator meets a conflict. What the fleet's dashboard takes
from learners is tested on a real run (tests/smoke).
"""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from dashboards import Watched, board, rules
from prometheus_client import start_http_server
from tools.dashboards.substitution import targets

from gvm_api import env
from gvm_metrics.learner import LEARNER
from gvm_metrics.registry import Registry

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
GPUS = {
    "rollout": {"resources": {"limits": {"nvidia.com/gpu": 4}}},
    "learner": {"processesPerNode": 8, "resources": {"limits": {"nvidia.com/gpu": 8}}},
}


@dataclass(frozen=True, kw_only=True)
class Scene(Watched):
    """A namespace with jobs in four phases, as Prometheus saw it."""

    namespace: str

    def now(self, expr: str, *labels: str) -> dict[tuple[str, ...], float]:
        """Values at the end, by these labels."""
        series = self.series(expr, is_instant=True)
        return {tuple(each["metric"].get(x, "") for x in labels): float(each["values"][0][1]) for each in series}


def conflicts(bench: Any, operator: Any) -> float:
    """Change a job and its pods so fast that the operator's view of it is old; how many errors it has met by then."""
    (pod, *_) = bench.live_pods("waits", "rollout")
    for number in range(20):
        bench.cluster.patch("GVMTrainingJob", bench.namespace, "waits", {"metadata": {"labels": {"n": str(number)}}})
        bench.set_pod(pod, conditions=[{"type": "Ready", "status": str(number % 2 == 0)}])
    return operator.metrics().get('gvm_operator_reconcile_errors_total{reason="Conflict"}', 0.0)


@pytest.fixture
def scene(
    bench: Any,
    operator: Any,
    allocator: Any,
    wait: Callable[..., Any],
    tmp_path: Path,
    run_prometheus: Callable[..., AbstractContextManager[Any]],
) -> Iterator[Scene]:
    target = {"targets": [f"127.0.0.1:{operator.metrics_port}"], "labels": {"namespace": "gvm-system", "pod": "one"}}
    with run_prometheus(tmp_path, [{"job_name": "o", "honor_labels": True, "static_configs": [target]}]) as prometheus:
        wait(lambda: prometheus.ask("query", query="up == 1")["result"], what="Prometheus has found the operator")
        start = time.time()
        bench.apply("runs", "waits", spec=GPUS)
        bench.apply("fails", spec={**GPUS, "runPolicy": {"backoffLimit": 0}})
        bench.apply("rests", spec={**GPUS, "suspend": True})
        allocator.start("fails")
        allocator.report("fails", phase="Running", maxIterations=20, evalReward={"mean": 1})  # its reward is graded
        bench.run_all("fails")
        wait(lambda: bench.status("fails").get("progress", {}).get("evalReward"))
        allocator.start("runs")
        allocator.report(
            "runs", phase="Running", iteration=3, maxIterations=20, step=12, accuracy=0.61, evalReward={"mean": 2}
        )
        bench.run_all("runs")
        bench.until_phase("runs", "Running")
        bench.until_phase("fails", "Running")
        bench.end_learner("fails", exit_code=1, message="out of luck")
        bench.until_phase("fails", "Failed")
        bench.until_phase("rests", "Suspended")
        wait(lambda: bench.status("runs")["progress"].get("accuracy") == 0.61)
        bench.wait_for_pods("waits", "rollout", 2)
        first = wait(lambda: conflicts(bench, operator), what="the operator meets a conflict")
        time.sleep(2)  # the first makes the series; a rate needs it to rise
        wait(lambda: conflicts(bench, operator) > first, what="the operator meets another conflict")
        for number in range(8):  # a full listing, and some scrapes in which there is something to do
            allocator.report(
                "runs",
                phase="Running",
                iteration=3,
                maxIterations=20,
                step=12 + number,
                accuracy=0.61,
                evalReward={"mean": 2},
            )
            time.sleep(1)
        bench.until_phase("waits", "Pending")
        yield Scene(
            prometheus=prometheus,
            start=start,
            end=time.time(),
            variables={"namespace": ".*"},
            namespace=bench.namespace,
        )


def check_jobs(scene: Scene, table: dict[str, str]) -> None:
    """The table of jobs; its queries by their letter."""
    namespace, everybody = scene.namespace, ("runs", "waits", "fails", "rests")
    assert scene.now(table["A"], "namespace", "job", "phase", "policy") == {
        (namespace, "runs", "Running", "gvm_auto"): 1,
        (namespace, "waits", "Pending", "gvm_auto"): 1,
        (namespace, "fails", "Failed", "gvm_auto"): 1,
        (namespace, "rests", "Suspended", "gvm_auto"): 1,
    }
    assert scene.now(table["B"], "job") == {(name,): 3 * (name == "runs") for name in everybody}
    assert scene.now(table["D"], "job") == {("runs",): 0.61}, "the others have no accuracy yet"
    ran = scene.now(table["F"], "job")
    assert 5 < ran["runs",] < scene.view.seconds + 1  # stamps are whole seconds
    assert ran["fails",] < ran["runs",], "it has ended"
    assert scene.now(table["G"], "job") == {(name,): 16 * (name in ("runs", "waits")) for name in everybody}


def check_waiting(scene: Scene, waiting: str, hours: str) -> None:
    """The table of jobs that wait, and the GPU-hours that one of them has asked for."""
    since = scene.now(waiting, "job", "phase")
    assert since.keys() == {("waits", "Pending")}
    assert 5 < since["waits", "Pending"] < scene.view.seconds + 1
    # GPUs are counted at each full minute, and Prometheus carries the last scrape forward to the next one.
    next_minute = 60 * (scene.end // 60 + 1) + 1
    one_minute = replace(scene, start=next_minute - 60, end=next_minute)
    assert one_minute.now(hours, "job")["waits",] == pytest.approx(16 / 60)


def check_alerts(scene: Scene) -> None:
    """A job has failed, and there were conflicts; nothing else is wrong."""
    firing = {rule["alert"]: scene.now(rule["expr"], "namespace", "job", "reason") for rule in rules()}
    assert firing.pop("GVMJobFailed") == {(scene.namespace, "fails", ""): 1}
    assert firing.pop("GVMOperatorReconcileErrors").keys() == {("gvm-system", "", "Conflict")}
    assert {alert: series for alert, series in firing.items() if series} == {}


def check_variables_and_annotations(scene: Scene, dashboard: dict[str, Any]) -> None:
    for variable in (each for each in dashboard["templating"]["list"] if each["type"] == "query"):
        assert variable["query"]["query"] == "label_values(gvm_job_phase, namespace)"
        assert scene.prometheus.ask("label/namespace/values", **{"match[]": "gvm_job_phase"}) == [scene.namespace]
    for annotation in dashboard["annotations"]["list"]:
        assert {each["metric"]["job"] for each in scene.series(annotation["expr"])} <= {"fails"}


def test_no_panel_of_the_fleet_s_and_the_operator_s_dashboards_is_empty(scene: Scene) -> None:
    fleet = [each for each in targets(board("fleet")) if re.search(r"\bgvm_(job|operator)_", each.expr)]
    operator = list(targets(board("operator")))
    assert (len(fleet) > 20, len(operator) > 10) == (True, True)
    assert (
        scene.without_numbers(each for each in fleet if each.panel not in ("GPU-hours by job", "Jobs in trouble")) == []
    )
    assert scene.without_numbers(operator) == []

    panels = {each.panel: each.expr for each in fleet}
    check_jobs(scene, {each.ref_id: each.expr for each in fleet if each.panel == "Jobs"})
    check_waiting(scene, panels["Waiting jobs"], panels["GPU-hours by job"])
    assert scene.now(panels["Phases"], "job") == {("runs",): 3, ("waits",): 1, ("fails",): 6, ("rests",): 4}
    check_alerts(scene)
    for name in ("fleet", "operator"):
        check_variables_and_annotations(scene, board(name))


LAST_SCRAPE = {
    ("gvm_iteration",): 2,
    ("gvm_max_iterations",): 3,
    ("gvm_iteration_seconds",): 9.5,
    ("gvm_accuracy", "heldout"): 0.563,
    ("gvm_eval_reward", "heldout"): -4,
    ("gvm_stage", "train"): 1,
    ("gvm_finding", "SameAnswer"): 1,
    ("gvm_lever_choice", "baseline", "fitted"): 1,
    ("gvm_cost_tokens", "generation"): 100,
}
"""What a learner last shows to Prometheus: it exits before its final evaluation is scraped."""


def headline(prometheus, name, dashboard="training", namespace=".*"):
    """What the panels with a single value show now: a word, or a number for each query."""
    now, shown = time.time(), {}
    watched = Watched(prometheus=prometheus, start=now - 600, end=now, variables={"namespace": namespace, "job": name})
    for target in targets(board(dashboard)):
        for series in watched.series(target.expr, is_instant=True) if target.is_instant else ():
            is_word = target.panel in ("Phase", "Stage", "Findings", "Baseline")
            value = series["metric"][target.legend.strip("{}")] if is_word else float(series["values"][0][1])
            shown.setdefault(target.panel, []).append(value)
    return shown


@pytest.fixture
def learner():
    """The metrics of learners, and the port that serves them."""
    registry = Registry(LEARNER)
    server, _ = start_http_server(0, "127.0.0.1", registry.prometheus)
    yield registry, server.server_port
    server.shutdown()
    server.server_close()


def test_the_headline_values_are_those_of_the_status(
    bench, operator, allocator, learner, wait, tmp_path, run_prometheus
):
    def check(name, phase, *, accuracy, time_left):
        wait(lambda: bench.status(name)["progress"].get("accuracy") == accuracy)
        progress = bench.until_phase(name, phase)["progress"]
        expected = {
            "Phase": [phase],
            "Iteration": [progress["iteration"], progress["maxIterations"]],
            "Accuracy": [progress["accuracy"]],
            "Held-out reward": [progress["evalReward"]["mean"]],
            "Stage": ["train"],
            "Findings": ["SameAnswer"],
            "Baseline": ["fitted"],
            "Cost so far": [1],
        } | ({} if time_left is None else {"Time left": [time_left]})
        wait(lambda: headline(prometheus, name, namespace=bench.namespace) == expected, what=str(expected))

    registry, port = learner
    addresses = [{"targets": [f"127.0.0.1:{each}" for each in (port, operator.metrics_port)]}]
    running = {"phase": "Running", "iteration": 2, "maxIterations": 3, "step": 8}
    result = running | {"phase": "Succeeded", "iteration": 3, "accuracy": 0.792, "evalReward": {"mean": -1}}
    with run_prometheus(tmp_path, [{"job_name": "o", "honor_labels": True, "static_configs": addresses}]) as prometheus:
        for name, exit_code, message in (("fails", 1, "no luck"), ("ends", 0, env.SUCCEEDED + json.dumps(result))):
            for (metric, *labels), value in LAST_SCRAPE.items():
                registry.set(metric, value, bench.namespace, name, *labels)
            bench.apply(name, spec={"algorithm": {"maxIterations": 3}, "runPolicy": {"backoffLimit": 0}})
            allocator.start(name)
            allocator.report(name, **running, accuracy=0.563, evalReward={"mean": -4})
            bench.run_all(name)
            check(name, "Running", accuracy=0.563, time_left=9.5)
            for metric, *labels in LAST_SCRAPE:
                registry.remove(metric, bench.namespace, name, *labels)
            bench.end_learner(name, exit_code=exit_code, message=message)
        wait(lambda: not prometheus.ask("query", query="gvm_iteration")["result"])
        check("fails", "Failed", accuracy=0.563, time_left=None)
        check("ends", "Succeeded", accuracy=0.792, time_left=0)
        assert headline(prometheus, "", "fleet")["Failed"] == [1]

        bench.kubectl("delete", "gvmjobs", "--all")
        wait(lambda: not prometheus.ask("query", query="gvm_job_phase")["result"])
        assert headline(prometheus, "", "fleet")["Failed"] == [0]
        assert headline(prometheus, "ends", namespace=bench.namespace)["Accuracy"] == [0.792]
