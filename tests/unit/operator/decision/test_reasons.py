"""Why pods do not run, in Kubernetes' own words.

waiting      image cannot be pulled (both of the kubelet's words) · crash loop with its last exit · config error ·
             creating and initialising are no trouble
terminated   exit code, OOMKilled, last word · code 0 is no trouble · init containers
scheduling   unschedulable · placed since · no condition yet
pod          evicted · shut down with its node
several      the first by name · a gang's failure is what ended first
"""

from typing import Any

import pytest

from gvm_operator.decision.reasons import Trouble, failure, termination_message, trouble


def unschedulable(status: str = "False") -> dict[str, Any]:
    message = "0/3 nodes are available: 3 Insufficient nvidia.com/gpu."
    return {"type": "PodScheduled", "status": status, "reason": "Unschedulable", "message": message}


@pytest.mark.parametrize("word", ["ErrImagePull", "ImagePullBackOff"])
def test_an_image_that_cannot_be_pulled_has_one_reason_and_is_named(make_pod, word: str) -> None:
    pod = make_pod("rollout", phase="Pending", waiting={"reason": word, "message": "manifest unknown"})
    message = 'pod a-rollout-x: image "rollout:1" cannot be pulled: manifest unknown'
    assert trouble([pod]) == Trouble(reason="ImagePullBackOff", message=message)


def test_a_reason_stands_in_for_a_message_that_is_missing(make_pod) -> None:
    pod = make_pod("rollout", phase="Pending", waiting={"reason": "InvalidImageName"})
    pod_trouble = trouble([pod])
    assert pod_trouble == Trouble(
        reason="InvalidImageName", message='pod a-rollout-x: image "rollout:1" cannot be pulled: InvalidImageName'
    )


def test_crash_loop_reports_the_last_termination(make_pod) -> None:
    waiting = {"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting failed container"}
    last = {
        "exitCode": 1,
        "reason": "Error",
        "message": "Traceback (most recent call last):\n  ...\nValueError: no CUDA device",
    }
    pod = make_pod("rollout", waiting=waiting, last=last)
    message = "pod a-rollout-x: Error, exit code 1: ValueError: no CUDA device"
    assert trouble([pod]) == Trouble(reason="CrashLoopBackOff", message=message)
    nothing_known = trouble([make_pod("rollout", waiting=waiting)])
    assert nothing_known == Trouble(
        reason="CrashLoopBackOff", message="pod a-rollout-x: back-off 5m0s restarting failed container"
    )


def test_a_secret_that_is_missing_is_named(make_pod) -> None:
    waiting = {"reason": "CreateContainerConfigError", "message": 'secret "s" not found'}
    pod_trouble = trouble([make_pod(phase="Pending", waiting=waiting)])
    assert pod_trouble == Trouble(reason="CreateContainerConfigError", message='pod a-learner-x: secret "s" not found')


@pytest.mark.parametrize("reason", ["ContainerCreating", "PodInitializing"])
def test_transient_waiting_reason_is_not_a_problem(make_pod, reason: str) -> None:
    assert trouble([make_pod(phase="Pending", waiting={"reason": reason})]) is None


def test_a_container_that_was_killed_for_memory_says_so(make_pod) -> None:
    killed = {"exitCode": 137, "reason": "OOMKilled"}
    assert trouble([make_pod(terminated=killed)]) == Trouble(
        reason="OOMKilled", message="pod a-learner-x: OOMKilled, exit code 137"
    )
    assert trouble([make_pod(terminated={"exitCode": 3})]) == Trouble(
        reason="Error", message="pod a-learner-x: Error, exit code 3"
    )


def test_successful_container_is_not_a_problem(make_pod) -> None:
    done = {"exitCode": 0, "reason": "Completed"}
    assert trouble([make_pod(terminated=done), make_pod(phase="Succeeded", terminated=done), make_pod()]) is None
    assert failure([make_pod(phase="Succeeded", terminated=done)]) is None


def test_an_init_container_counts_as_well(make_pod) -> None:
    state = {"terminated": {"exitCode": 2, "reason": "Error", "message": "no such model"}}
    pod = make_pod(phase="Pending", initContainerStatuses=[{"name": "fetch", "state": state}])
    assert trouble([pod]) == Trouble(reason="Error", message="pod a-learner-x: Error, exit code 2: no such model")


def test_a_pod_without_a_node_says_why(make_pod) -> None:
    pod = make_pod(phase="Pending", conditions=[unschedulable()])
    assert trouble([pod]) == Trouble(
        reason="Unschedulable", message="pod a-learner-x: 0/3 nodes are available: 3 Insufficient nvidia.com/gpu."
    )


