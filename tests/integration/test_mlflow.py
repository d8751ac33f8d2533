"""`reportTo: [mlflow]` against a real server on the loopback.

The server needs the full package, whose dependencies do not fit ours. Install it in an environment of its own, and set
GVM_TEST_MLFLOW to its `mlflow` command.
"""

import contextlib
import os
import signal
import subprocess
import time

import httpx2
import pytest
from cluster_in_memory import new_job
from featured_records import featured

from gvm_api.iteration import IterationRecord
from gvm_api.spec import GVMTrainingJob
from gvm_cli.run.ports import free_ports
from gvm_trainer.records.trackers import open_trackers

COMMAND = os.environ.get("GVM_TEST_MLFLOW")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not COMMAND, reason="GVM_TEST_MLFLOW does not name an mlflow command"),
]


def job(**spec):
    learner = {"reportTo": ["mlflow"], "env": [{"name": "MLFLOW_TRACKING_PASSWORD", "value": "s3cret"}]}
    return GVMTrainingJob.model_validate(new_job("math", learner=learner, **spec))


def line(iteration):
    odd = {"reward_metrics": {"a/../b@(c)//": 1.0, "x" * 300: 2.0}}
    return IterationRecord(**featured({"iteration": iteration, "loss": iteration / 4}) | odd)


@contextlib.contextmanager
def served(folder, port):
    options = ["--host", "127.0.0.1", "--port", str(port), "--workers", "1", "--no-serve-artifacts"]
    variables = {"MLFLOW_DISABLE_TELEMETRY": "true", "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false", "HOME": str(folder)}
    command = [COMMAND, "server", "--backend-store-uri", f"sqlite:///{folder}/mlflow.db", *options]
    with subprocess.Popen(command, cwd=folder, env=variables, start_new_session=True) as server:
        try:
            deadline = time.monotonic() + 600
            while not answers(port):
                assert server.poll() is None
                assert time.monotonic() < deadline
                time.sleep(0.5)
            yield
        finally:
            os.killpg(server.pid, signal.SIGKILL)


def answers(port):
    with contextlib.suppress(httpx2.TransportError):
        return httpx2.get(f"http://127.0.0.1:{port}/health", trust_env=False).is_success
    return False


def test_a_run_waits_for_its_server_and_a_resumed_learner_continues_it(tmp_path, monkeypatch):
    (port,) = free_ports(1)
    monkeypatch.setattr(os, "environ", {**os.environ, "MLFLOW_TRACKING_URI": f"http://me:s3cret@127.0.0.1:{port}"})
    troubles = []
    trackers = open_trackers(job(), tmp_path, on_trouble=troubles.append)
    trackers.log(line(1))
    assert troubles[0].startswith("mlflow fails")
    assert "s3cret" not in troubles[0]

    with served(tmp_path, port):
        from mlflow import MlflowClient

        client = MlflowClient()
        trackers.log(line(2))
        trackers.close()
        run_id = (tmp_path / "mlflow-id").read_text()
        assert client.get_run(run_id).info.status == "FAILED"

        trackers = open_trackers(job(algorithm={"maxIterations": 7}), tmp_path)
        assert client.get_run(run_id).info.status == "RUNNING"
        trackers.log(line(3))
        trackers.has_succeeded = True
        trackers.close()
        (run,) = client.search_runs([client.get_experiment_by_name("gvm").experiment_id])
        assert (run.info.run_id, run.info.run_name, run.info.status) == (run_id, "math", "FINISHED")
        history = client.get_metric_history(run_id, "train/loss")
        assert [(each.step, each.value) for each in history] == [(1, 0.25), (2, 0.5), (3, 0.75)]
        assert run.data.metrics["cost_total/training"] == 6000
        assert run.data.metrics["reward_metrics/a/_/b__c_/_/_"] == 1
        assert run.data.params["algorithm.name"] == job().spec.algorithm.name
        assert "s3cret" not in str(run.data.params)

        trackers = open_trackers(job(), tmp_path)
        client.delete_run(run_id)
        trackers.log(line(4))
        trackers.close()
        assert (new_id := (tmp_path / "mlflow-id").read_text()) != run_id
        assert client.get_run(new_id).data.metrics["train/loss"] == 1

        client.delete_experiment(run.info.experiment_id)
        with pytest.raises(ValueError, match=r"spec\.learner\.reportTo: mlflow cannot start .*deleted"):
            open_trackers(job(), tmp_path)
        open_trackers(job(), tmp_path, first_iteration=5, on_trouble=troubles.append).close()
        assert "deleted" in troubles[-1]
