"""The run directory's layout, and the atomic write."""

import pytest

from gvm_runs.directory import RunDirectory, replace_file, replacing


def test_numbered_files_are_found_in_the_order_of_their_iterations(tmp_path):
    run = RunDirectory(tmp_path)
    assert run.find_plans() == run.find_samples() == run.find_checkpoints() == {}
    run.plans.mkdir()
    for path in (run.plan_file(1000000), run.plan_file(12), run.plans / "notes.json", run.plans / "000003.json.bak"):
        path.touch()
    assert list(run.find_plans().items()) == [(12, tmp_path / "plans/000012.json"), (10**6, run.plan_file(10**6))]


def test_records_are_read_as_an_editor_may_have_saved_them_and_damage_is_counted(tmp_path):
    run = RunDirectory(tmp_path)
    run.metrics.write_bytes(b'\xef\xbb\xbf{"iteration": 0}\r\n\r\n{"itera\xff\r\n{"iteration": 2}')
    metrics = run.read_metrics()
    assert ([record.iteration for record in metrics.records], metrics.num_unreadable) == ([0, 2], 1)
    assert [record.iteration for record in run.read_metrics(needs_newline=True).records] == [0]


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_write_that_is_interrupted_leaves_the_old_content_and_nothing_else(tmp_path, is_shared):
    def write_half(path):
        with replacing(path, is_shared=is_shared) as temporary:
            temporary.write_text("ha")
            raise KeyboardInterrupt

    replace_file(tmp_path / "file", "old ½", is_shared=is_shared)
    with pytest.raises(KeyboardInterrupt):
        write_half(tmp_path / "file")
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"file": "old ½".encode()}
