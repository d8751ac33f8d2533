"""Job lifecycles under random events in random order.

happens     the learner fails, succeeds, is given bad input · servers are evicted, images cannot be pulled · children,
            Jobs and pods are deleted by hand · suspend, resume, scaling, changes that are refused · time passes
            · storage, resources and placement are edited · the operator gets other jobDefaults
            · an admission webhook rewrites images and adds a container
operator    looks at once or late, at what is or at what was, is replaced by a new one in the middle · two take turns
always      one gang at a time · nothing is made after the end, which stays the end · no more restarts than
            backoffLimit · the status is one that JSON and the API server take
            · what the job reads back is what its pods and claims have, or its status says why not
in the end  all settles: nothing more to do or to say, and nothing runs that should not
in a queue  admissions, evictions, edits and lost nodes as well; see QueuedLife
messages    are only for people: with every one replaced by nonsense, the operator decides the same
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from cluster_in_memory import use_mirror
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test
from played_kueue import PRIORITY, QUEUE, TIME_LIMIT, Kueue, drain

from gvm_api import env
from gvm_api.progress import Progress
from gvm_api.status import JobStatus
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.decision.objects import is_ready, phase_of, role_of
from gvm_operator.decision.reconcile import desired

TERMINAL = ("Succeeded", "Failed")
BY_HAND = ("ConfigMap", "Deployment", "Job", "NetworkPolicy", "PersistentVolumeClaim", "Pod", "Secret", "Service")
PROGRESS = (
    None,
    Progress(phase="Starting"),
    Progress(phase="Running", iteration=3, max_iterations=20, accuracy=float("nan")),
    Progress(phase="Failed"),
)
ONCE, MANY = ["ReadWriteOnce"], ["ReadWriteMany"]
EDITS = (
    *(("storage", "accessModes", modes) for modes in (None, ONCE, MANY)),
    *(("storage", "size", size) for size in (None, "500Gi")),
    *(("storage", "storageClassName", name) for name in (None, "fast")),
    *(("learner", "nodeSelector", selector) for selector in (None, {"pool": "a"})),
    *(("rollout", "resources", resources) for resources in (None, {"limits": {"memory": "1Gi"}})),
)


class Life(RuleBasedStateMachine):
    """One job's life under one or two operators."""

    def __init__(self, make_cluster: Any, make_operator: Any, make_job: Any, make_pod: Any, num_operators: int) -> None:
        super().__init__()
        self.cluster = make_cluster()
        self.make_operator, self.make_job, self.make_pod = make_operator, make_job, make_pod
        self.operators = [make_operator(self.cluster) for _ in range(num_operators)]
        self.ended = ""
        self.log_at_end = 0
        self.may_have_succeeded: set[int] = set()
        """The attempts whose end neither an operator nor the allocator could tell."""
        self.renewed: list[str] = []
        patch = self.cluster.patch

        def note_renewals(kind: str, namespace: str, name: str, change: Any, **options: Any) -> Any:
            if "containers" in change.get("spec", {}).get("template", {}).get("spec", {}):
                self.renewed.append(name)
            return patch(kind, namespace, name, change, **options)

        self.cluster.patch = note_renewals

    @initialize(
        limit=st.integers(0, 2),
        cleanup=st.sampled_from(["Running", "All", "None"]),
        deadline=st.sampled_from([None, 9000]),
        replicas=st.integers(1, 2),
        num_rounds=st.sampled_from([0, 4]),
        default_modes=st.sampled_from([[], ONCE]),
        existing_modes=st.sampled_from([None, None, ONCE, MANY]),
        has_webhook=st.booleans(),
    )
    def begin(self, limit, cleanup, deadline, replicas, num_rounds, default_modes, existing_modes, has_webhook) -> None:
        if has_webhook:
            self.install_a_webhook()
        policy = {"backoffLimit": limit, "cleanupPolicy": cleanup, "startupDeadlineSeconds": 1200}
        if deadline is not None:
            policy["activeDeadlineSeconds"] = deadline
        self.limit, self.cleanup = limit, cleanup
        self.existing_modes = existing_modes
        if existing_modes:
            self.cluster.add_claim("team", *existing_modes)
        self.change_defaults(default_modes)
        storage = {"existingClaim": "team"} if existing_modes else {}
        self.cluster.apply(self.make_job(runPolicy=policy, learner={"replicas": replicas}, storage=storage))
        for operator in self.operators:
            operator.refresh()
        self.live_on(num_rounds, 0)

    # The operators.

    @rule(which=st.integers(0, 1))
    def look_at_what_was(self, which: int) -> None:
        self.operators[which % len(self.operators)].look()

    @rule(which=st.integers(0, 1))
    def look_at_what_is(self, which: int) -> None:
        self.operators[which % len(self.operators)].refresh().look()

    @rule(num_rounds=st.integers(1, 4), seconds=st.sampled_from([0, 15]))
    def live_on(self, num_rounds: int, seconds: int) -> None:
        for _ in range(num_rounds):
            self.look_at_what_is(0)
            self.cluster.step()
            self.cluster.wait(seconds)

    @rule(which=st.integers(0, 1))
    def replace_the_operator(self, which: int) -> None:
        self.operators[which % len(self.operators)] = self.make_operator(self.cluster).refresh()

    @rule(modes=st.sampled_from([[], ONCE]))
    def change_defaults(self, modes: list[str]) -> None:
        for operator in self.operators:
            operator.settings = replace(operator.settings, job_defaults=JobDefaults(access_modes=modes))

    # The cluster.

    @rule()
    def install_a_webhook(self) -> None:
        self.cluster.webhook = use_mirror

    @rule()
    def step(self) -> None:
        self.cluster.step()

    @rule(seconds=st.sampled_from([1, 9, 30, 300]))
    def wait(self, seconds: int) -> None:
        self.cluster.wait(seconds)

    @rule(progress=st.sampled_from(PROGRESS))
    def report_progress(self, progress: Progress | None) -> None:
        for operator in self.operators:
            operator.progress = progress

    @rule(seconds=st.sampled_from([0, 60]), num_steps=st.integers(0, 2))
    def fail(self, seconds: int, num_steps: int) -> None:
        self.cluster.end("learner", 1, message="out of memory")
        self.cluster.step(num_steps)
        self.cluster.wait(seconds)

    @rule(is_good=st.sampled_from([True, True, True, False]))
    def end(self, is_good: bool) -> None:
        self.cluster.end("learner", 0 if is_good else 1, message="" if is_good else "InvalidInput: no such column")

    @rule(num_steps=st.integers(0, 2))
    def lose_one_of_the_gang(self, num_steps: int) -> None:
        for pod in self.cluster.active_pods("learner")[:1]:
            self.cluster.set_status(pod, {"phase": "Failed", "reason": "Evicted"})
        self.cluster.step(num_steps)

    @rule()
    def evict_servers(self) -> None:
        for pod in self.cluster.active_pods("rollout"):
            self.cluster.set_status(pod, {"phase": "Failed", "reason": "Evicted", "message": "low on memory"})

    @rule(role=st.sampled_from([None, None, "rollout", "allocator", "learner"]))
    def change_luck(self, role: str | None) -> None:
        waiting = {"reason": "ImagePullBackOff", "message": "no such image"}
        stuck = self.make_pod(role, phase="Pending", waiting=waiting)["status"]
        self.cluster.stuck = {role: stuck} if role else {}

    # The user.

    @rule(suspend=st.booleans())
    def suspend_or_resume(self, suspend: bool) -> None:
        self.cluster.suspend(suspend)

    @rule(replicas=st.integers(0, 3))
    def scale(self, replicas: int) -> None:
        self.cluster.edit("rollout", replicas=replicas)  # 0 is refused

    @rule(iterations=st.sampled_from([None, 7]))
    def change_what_is_fixed(self, iterations: int | None) -> None:
        self.cluster.edit("algorithm", maxIterations=iterations)

    @rule(edit=st.sampled_from(EDITS), suspends=st.booleans())
    def edit(self, edit: tuple[str, str, Any], suspends: bool) -> None:
        section, field, value = edit
        if suspends:
            self.cluster.suspend(True)
            self.live_on(3, 0)
        self.cluster.edit(section, **{field: value})
        if suspends:
            self.cluster.suspend(False)

    @rule(kind=st.sampled_from(BY_HAND))
    def delete_by_hand(self, kind: str) -> None:
        # Two operators, one of which knows nothing of it, may both replace a Job: only one operator is ever deployed.
        if kind == "Job" and len(self.operators) > 1:
            return
        for name in [name for name in self.cluster.names(kind) if name != "team"][:1]:
            self.cluster.delete(kind, "default", name)

    # What must hold.

    @invariant()
    def nothing_is_taken_for_an_upgrade(self) -> None:
        assert not self.renewed

    @invariant()
    def one_gang_runs_at_a_time(self) -> None:
        owners = {pod["metadata"]["ownerReferences"][0]["uid"] for pod in self.cluster.active_pods("learner")}
        assert len(owners) <= 1 or len(self.operators) > 1

    @invariant()
    def no_more_gangs_than_allowed(self) -> None:
        status = self.cluster.status() if self.cluster.names("GVMTrainingJob") else {}
        if (failure := status.get("lastFailure", {})).get("reason") == "Vanished" and failure["disruption"]:
            self.may_have_succeeded.add(failure["attempt"])
        limit = self.limit + len(self.may_have_succeeded)
        assert status.get("restarts", 0) <= limit
        allowed = {f"a-learner-{attempt}" for attempt in range(limit + 1)}
        assert {line.split()[-1] for line in self.cluster.log if line.startswith("create Job a-learner")} <= allowed

    @invariant()
    def the_end_is_the_end(self) -> None:
        if not self.cluster.names("GVMTrainingJob"):
            return
        phase = self.cluster.status().get("phase", "")
        if self.ended:
            assert phase == self.ended
            made = [line for line in self.cluster.log[self.log_at_end :] if line.startswith("create")]
            assert not made or len(self.operators) > 1
        elif phase in TERMINAL:
            self.ended, self.log_at_end = phase, len(self.cluster.log)

    @invariant()
    def conditions_do_not_contradict_the_phase(self) -> None:
        if not self.cluster.names("GVMTrainingJob"):
            return
        status = self.cluster.status()
        conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
        assert len(conditions) == len(status.get("conditions", ()))
        assert ("Complete" in conditions) == (status.get("phase") == "Succeeded")
        assert ("Failed" in conditions) == (status.get("phase") == "Failed")
        if self.cluster.condition("Accepted").get("reason") == "InvalidSpec":
            return  # of a job whose record is gone as well, nothing more can be said than that
        assert (conditions.get("LearnerRunning") == "True") <= (status.get("phase") == "Running")
        assert (conditions.get("Suspended") == "True") <= (status.get("phase") in ("Suspended", *TERMINAL))

    @rule()
    def the_job_reads_back_what_its_pods_and_claims_have_or_says_why_not(self) -> None:
        self.live_on(3, 0)
        status, spec, accepted = self.cluster.status(), self.cluster.job()["spec"], self.cluster.condition("Accepted")
        if status["phase"] in TERMINAL or spec.get("suspend") or accepted["status"] == "False":
            return
        storage = spec["storage"]
        claim = self.cluster.objects["PersistentVolumeClaim", "default", storage.get("existingClaim", "a-run")]["spec"]
        actual = {"accessModes": claim["accessModes"]}
        if not self.existing_modes:
            actual |= {
                "size": claim["resources"]["requests"]["storage"],
                "storageClassName": claim.get("storageClassName"),
            }
        for field, value in actual.items():
            assert storage.get(field, value) == value or f"spec.storage.{field}:" in accepted["message"]
        for (kind, _, name), workload in self.cluster.objects.items():
            if kind == "Deployment" or (kind == "Job" and not workload.get("status", {}).get("conditions")):
                role, pod = name.split("-")[1], workload["spec"]["template"]["spec"]
                assert pod.get("nodeSelector") == spec.get(role, {}).get("nodeSelector")
                assert pod["containers"][-1].get("resources") == spec.get(role, {}).get("resources")
                is_tied = "podAffinity" in pod.get("affinity", {})
                assert is_tied == (role != "rollout" and claim["accessModes"] == ONCE)

    def teardown(self) -> None:
        """When nothing happens any more but what should, the job comes to its end and all is quiet."""
        if not self.cluster.names("GVMTrainingJob"):
            return
        self.the_job_reads_back_what_its_pods_and_claims_have_or_says_why_not()
        self.cluster.stuck = {}
        self.cluster.suspend(False)
        self.cluster.edit("rollout", replicas=1)
        self.cluster.edit("algorithm", maxIterations=None)
        for operator in self.operators:
            operator.progress = Progress(phase="Running")
        num_quiet = 0
        for turn in range(60):
            decision = self.operators[turn % len(self.operators)].refresh().look()
            self.cluster.step()
            self.cluster.wait(5)
            phase = self.cluster.status()["phase"]
            if phase == "Running":
                self.cluster.end("learner", 0)
            is_quiet = phase in TERMINAL and (decision.actions, decision.requeue_at) == ((), None)
            num_quiet = num_quiet + 1 if is_quiet else 0
            if num_quiet == 4:
                self.cluster.wait(5 * (59 - turn))
                break
        assert self.cluster.status()["phase"] in TERMINAL
        for operator in self.operators:
            written = self.cluster.status()
            decision = operator.refresh().look()
            assert (decision.actions, decision.requeue_at) == ((), None)
            assert self.cluster.status() == written
        if self.cleanup != "None":
            assert self.cluster.active_pods() == []


