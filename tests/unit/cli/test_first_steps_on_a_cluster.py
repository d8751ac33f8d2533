"""A step that is missing before the first job on a cluster is named."""

import subprocess

import pytest
from typer.testing import CliRunner

from gvm_cli.main import app
from gvm_cli.records.kubectl import ClusterFilesError, Kubectl


def test_init_says_that_local_data_must_be_uploaded(tmp_path, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.jsonl").write_text('{"question": "1+1", "answer": "2"}\n')

    output = CliRunner().invoke(app, "init --model org/model --dataset rows.jsonl --gpus 0").output

    assert "cannot read rows.jsonl from this machine; first set spec.code and run gvm upload" in output


@pytest.mark.parametrize(
    "error",
    [
        'error: the server doesn\'t have a resource type "gvmtrainingjobs"',
        'no matches for kind "GVMTrainingJob" in version "gvm.rlhflow.dev/v1alpha1"\nensure CRDs are installed first',
    ],
)
def test_transfers_say_that_the_operator_must_be_installed(error, monkeypatch):
    monkeypatch.setattr(subprocess, "run", lambda command, **_: subprocess.CompletedProcess(command, 1, "", error))

    with pytest.raises(ClusterFilesError, match="install the operator"):
        Kubectl().get("gvmtrainingjobs", "a")
