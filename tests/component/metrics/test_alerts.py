"""The chart's alerts under promtool: each fires when it should, with a readable message, and not otherwise.

operator   gone · resync stale · looks that fail
jobs       failed lately · waiting · learner restarting · stalled, in a first iteration too
           diverging: not finite, KL, accuracy, entropy, length · parity · verifier · retries · variance
all        known metrics only · a section each in docs/alerts.md · every one has a case that fires and one that
           does not
"""

import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from dashboards import alert_groups, rules
from needed import HAS_PROMETHEUS, NO_PROMETHEUS

from gvm_metrics.allocator import ALLOCATOR
from gvm_metrics.learner import LEARNER
from gvm_metrics.operator import OPERATOR

ROOT = Path(__file__).parents[3]
JOB = {"namespace": "ml", "job": "a"}
needs_promtool = pytest.mark.skipif(not HAS_PROMETHEUS, reason=NO_PROMETHEUS)


@dataclass(frozen=True)
class Case:
    """Series as promtool writes them, a value a minute, and what is to be at a time."""

    alert: str
    why: str
    series: dict[str, str]
    at: str
    says: str = ""
    """$value as the description prints it; empty where nothing is to fire."""
    labels: dict[str, str] = field(default_factory=lambda: JOB)
    sign: str = ""
    """Which of the alerts of one name."""


def job(metric: str, **more: str) -> str:
    labels = {**JOB, "instance": "10.0.0.1:8000", **more}
    return f"{metric}{{{', '.join(f'{name}={chr(34)}{value}{chr(34)}' for name, value in labels.items())}}}"


