"""A step that is missing before the first job on a cluster is named."""

import pytest
from api_stand_in import api_server
from typer.testing import CliRunner

from gvm_cli.main import app
from gvm_cli.records.cluster_session import ClusterFilesError, ClusterSession


def test_init_says_that_local_data_must_be_uploaded(tmp_path, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.jsonl").write_text('{"question": "1+1", "answer": "2"}\n')

    output = CliRunner().invoke(app, "init --model org/model --dataset rows.jsonl --gpus 0").output

    assert "cannot read rows.jsonl from this machine; first set spec.code and run gvm upload" in output


def test_transfers_say_that_the_operator_must_be_installed(tmp_path, monkeypatch):
    with api_server(lambda *_: (404, None), tmp_path, monkeypatch):
        with pytest.raises(ClusterFilesError, match="install the operator"):
            ClusterSession().get("GVMTrainingJob", "a")
        assert ClusterSession().get("GVMTrainingJob", "../a") is None, "no object can have this name"
