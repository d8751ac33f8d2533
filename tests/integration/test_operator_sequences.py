"""What a user does to jobs in sequence: the operator on a cluster in memory, and the real learner in the lab.

Each claim is a folder. The truth is which job's learner gave which weights to the sampler.
"""

import copy
import random
import tempfile
from collections import defaultdict
from pathlib import Path

import pytest
import yaml
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from tests.support.job_files import set_fields
from tests.support.sequences import project
from tests.support.sequences.commands import gvm, learner_pod

from gvm_api import env
from gvm_api.load import validate_job
from gvm_api.spec import KIND
from gvm_cli.records.run import read_run
from gvm_operator.children.defaults import JobDefaults
from gvm_runs.adjustments import LEARNING_RATE, requests_for

CLAIM = ("PersistentVolumeClaim", "default", "a-run")
RATE, LENGTH = "learner.learningRate", "algorithm.maxIterations"


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def settings_of(spec):
    return spec["algorithm"]["name"], spec["learner"]["learningRate"]


class User:
    def __init__(self, seed=0, settings=()):
        storage = {"storage.claimRetentionPolicy": "Retain", "storage.keepLast": 1 + seed % 2}
        project.write_project(Path(), {LENGTH: 1} | storage | dict(settings))
        self.spec = yaml.safe_load(Path("job.yaml").read_text())["spec"]
        self.random, self.cluster = random.Random(seed), FakeCluster()
        self.operator = FakeOperator(self.cluster)
        self.started, self.is_resumed = None, False
        self.trained = defaultdict(dict)
        """By run directory and iteration, the settings and the weights."""

    @property
    def run_dir(self):
        return Path(self.cluster.get(*CLAIM)["metadata"]["uid"], "a")

    def apply(self):
        job = new_job(**self.spec)
        if self.is_resumed:
            job["metadata"]["annotations"] = requests_for(
                validate_job(new_job(**self.started or self.spec)), [LEARNING_RATE]
            )
        self.cluster.apply(job)
        self.started = self.started or copy.deepcopy(self.spec)
        self.operator.run(4)

    def edit(self):
        changes = [
            {RATE: self.random.choice([0.01, 0.02])},
            {"algorithm.name": "raftpp" if self.spec["algorithm"]["name"] == "grpo" else "grpo"},
            {LENGTH: self.spec["algorithm"]["maxIterations"] + 1},
        ]
        for change in self.random.sample(changes, self.random.randint(1, 2)):
            set_fields(self.spec, change)

    def delete(self):
        self.cluster.delete(KIND, "default", "a")
        self.cluster.step(2)
        self.started, self.is_resumed = None, False

    def delete_claim(self):
        self.delete()
        self.cluster.delete(*CLAIM)

    def apply_again(self, changes=()):
        set_fields(self.spec, dict(changes))
        self.delete()
        self.apply()

    def resume(self, changes=()):
        """As `gvm resume` creates the job again, which asks for its learning rate."""
        set_fields(self.spec, dict(changes))
        self.delete()
        self.is_resumed = True
        self.apply()

    def change_defaults(self):
        defaults = JobDefaults(node_selector={"pool": self.random.choice("abc")})
        self.operator = FakeOperator(self.cluster, job_defaults=defaults)
        self.operator.run(1)

    def run_learner(self):
        """Returns the status and the weights. A learner that fails must leave the run as it was."""
        before = self.files()
        message, weights = learner_pod(
            self.cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"], self.run_dir
        )
        self.cluster.end("learner", int(message.startswith(env.INVALID_INPUT)), message=message)
        self.operator.run(4)
        assert self.cluster.status()["phase"] == "Succeeded" or self.files() == before
        return self.cluster.status(), weights

    def files(self):
        files = (file for file in self.run_dir.rglob("*") if file.is_file() and ".sqlite" not in file.name)
        return {file: file.read_bytes() for file in files}

    def finish(self):
        if not self.cluster.active_pods("learner"):
            self.apply_again()
        trained, settings = self.trained[self.run_dir], settings_of(self.started)
        done, length = max(trained, default=0), self.started["algorithm"]["maxIterations"]
        is_changed = bool(done) and trained[done][0] != settings
        may_change = is_changed and self.is_resumed and trained[done][0][0] == settings[0] and done < length
        status, weights = self.run_learner()
        assert status["phase"] == ("Failed" if is_changed and not may_change else "Succeeded"), status["message"]
        if status["phase"] == "Succeeded":
            assert sorted(weights) == list(range(done, length + 1))
            assert status["progress"].get("resumed", {}).get("iteration", 0) == done
            assert (f"changed after iteration {done}:" in status["message"]) == is_changed
            assert ("no iteration was left" in status["message"]) == (done == length)
            trained |= {iteration: (settings, weights[iteration]) for iteration in weights if iteration > done}
        return status["message"]

    def export(self):
        if CLAIM not in self.cluster.objects or not (trained := self.trained[self.run_dir]):
            return
        switches = [at for at in trained if at + 1 in trained and trained[at][0] != trained[at + 1][0]]
        assert [switch.after.last_iteration for switch in read_run(self.run_dir).switches] == sorted(switches)
        for checkpoint in self.run_dir.glob("checkpoints/iteration-*"):
            iteration, folder = int(checkpoint.name[-6:]), Path(tempfile.mkdtemp(dir="."))
            assert gvm("export", self.run_dir, folder, f"--checkpoint={iteration}").code == 0
            (algorithm, rate), weights = trained[iteration]
            assert project.are_equal(project.read_weights(folder), weights)
            card = (folder / "README.md").read_text()
            assert (f"Algorithm: {algorithm}," in card, f"Learning rate: {rate}," in card) == (True, True), card
            assert card.count("**Changed after") == sum(at < iteration for at in switches), card
            assert ("These are the last ones" in card) == ("**Changed after" in card), card


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_in_a_random_sequence_every_result_belongs_to_the_settings_that_produced_it(seed):
    user = User(seed)
    steps = [
        user.apply,
        user.delete,
        user.apply_again,
        user.resume,
        user.resume,
        user.change_defaults,
        user.delete_claim,
    ]
    steps += [user.edit] * 4 + [user.finish] * 4
    for step in (user.finish, *user.random.sample(steps, len(steps)), user.finish):
        step()
        user.export()


