"""The learner's reports in the status: final figures, and errors of the reward, environment and mirror."""

from dataclasses import replace

import pytest
from job_lives import DONE, WORKING, start

from gvm_api import env
from gvm_api.finding import Finding
from gvm_operator.decision import events
from gvm_operator.decision.reconcile import desired
from gvm_trainer.process.termination import leave_result


def test_the_final_figures_come_from_the_learner_if_the_allocator_cannot_be_asked(
    cluster, operator, make_job, tmp_path, monkeypatch
):
    monkeypatch.setenv(env.TERMINATION_LOG, str(tmp_path / "log"))
    leave_result(DONE.model_copy(update={"message": "界" * 9000, "unjudged_message": "界" * 9000}))
    start(cluster, operator, make_job)
    cluster.end("learner", message=(tmp_path / "log").read_bytes()[-4096:].decode())
    operator.run(1)
    assert (cluster.status()["message"], cluster.status()["progress"]["iteration"]) == (
        "20 iterations, accuracy 0.900",
        20,
    )


@pytest.mark.parametrize("message", ["", f'{env.SUCCEEDED}{{"phase": "Succ'])
def test_old_figures_are_never_given_as_the_result(cluster, operator, make_job, message):
    start(cluster, operator, make_job, algorithm={"maxIterations": 20})
    cluster.end("learner", message=message)
    cluster.step()
    cluster.wait(31)
    operator.run(1)
    status = cluster.status()
    assert (status["phase"], status["progress"]["summary"]) == ("Succeeded", "?/20")
    assert "final figures are unknown" in status["message"]
    assert (status.get("accuracy"), status["progress"].get("accuracy")) == (None, None)


def test_a_rejected_token_is_a_warning_although_an_old_report_is_known(cluster, operator, make_job):
    start(cluster, operator, make_job)
    observed = replace(operator.observed(), progress_error="HTTP 401")
    status = desired(observed, operator=operator.settings, token="t").status
    (event,) = events.transitions(observed.status, status)
    assert (status.phase, event.type, event.reason) == ("Running", "Warning", "ProgressUnknown")
    assert status.message.endswith("cannot be read from the allocator: HTTP 401")


@pytest.mark.parametrize("kind", ["RewardJudging", "EnvironmentWorking", "Mirrored"])
def test_component_error_is_a_condition_with_its_message_until_it_recovers(cluster, operator, make_job, kind):
    start(cluster, operator, make_job)
    words = "raised\nKeyError: '{x}' " + "flood " * 10**5
    operator.progress = WORKING.model_copy(update={"troubles": {kind: words, "Failed": "x"}, "message": words})
    operator.run(1)
    condition = cluster.condition(kind)
    assert (condition["status"], cluster.status()["phase"], cluster.condition("Failed")) == ("False", "Running", {})
    assert condition["message"].startswith("raised KeyError: '{x}' flood")
    assert len(condition["message"]) <= 1000
    assert [event["reason"] for event in cluster.events if event["type"] == "Warning"] == [condition["reason"]]
    operator.progress = WORKING.model_copy(update={"troubles": {kind: ""}})
    operator.run(1)
    assert cluster.condition(kind)["status"] == "True"


CUT_OFF = Finding(reason="CutOff", summary="all are cut off", evidence="64 were", advice="Allow more", example="'Hi'")


def test_findings_are_a_condition_and_an_event_until_they_end(cluster, operator, make_job):
    start(cluster, operator, make_job)
    assert "Learning" not in [condition["type"] for condition in cluster.status()["conditions"]]
    operator.progress = WORKING.model_copy(update={"findings": (CUT_OFF,)})
    operator.run(2)
    condition = cluster.condition("Learning")
    assert (condition["status"], condition["message"]) == ("False", "All are cut off: 64 were. Allow more.")
    assert cluster.status()["message"].endswith("; warning: all are cut off")
    assert cluster.condition("Ready")["status"] == "True"
    assert [event["reason"] for event in cluster.events if event["type"] == "Warning"] == ["CutOff"]
    operator.progress = WORKING
    operator.run(1)
    assert cluster.condition("Learning")["status"] == "True"
    assert "warning" not in cluster.status()["message"]


def test_the_last_findings_stand_next_to_the_result(cluster, operator, make_job, tmp_path, monkeypatch):
    monkeypatch.setenv(env.TERMINATION_LOG, str(tmp_path / "log"))
    leave_result(DONE.model_copy(update={"findings": (CUT_OFF,)}))
    start(cluster, operator, make_job)
    cluster.end("learner", message=(tmp_path / "log").read_text())
    operator.run(1)
    assert cluster.status()["message"] == "20 iterations, accuracy 0.900; warning: all are cut off"
    assert cluster.condition("Learning")["reason"] == "CutOff"


def test_every_warning_of_the_learner_is_an_event_and_the_last_one_a_condition(cluster, operator, make_job):
    start(cluster, operator, make_job)
    for message in ("a checkpoint is damaged", "updates were skipped"):
        operator.progress = WORKING.model_copy(update={"message": message})
        operator.run(2)
        assert cluster.condition("LearnerWarning")["message"] == message
    assert [event["type"] for event in cluster.events if event["reason"] == "LearnerWarning"] == ["Warning"] * 2


def test_a_job_that_succeeds_has_uploaded_everything(cluster, operator, make_job):
    start(cluster, operator, make_job)
    operator.progress = WORKING.model_copy(update={"troubles": {"Mirrored": "HTTP 503"}})
    operator.run(1)
    cluster.end("learner", message=env.SUCCEEDED + DONE.model_dump_json())
    operator.run(1)
    assert (cluster.status()["phase"], cluster.condition("Mirrored")["status"]) == ("Succeeded", "True")
