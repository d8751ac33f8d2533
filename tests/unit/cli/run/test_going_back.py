"""Going back compares the free space with what the run will need."""

import io
import json
import shutil
import tarfile

import pytest
from health_records import job_spec

from gvm_cli.records import sender
from gvm_cli.run.going_back import space_warnings
from gvm_runs.rewind import Rewind

GIB = 2**30
SIZES = {f"checkpoints/iteration-{at:06}/state/weights": 107 * GIB for at in (20, 35, 40, 43)}


def test_a_pod_reports_the_free_space_of_its_volume(tmp_path, capsysbinary):
    sender.main("free", str(tmp_path))
    with tarfile.open(fileobj=io.BytesIO(capsysbinary.readouterr().out)) as archive:
        assert json.load(archive.extractfile(sender.LIST)) == {
            ".": pytest.approx(shutil.disk_usage(tmp_path).free, rel=0.2)
        }


@pytest.mark.parametrize(
    ("free", "length", "deletes", "said"),
    [
        (192, 100, False, "needs up to 321.0 GiB more for checkpoints, but 192.0 GiB are free"),
        (192, 100, False, "--delete-abandoned frees 214.0 GiB"),
        (192, 100, True, ""),
        (321, 100, False, ""),
        (192, 36, False, ""),
        (100, 100, True, "314.0 GiB are free"),
    ],
)
def test_a_volume_that_would_fill_up_later_is_named_at_once(free, length, deletes, said):
    spec = job_spec(learner={"stopOnCollapse": True}, algorithm={"name": "grpo", "maxIterations": length})
    warnings = space_warnings(Rewind(id="a", iteration=35, deletes_checkpoints=deletes), spec, SIZES, free * GIB)
    assert [said in str(warning) for warning in warnings] == ([True] if said else [])
