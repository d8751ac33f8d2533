"""Jobs with retired fields and values on a real API server: stored ones go on, and new ones are refused."""

import json

from job_cases import RETIRED_SPECS

OF_0_12_0 = {
    "model": {"chatTemplateArgs": {}},
    "algorithm": {"name": "grpo", "baseline": "token", "partialCredit": True},
    "allocation": {"policy": "gvm_select", "schedule": "sequential", "cost": "generated"},
}


def test_a_new_job_is_refused_with_the_replacement_unless_it_only_has_former_defaults(bench):
    for spec, words in RETIRED_SPECS:
        assert bench.is_refused("new", spec, naming=words), spec
    bench.apply("exported", spec={"model": {"chatTemplateArgs": {}}, "allocation": {"schedule": "sequential"}})
    bench.apply("paper", spec={"allocation": {"policy": "gvm_paper", "schedule": "two_stage"}})


def test_a_stored_job_runs_with_the_successors_and_can_be_suspended_and_applied_again(
    bench, drop_rules, start_operator, wait
):
    upgrade, specs = drop_rules(), {"running": OF_0_12_0, "suspended": OF_0_12_0 | {"suspend": True}}
    accepted = {
        "type": "Accepted",
        "status": "True",
        "reason": "Accepted",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    for name, spec in specs.items():
        bench.apply(name, spec=spec)
        status = json.dumps({"status": {"conditions": [accepted]}})
        bench.kubectl("patch", "gvmjob", name, "--subresource=status", "--type=merge", "-p", status)
    bench.apply("unseen", spec=OF_0_12_0)
    upgrade()
    start_operator()

    assert "gvm_select is retired; set" in bench.until_condition("unseen", "Accepted", status="False")["message"]
    bench.until_phase("suspended", "Suspended")
    wait(lambda: bench.has_all_objects("running") and bench.status("running").get("startTime"))
    assert "the run continues with policy: gvm_auto" in bench.condition("running", "Accepted")["message"]
    job_file = bench.kubectl("get", "configmap", "running-job", "-o", "jsonpath={.data}")
    assert all(line in job_file for line in ("policy: gvm_auto", "samplesPerPrompt: 0.25", "baseline: weighted"))

    bench.apply("running", spec=OF_0_12_0)
    bench.patch("running", {"suspend": True})
    bench.until_phase("running", "Suspended")
    assert bench.condition("running", "Accepted")["status"] == "True"
