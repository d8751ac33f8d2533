"""The benchmark of many jobs, with very few. It brings its own control plane."""

import pytest
from benchmarks.many_jobs import measure
from control_plane import is_installed


@pytest.mark.slow
@pytest.mark.skipif(not is_installed(), reason="needs etcd and Kubernetes' servers on the PATH")
def test_running_jobs_show_their_progress_and_new_ones_get_a_status(tmp_path) -> None:
    result = measure(tmp_path, num_jobs=3, num_probes=2, pause_seconds=0)
    assert len(result.waits) == 2
    assert result.writes_per_second > 0