def test_a_corrected_job_on_a_finished_run_fails_and_the_ways_on_work():
    user = User(seed=1)
    user.finish()
    user.apply_again({RATE: 0.01})
    refusal = user.finish()
    assert "a run that has spec.learner.learningRate 0.03, not 0.01" in refusal
    assert "with what is new: gvm resume a -n default --set learner.learningRate=0.01" in refusal
    user.resume()
    assert "to continue that run, use gvm resume a -n default --set algorithm.maxIterations=2" in user.finish()
    user.resume({LENGTH: 2})
    assert "resumed after iteration 1; changed after iteration 1: learner.learningRate 0.03 → 0.01" in user.finish()
    user.export()
    assert "kubectl delete gvmjob/a pvc/a-run -n default" in refusal
    user.delete_claim()
    assert "resumed" not in user.finish()


@pytest.mark.slow
def test_a_run_that_stopped_early_is_only_continued_by_a_job_that_will_train():
    sums = {"name": "sums", "holdOut": 4, "temperature": 1.0, "samples": 16}
    user = User(settings={LENGTH: 3, "evaluation.datasets": [sums], "evaluation.stop": {"atAccuracy": 0.01}})
    user.apply()
    assert sorted(user.run_learner()[1]) == [0, 1]
    user.resume({RATE: 0.01})
    assert user.run_learner()[0]["message"].endswith("gvm resume a -n default --set evaluation.stop=null")
    del user.spec["evaluation"]["stop"]
    user.resume()
    assert sorted(user.run_learner()[1]) == [1, 2, 3]


@pytest.mark.slow
def test_corrected_code_does_not_inherit_a_finished_run(monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    Path("judge.py").write_text("def score(completion):\n    return len(completion) / 9\n")
    reward = {"type": "python", "function": "judge:score", "acceptThreshold": 1, "workers": 1, "timeoutSeconds": 60}
    user = User(settings={"reward": reward})
    user.finish()
    Path("judge.py").write_text("def score(completion):\n    return len(completion) / 99\n")
    user.apply_again()
    status, _ = user.run_learner()
    assert (status["phase"], "the code of the reward" in status["message"]) == ("Failed", True)