def with_nonsense(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: "Wibble; " if key == "message" else with_nonsense(inner) for key, inner in value.items()}
    return [with_nonsense(entry) for entry in value] if isinstance(value, list) else value


class LifeWithoutWords(Life):
    """A life in which no decision may depend on the words of a message."""

    the_job_reads_back_what_its_pods_and_claims_have_or_says_why_not = teardown = lambda _: None

    @initialize(starts_from_job=st.booleans(), num_rounds=st.sampled_from([0, 4, 4]))
    def begin(self, starts_from_job: bool, num_rounds: int) -> None:
        self.limit = 2
        self.cluster.nodes = ["n1", "n2"]
        self.cluster.apply(self.make_job("first"))
        self.cluster.set_status(self.cluster.job("first"), {"phase": "Succeeded"})
        model = {"path": "job://first" if starts_from_job else "m"}
        self.cluster.apply(self.make_job(model=model, runPolicy={"backoffLimit": self.limit}))
        self.live_on(num_rounds, 0)
        self.end_the_copy()
        self.live_on(num_rounds, 0)

    def conditions_do_not_contradict_the_phase(self) -> None:
        """The other lives check this."""

    @invariant()
    def nonsense_leads_to_the_same_actions_and_the_same_status(self) -> None:
        operator = self.make_operator(self.cluster).refresh()
        operator.settings, operator.progress = self.operators[0].settings, self.operators[0].progress
        observed = operator.observed()
        garbled = with_nonsense(observed.job.get("status", {}))
        deaf = replace(observed, job=observed.job | {"status": garbled}, status=JobStatus.model_validate(garbled))
        first, second = (desired(state, operator=operator.settings, token="t") for state in (observed, deaf))
        assert (first.actions, first.requeue_at) == (second.actions, second.requeue_at)
        assert with_nonsense(first.status.model_dump(mode="json")) == with_nonsense(
            second.status.model_dump(mode="json")
        )

    @rule()
    def end_the_copy(self) -> None:
        end = {"exitCode": 0, "message": f"{env.SUCCEEDED}the model of first"}
        for pod in self.cluster.active_pods("model-copy"):
            self.cluster.set_status(pod, self.make_pod(phase="Succeeded", terminated=end)["status"])

    @rule()
    def stop_cleanly(self) -> None:
        saved = Progress(phase="Running", iteration=2, step=8).model_dump_json()
        self.cluster.suspend(True)
        self.cluster.end("learner", 143, message=f"{env.STOPPED}resume after iteration 2{env.SAVED_PROGRESS}{saved}")
        self.live_on(3, 0)

    @rule(is_rolled_back=st.booleans())
    def lose_a_field(self, is_rolled_back: bool) -> None:
        """The operator of today knows spec.sft, so only its own record says that the job has lost that field."""
        accepted = {"type": "Accepted", "status": "False", "reason": "LostFields", "message": "spec.sft: lost, because"}
        job = self.cluster.job()
        job["metadata"]["managedFields"] = [{"fieldsV1": {"f:spec": {"f:sft": {}}}}] if is_rolled_back else []
        if is_rolled_back and self.cluster.status().get("phase") not in TERMINAL:
            others = [each for each in self.cluster.status().get("conditions", ()) if each["type"] != "Accepted"]
            conditions = [*others, accepted | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]
            self.cluster.set_status(job, self.cluster.status() | {"conditions": conditions, "lostFields": ["spec.sft"]})
        self.live_on(2, 0)