@pytest.mark.parametrize(
    "added", ["", ". preemption: 0/3 nodes", ". no new claims to deallocate, preemption: 0/3 nodes", ". not found"]
)
def test_what_the_scheduler_says_of_preemption_is_left_out(make_pod, added: str) -> None:
    message = "0/3 nodes are available: 3 Insufficient nvidia.com/gpu"
    pod_trouble = trouble([make_pod(phase="Pending", conditions=[unschedulable() | {"message": message + added}])])
    assert pod_trouble == Trouble(reason="Unschedulable", message=f"pod a-learner-x: {message}")


def test_a_pod_that_has_a_node_or_has_not_been_looked_at_is_no_trouble(make_pod) -> None:
    assert trouble([make_pod(phase="Pending", conditions=[unschedulable("True")])]) is None
    assert trouble([make_pod(phase="Pending", conditions=[])]) is None
    assert trouble([{"metadata": {"name": "new"}}]) is None


def test_eviction_is_reported_with_the_message_from_the_node(make_pod) -> None:
    pod = make_pod(phase="Failed", containerStatuses=[], reason="Evicted", message="The node was low on memory.")
    expected = Trouble(reason="Evicted", message="pod a-learner-x: The node was low on memory.")
    assert trouble([pod]) == failure([pod]) == expected
    bare = make_pod(phase="Failed", containerStatuses=[])
    assert trouble([bare]) == Trouble(reason="Failed", message="pod a-learner-x: failed")


def test_problem_of_the_first_pod_by_name_is_reported_in_any_order(make_pod) -> None:
    killed = make_pod(name="a-2", terminated={"exitCode": 137, "reason": "OOMKilled"})
    waiting = make_pod(name="a-1", phase="Pending", waiting={"reason": "ErrImagePull"})
    fine = make_pod(name="a-0")
    assert trouble([killed, waiting, fine]) == trouble([fine, waiting, killed])
    assert trouble([killed, waiting, fine]).reason == "ImagePullBackOff"


def test_gang_failure_is_attributed_to_the_pod_that_ended_first(make_pod) -> None:
    def ended(name: str, at: str, code: int, reason: str) -> Any:
        return make_pod(name=name, phase="Failed", terminated={"exitCode": code, "reason": reason, "finishedAt": at})

    cause = ended("a-2", "2026-03-02T12:00:01Z", 137, "OOMKilled")
    victims = [ended("a-0", "2026-03-02T12:00:03Z", 1, "Error"), ended("a-1", "2026-03-02T12:00:02Z", 1, "Error")]
    assert failure([*victims, cause]) == Trouble(reason="OOMKilled", message="pod a-2: OOMKilled, exit code 137")
    untimed = make_pod(name="a-9", phase="Failed", terminated={"exitCode": 1})
    assert failure([untimed, *victims]).message.startswith("pod a-1:")


def test_termination_message_is_the_exception_on_one_line_of_at_most_800_characters(make_pod) -> None:
    frames = '  File "/a.py", line 1, in f\n    g()\n' * 40
    word = f"Traceback (most recent call last):\n{frames}OSError: disk full " + "x" * 5000
    pod_trouble = trouble([make_pod(terminated={"exitCode": 1, "reason": "Error", "message": word})])
    assert pod_trouble.message.startswith("pod a-learner-x: Error, exit code 1: OSError: disk full xxx")
    assert pod_trouble.message.endswith("xxx…")
    assert len(pod_trouble.message) == len("pod a-learner-x: Error, exit code 1: ") + 800


def test_a_termination_message_is_found_by_its_beginning(make_pod) -> None:
    def ended(message: str, code: int = 1) -> Any:
        return make_pod(phase="Failed", terminated={"exitCode": code, "message": message})

    pods = [ended("Traceback"), ended("InvalidInput: no column 'answer'")]
    assert termination_message(pods, "InvalidInput: ") == "no column 'answer'"
    assert termination_message([ended("Traceback: InvalidInput: x")], "InvalidInput: ") is None
    assert termination_message([ended("InvalidInput: x", code=0)], "InvalidInput: ") is None
    assert termination_message([make_pod()], "InvalidInput: ") is None


@pytest.mark.parametrize(
    ("exit_code", "last", "expected"),
    [
        (137, "", "killed by SIGKILL"),
        (1, "no such file\n", "no such file"),
        (137, "OSError: full\n", "OSError: full"),
    ],
)
def test_the_routine_lines_of_a_log_stay_out_of_the_message(make_pod, exit_code: int, last: str, expected: str) -> None:
    log = "ner.loop: iteration 3\n" + "2026-03-02 12:00:00,000 INFO gvm_trainer.loop: iteration 4\n" * 30 + last
    pod = make_pod(terminated={"exitCode": exit_code, "reason": "Error", "message": log})
    assert trouble([pod]).message == f"pod a-learner-x: Error, exit code {exit_code}: {expected}"