RESYNC = 'gvm_operator_last_resync_timestamp_seconds{namespace="gvm-system", pod="operator-1"}'
ERRORS = 'gvm_operator_reconcile_errors_total{namespace="gvm-system", reason="Forbidden"}'
COLLAPSED = job("gvm_job_collapsed")
FAILED, ENDED = job("gvm_job_phase", phase="Failed"), job("gvm_job_completion_time_seconds")
LAST, TOOK = job("gvm_last_iteration_timestamp_seconds"), job("gvm_iteration_seconds")
FAILURES, SAMPLES = job("gvm_verifier_failures_total", cause="error"), job("gvm_samples_total", stage="main")
RATIO, SAVED = job("gvm_variance_ratio", kind="realised"), job("gvm_variance_saved", kind="realised")
OPERATOR_POD = {"namespace": "gvm-system", "pod": "operator-1"}
CASES = (
    Case("GVMOperatorAbsent", "no series", series={}, at="11m", says="-", labels={"namespace": "gvm-system"}),
    Case("GVMOperatorAbsent", "for a moment only", series={}, at="9m"),
    Case("GVMOperatorAbsent", "there", series={RESYNC: "0+60x20"}, at="15m"),
    Case(
        "GVMOperatorAbsent",
        "another release's does not count",
        series={RESYNC.replace("gvm-system", "other"): "0+60x20"},
        at="15m",
        says="-",
        labels={"namespace": "gvm-system"},
    ),
    Case(
        "GVMOperatorResyncStale",
        "listed last at 0",
        series={RESYNC: "0x30"},
        at="15m",
        says="15m 0s",
        labels=OPERATOR_POD,
    ),
    Case("GVMOperatorResyncStale", "listed each minute", series={RESYNC: "0+60x30"}, at="15m"),
    Case("GVMOperatorResyncStale", "late once, then back", series={RESYNC: "0x8 540+60x20"}, at="15m"),
    Case(
        "GVMOperatorReconcileErrors",
        "an error a minute",
        series={ERRORS: "0+1x60"},
        at="40m",
        says="-",
        labels={"namespace": "gvm-system", "reason": "Forbidden"},
    ),
    Case("GVMOperatorReconcileErrors", "one error long ago", series={ERRORS: "0 1x60"}, at="40m"),
    Case("GVMJobCollapsed", "and goes on", series={COLLAPSED: "0x9 1x200"}, at="3h", says="how to go back"),
    Case("GVMJobCollapsed", "and stopped", series={COLLAPSED: "0x9 1x60", ENDED: "_x9 600x60"}, at="12m", says="-"),
    Case("GVMJobCollapsed", "two hours ago", series={COLLAPSED: "0x9 1x200", ENDED: "_x9 600x200"}, at="3h"),
    Case("GVMJobCollapsed", "recovered", series={COLLAPSED: "1x9 0x60"}, at="20m"),
    Case("GVMJobFailed", "failed now", series={FAILED: "0x9 1x60", ENDED: "_x9 600x60"}, at="12m", says="-"),
    Case("GVMJobFailed", "two hours ago", series={FAILED: "0x9 1x200", ENDED: "_x9 600x200"}, at="3h"),
    Case(
        "GVMJobFailed",
        "again, soon after it was created again",
        series={FAILED: "1x99 0x9 1x60", ENDED: "60x99 _x9 6600x60"},
        at="115m",
        says="-",
    ),
    Case(
        "GVMJobFailed",
        "long ago, and the operator was away",
        series={FAILED: "1x99 _x29 1x99", ENDED: "60x99 _x29 60x99"},
        at="200m",
    ),
    Case("GVMJobFailed", "runs", series={job("gvm_job_phase", phase="Running"): "1x60"}, at="30m"),
    Case(
        "GVMJobWaiting",
        "since 0",
        series={job("gvm_job_waiting_since_timestamp_seconds"): "0x60"},
        at="20m",
        says="20m 0s",
    ),
    Case(
        "GVMJobWaiting", "for 10 minutes", series={job("gvm_job_waiting_since_timestamp_seconds"): "600x60"}, at="20m"
    ),
    Case("GVMJobWaiting", "no more", series={job("gvm_job_waiting_since_timestamp_seconds"): "0x14 stale"}, at="20m"),
    Case(
        "GVMLearnerRestarting",
        "three times in an hour",
        series={job("gvm_job_restarts"): "1x20 2x10 3x5 4x60"},
        at="50m",
        says="3",
    ),
    Case("GVMLearnerSilent", "frozen", series={job("gvm_job_learner_silent"): "0x10 1x20"}, at="20m", says="five"),
    Case("GVMJobWithoutServers", "lost", series={job("gvm_job_without_servers"): "0x10 1x9"}, at="19m", says="five"),
    Case("GVMJobWithoutServers", "replaced", series={job("gvm_job_without_servers"): "0x16 1x3 0x9"}, at="20m"),
    Case("GVMLearnerSilent", "briefly", series={job("gvm_job_learner_silent"): "0x18 1x1 0x9"}, at="20m"),
    Case("GVMLearnerRestarting", "once", series={job("gvm_job_restarts"): "3x20 4x60"}, at="50m"),
    Case("GVMLearnerRestarting", "often, but long ago", series={job("gvm_job_restarts"): "0x9 5x200"}, at="2h"),
    Case(
        "GVMLearnerRestarting",
        "a new operator pod",
        series={job("gvm_job_restarts", pod="old"): "3x20 stale", job("gvm_job_restarts", pod="new"): "_x20 3x40"},
        at="50m",
    ),
    Case(
        "GVMJobStalled",
        "iterations of 20 minutes, none for two hours",
        series={LAST: "0x200", TOOK: "1200x200"},
        at="2h",
        says="2h 0m 0s",
    ),
    Case("GVMJobStalled", "five times 20 minutes are not over", series={LAST: "0x200", TOOK: "1200x200"}, at="95m"),
    Case("GVMJobStalled", "short ones have an hour", series={LAST: "0x200", TOOK: "10x200"}, at="55m"),
    Case("GVMJobStalled", "short ones have no more", series={LAST: "0x200", TOOK: "10x200"}, at="66m", says="1h 6m 0s"),
    Case("GVMJobStalled", "the first has an hour", series={LAST: "0x200"}, at="59m"),
    Case("GVMJobStalled", "the first has no more", series={LAST: "0x200"}, at="66m", says="1h 6m 0s"),
    Case("GVMJobStalled", "the learner has ended", series={LAST: "0x60 stale", TOOK: "10x60 stale"}, at="2h"),
    Case(
        "GVMJobDiverging",
        "updates were skipped",
        series={job("gvm_updates_skipped"): "0x9" + " 2" * 9},
        at="12m",
        says="2",
        sign="not finite",
    ),
    Case(
        "GVMJobDiverging",
        "finite",
        series={job("gvm_updates_skipped"): "0x20", job("gvm_grad_norm"): "9x20"},
        at="12m",
        sign="not finite",
    ),
    Case(
        "GVMJobDiverging",
        "KL 0.75",
        series={job("gvm_policy_kl_nats"): "0.01x5 0.75x20"},
        at="15m",
        says="0.75",
        sign="KL divergence",
    ),
    Case("GVMJobDiverging", "KL 0.4", series={job("gvm_policy_kl_nats"): "0.4x20"}, at="15m", sign="KL divergence"),
    Case(
        "GVMJobDiverging",
        "0.8 at best, 0.55 now, on one of two sets",
        series={
            job("gvm_accuracy", set="math"): "0.6x9 0.8x9 0.55x60",
            job("gvm_accuracy", set="code"): "0.3x9 0.4x9 0.35x60",
        },
        at="1h",
        says="25%",
        labels={**JOB, "set": "math"},
        sign="accuracy",
    ),
    Case(
        "GVMJobDiverging", "it rises", series={job("gvm_accuracy", set="math"): "0.1+0.01x60"}, at="1h", sign="accuracy"
    ),
    Case(
        "GVMJobDiverging",
        "0.4 nats before, 0.02 now",
        series={
            job("gvm_entropy_nats"): "0.4x10 0.02x40",
            job("gvm_accept_rate"): "0.3x50",
            job("gvm_reward_mean"): "0.3x50",
        },
        at="40m",
        says="5%",
        sign="entropy",
    ),
    Case(
        "GVMJobDiverging",
        "sure of itself and right",
        series={
            job("gvm_entropy_nats"): "0.4x10 0.02x40",
            job("gvm_accept_rate"): "0.97x50",
            job("gvm_reward_mean"): "0.97x50",
        },
        at="40m",
        sign="entropy",
    ),
    Case(
        "GVMJobDiverging",
        "sure of itself on a plateau",
        series={
            job("gvm_entropy_nats"): "0.9x10 0.02x40",
            job("gvm_accept_rate"): "0.02x5 0.9x5 0.5x40",
            job("gvm_reward_mean"): "0.02x5 0.9x5 0.5x40",
        },
        at="40m",
        sign="entropy",
    ),
    Case(
        "GVMJobDiverging",
        "the chosen prompts stay hard, but all prompts get easier",
        series={
            job("gvm_entropy_nats"): "0.4x10 0.02x40",
            job("gvm_accept_rate"): "0.5x50",
            job("gvm_reward_mean"): "0.5x50",
            job("gvm_reward_mean_uniform"): "0.4x10 0.88x40",
        },
        at="40m",
        sign="entropy",
    ),
    Case(
        "GVMJobDiverging",
        "sure of itself, and has lost what it had learned",
        series={
            job("gvm_entropy_nats"): "0.4x10 0.02x40",
            job("gvm_accept_rate"): "0.1x5 0.5x5 0x40",
            job("gvm_reward_mean"): "-0.8x5 0x5 -1x40",
        },
        at="40m",
        says="5%",
        sign="entropy",
    ),
    Case(
        "GVMJobDiverging",
        "four of five samples go on to the end",
        series={job("gvm_truncated_fraction"): "0.1x10 0.8x40"},
        at="40m",
        says="80%",
        sign="length",
    ),
    Case("GVMJobDiverging", "a third does", series={job("gvm_truncated_fraction"): "0.33x50"}, at="40m", sign="length"),
    Case(
        "GVMParityLost",
        "0.09 of 0.1",
        series={job("gvm_parity_mean_abs_nats"): "0.09x20", job("gvm_parity_tolerance_nats"): "0.1x20"},
        at="5m",
        says="90%",
    ),
    Case(
        "GVMParityLost",
        "0.02 of 0.1",
        series={job("gvm_parity_mean_abs_nats"): "0.02x20", job("gvm_parity_tolerance_nats"): "0.1x20"},
        at="5m",
    ),
    Case(
        "GVMVerifierFailing",
        "10 % of the samples, by two causes",
        series={
            job("gvm_verifier_failures_total", cause="timeout"): "0+3x90",
            job("gvm_verifier_failures_total", cause="error"): "0+7x90",
            job("gvm_samples_total", stage="pilot"): "0+40x90",
            job("gvm_samples_total", stage="main"): "0+60x90",
        },
        at="80m",
        says="10%",
    ),
    Case(
        "GVMVerifierFailing",
        "10 % of an iteration, two hours into the next one",
        series={FAILURES: "0x180 400x180", SAMPLES: "0x180 4000x180"},
        at="5h",
        says="10%",
    ),
    Case(
        "GVMVerifierFailing",
        "the next long iteration was fine",
        series={FAILURES: "0x180 400x360", SAMPLES: "0x180 4000x180 8000x179"},
        at="8h",
    ),
    Case(
        "GVMVerifierFailing",
        "the learner has ended",
        series={FAILURES: "0x180 400x30 stale", SAMPLES: "0x180 4000x30 stale"},
        at="5h",
    ),
    Case(
        "GVMVerifierFailing",
        "2 %",
        series={
            job("gvm_verifier_failures_total", cause="error"): "0+2x90",
            job("gvm_samples_total", stage="main"): "0+100x90",
        },
        at="80m",
    ),
    Case(
        "GVMVerifierFailing",
        "nothing drawn",
        series={
            job("gvm_verifier_failures_total", cause="error"): "0x90",
            job("gvm_samples_total", stage="main"): "0x90",
        },
        at="80m",
    ),
    Case(
        "GVMRequestRetries",
        "two a minute",
        series={
            job("gvm_retries_total", target="rollout"): "0+2x120",
            job("gvm_retries_total", target="allocator"): "0x120",
        },
        at="100m",
        says="60",
        labels={**JOB, "target": "rollout"},
    ),
    Case(
        "GVMRequestRetries",
        "100 at once, after a restart",
        series={job("gvm_retries_total", target="rollout"): "0x9 100x120"},
        at="45m",
    ),
    Case(
        "GVMVarianceNotSaved",
        "1.25 for hours, with an iteration that was not measured",
        series={job("gvm_variance_ratio", kind="realised"): "1.25x100" + " NaN" * 5 + " 1.25x300"},
        at="6h",
        says="125%",
    ),
    Case(
        "GVMVarianceNotSaved",
        "below 1 but for one bad iteration",
        series={job("gvm_variance_ratio", kind="realised"): "0.6x100 7x20 0.6x300"},
        at="4h",
    ),
    Case(
        "GVMVarianceNotSaved",
        "one bad iteration of four hours",
        series={RATIO: "0.6x100 2x240", SAVED: "0.4x100 0.26x240", job("gvm_iteration"): "20x100 21x240"},
        at="5h30m",
    ),
    Case(
        "GVMVarianceNotSaved",
        "a bad first iteration of four hours",
        series={RATIO: "2x240", SAVED: "-1x240", job("gvm_iteration"): "1x240"},
        at="3h",
    ),
    Case(
        "GVMVarianceNotSaved",
        "ten bad iterations of four hours",
        series={RATIO: "1.25x240", SAVED: "-0.3x240", job("gvm_iteration"): "10x240"},
        at="3h",
        says="125%",
    ),
    Case(
        "GVMVarianceNotSaved",
        "the job is over",
        series={job("gvm_variance_ratio", kind="realised"): "1.25x100 stale"},
        at="2h45m",
    ),
    Case(
        "GVMVarianceNotSaved",
        "predicted does not count",
        series={job("gvm_variance_ratio", kind="predicted"): "1.25x400"},
        at="6h",
    ),
)