OBSTACLES = (
    ("learner", "env", [{"name": "A", "vaule": "b"}], None),
    ("rollout", "replicas", 0, 2),
    ("model", "path", "job://other", "m"),
    ("storage", "existingClaim", "missing", None),
)
"""Section, field, a value with which a job cannot start, and one with which it can."""
LABELS = ((PRIORITY, "low"), (PRIORITY, "high"), (PRIORITY, None), (TIME_LIMIT, "99999"), (QUEUE, "other"))
ROLES = ("learner", "rollout", "allocator")


class QueuedLife(RuleBasedStateMachine):
    """A job in a queue. Events may pile up, and the promises hold whenever the operator has caught up."""

    def __init__(self, make_cluster: Any, make_operator: Any, make_job: Any) -> None:
        super().__init__()
        self.cluster, self.make_job = make_cluster(), make_job
        self.operator = make_operator(self.cluster, serves_queues=True)
        self.kueue = Kueue(self.cluster)
        self.kueue.make("ResourceFlavor", "h100")
        self.kueue.make("WorkloadPriorityClass", "low", value=1)
        self.kueue.make("WorkloadPriorityClass", "high", value=100)
        self.cluster.nodes = ["n1", "n2"]

    @initialize(
        cleanup=st.sampled_from(["Running", "All", "None"]),
        modes=st.sampled_from([ONCE, MANY]),
        has_topology=st.booleans(),
        starts=st.booleans(),
    )
    def begin(self, cleanup: str, modes: list[str], has_topology: bool, starts: bool) -> None:
        self.has_topology = has_topology
        self.cluster.apply(
            self.make_job(runPolicy={"cleanupPolicy": cleanup, "backoffLimit": 30}, storage={"accessModes": modes})
        )
        self.kueue.label(QUEUE, "research")
        self.operator.run(0)
        if starts:
            self.admit(catches_up=True)

    @property
    def has_quota(self) -> bool:
        return "admission" in self.kueue.status and not self.kueue.condition("Finished")

    @rule(catches_up=st.booleans())
    def admit(self, catches_up: bool) -> None:
        if self.cluster.names("Workload") and not self.has_quota and not self.kueue.condition("Finished"):
            self.kueue.admit(with_topology=self.has_topology)
        if catches_up:
            self.catch_up()

    @rule(catches_up=st.booleans())
    def evict(self, catches_up: bool) -> None:
        if self.has_quota:
            self.kueue.evict()
        if catches_up:
            self.catch_up()

    @rule(obstacle=st.sampled_from(OBSTACLES))
    def obstruct(self, obstacle: tuple[str, str, Any, Any]) -> None:
        section, field, value, _ = obstacle
        self.cluster.edit(section, **{field: value})

    @rule()
    def repair(self) -> None:
        self.cluster.suspend(False)
        for section, field, _, value in OBSTACLES:
            self.cluster.edit(section, **{field: value})

    @rule()
    def suspend(self) -> None:
        self.cluster.suspend(True)

    @rule(label=st.sampled_from(LABELS))
    def relabel(self, label: tuple[str, str | None]) -> None:
        self.kueue.label(*label)

    @rule(message=st.sampled_from(["KeyError", "uncorrectable ECC error", "InvalidInput: no", ""]))
    def end_the_learner(self, message: str) -> None:
        self.cluster.end("learner", 1 if message else 0, message=message)

    @rule(is_stale=st.booleans())
    def look_once(self, is_stale: bool) -> None:
        (self.operator if is_stale else self.operator.refresh()).look()
        self.cluster.step()

    @rule(is_drained=st.booleans())
    def a_job_that_loses_its_nodes_queues_again(self, is_drained: bool) -> None:
        self.catch_up()
        if self.cluster.condition("LearnerRunning").get("status") != "True":
            return
        if not is_drained:
            for node in self.cluster.nodes:
                self.cluster.lose_node(node)
        drain(self.cluster, *ROLES)
        for seconds in (0, 400, 2000):
            self.cluster.wait(seconds)
            self.catch_up()
        assert (self.cluster.status()["phase"], self.has_quota) == ("Suspended", False)
        self.cluster.stuck, self.cluster.lost_nodes = {}, {}

    @rule()
    def catch_up(self) -> None:
        self.operator.run(4)
        pods, status = self.cluster.active_pods(), self.cluster.status()
        if not self.has_quota:
            return
        assert self.kueue.condition("Evicted")["status"] == "False", "an evicted job returns its quota"
        assert self.cluster.names("Deployment"), "a job that cannot start holds no quota"
        if status["phase"] not in TERMINAL:
            working = [*filter(is_ready, pods), *(pod for pod in self.cluster.pods() if phase_of(pod) == "Succeeded")]
            can_train = set(map(role_of, working)) == set(ROLES)
            assert (self.kueue.condition("PodsReady").get("status") == "True") == can_train

    @invariant()
    def pods_have_quota(self) -> None:
        assert self.has_quota or not self.cluster.active_pods()

    def teardown(self) -> None:
        """Whatever has happened, the job trains again unless its learner has ended it."""
        if not self.cluster.names("GVMTrainingJob"):
            return
        self.repair()
        for _ in range(3):
            self.cluster.wait(300)
            self.admit(catches_up=True)
        has_ended_itself = self.cluster.condition("Failed").get("reason") == "InvalidInput"
        assert has_ended_itself or self.cluster.status()["phase"] in ("Running", "Succeeded")