def described(rule: dict[str, Any], case: Case) -> dict[str, str]:
    """The annotations with labels and value filled in."""
    texts = {
        name: re.sub(r"{{ \$labels\.(\w+) }}", lambda at: case.labels[at[1]], text)
        for name, text in rule["annotations"].items()
    }
    return {name: re.sub(r"{{ [^}]*\$value[^}]*}}", case.says, text) for name, text in texts.items()}


def rule_of(case: Case) -> dict[str, Any]:
    (rule,) = (r for r in rules() if r["alert"] == case.alert and r["labels"].get("sign", "") == case.sign)
    return rule


@needs_promtool
@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.alert} {case.sign} {case.why}")
def test_an_alert_fires_when_it_should(case: Case, tmp_path: Path) -> None:
    rule = rule_of(case)
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "one", "rules": [rule]}]}))
    firing = []
    if case.says:
        firing = [{"exp_labels": {**case.labels, **rule["labels"]}, "exp_annotations": described(rule, case)}]
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in case.series.items()],
        "alert_rule_test": [{"eval_time": case.at, "alertname": case.alert, "exp_alerts": firing}],
    }
    content = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": [test]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump(content))
    done = subprocess.run(
        ["promtool", "test", "rules", "test.yaml"], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stdout + done.stderr


@needs_promtool
def test_promtool_accepts_the_rules(tmp_path: Path) -> None:
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump({"groups": alert_groups()}))
    done = subprocess.run(["promtool", "check", "rules", str(file)], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(list(rules()))} rules found" in done.stdout


@pytest.mark.parametrize("rule", rules(), ids=lambda rule: f"{rule['alert']} {rule['labels'].get('sign', '')}")
def test_every_alert_has_a_case_that_fires_and_one_that_does_not(rule: dict[str, Any]) -> None:
    cases = [case for case in CASES if rule_of(case) is rule]
    assert {bool(case.says) for case in cases} == {True, False}


def test_alerts_use_only_existing_metrics() -> None:
    known = {family.name: family for family in (*LEARNER, *ALLOCATOR, *OPERATOR)}
    for rule in rules():
        named = set(re.findall(r"\bgvm_\w+", rule["expr"]))
        assert named, rule["alert"]
        assert named <= known.keys(), rule["alert"]
        labels = {label for name in named for label in known[name].labels} | {"namespace", "pod"}
        assert set(re.findall(r"\$labels\.(\w+)", str(rule["annotations"]))) <= labels, rule["alert"]


def test_every_alert_has_its_section_and_its_row_in_the_page_about_alerts() -> None:
    alerts = list(dict.fromkeys(rule["alert"] for rule in rules()))
    page = (ROOT / "docs/alerts.md").read_text()
    sections = dict(re.findall(r"^## (\w+)\n\n(.+?)\n(?=\n##|\Z)", page, flags=re.MULTILINE | re.DOTALL))
    assert list(sections) == alerts
    assert all(len(text) > 150 for text in sections.values())
    listed = re.findall(r"^\| (GVM\w+) \| ([\w, ]+) \|", page, flags=re.MULTILINE)
    severities = {alert: [r["labels"]["severity"] for r in rules() if r["alert"] == alert] for alert in alerts}
    assert listed == [(alert, ", ".join(dict.fromkeys(severities[alert]))) for alert in alerts]