def live(make_life: Callable[[], RuleBasedStateMachine], num_lives: int) -> None:
    phases = (Phase.reuse, Phase.generate)  # shrinking a life takes more than five minutes
    limits = settings(max_examples=num_lives, stateful_step_count=30, phases=phases)
    run_state_machine_as_test(make_life, settings=limits)


def test_job_runs_one_gang_at_a_time_and_finishes_under_random_events(
    make_cluster, make_operator, make_job, make_pod
) -> None:
    live(lambda: Life(make_cluster, make_operator, make_job, make_pod, num_operators=1), 25)


def test_job_finishes_under_random_events_with_two_operators(make_cluster, make_operator, make_job, make_pod) -> None:
    live(lambda: Life(make_cluster, make_operator, make_job, make_pod, num_operators=2), 15)


def test_the_same_actions_follow_if_every_message_is_nonsense(make_cluster, make_operator, make_job, make_pod) -> None:
    live(lambda: LifeWithoutWords(make_cluster, make_operator, make_job, make_pod, num_operators=1), 12)


@pytest.mark.parametrize("num_lives", [20, pytest.param(150, marks=pytest.mark.slow)])
def test_a_queued_job_only_holds_quota_that_it_uses(make_cluster, make_operator, make_job, num_lives) -> None:
    live(lambda: QueuedLife(make_cluster, make_operator, make_job), num_lives)
