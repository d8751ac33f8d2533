"""Checkpoints on disk: crash-safe commits, pruning, damage detection and atomic replacement of text files.

A crash is an exception out of `write`, or the directories that a killed process leaves behind.
"""

import errno
import hashlib
import json
import math
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
from drawn_samples import plain, rollout_of

from gvm_api.errors import InvalidInputError
from gvm_api.spec import AllocationSpec
from gvm_api.wire import Snapshot
from gvm_runs.disk.storage import StorageError, replace_text
from gvm_tasks.datatypes.samples import Group, PlanFigures, Prompt, SampledBatch
from gvm_trainer.checkpoints import FORMAT, Checkpoints, LoopState, write_final


class CrashError(Exception):
    """Stands for the end of the process."""


def loop_state(iteration: int, *, best: int | None = None) -> LoopState:
    return LoopState(
        format=FORMAT,
        iteration=iteration,
        step=4 * iteration,
        samples_total=64 * iteration,
        tokens_total=1000 * iteration,
        elapsed_seconds=12.5,
        best_iteration=best,
        metrics_line={"iteration": iteration, "accept_rate": 0.5},
        prompt_order={"seed": 3, "epoch": 1, "position": 17, "postponed": [4, 2]},
        allocator=Snapshot(allocation=AllocationSpec(), state={"ids": ["a"], "accepted": [1.5], "worst": "Infinity"}),
    )


def write(directory: Path) -> None:
    (directory / "state").mkdir()
    (directory / "state" / "weights.pt").write_bytes(b"weights")
    (directory / "tokenizer.json").write_text("{}")


def names(run_dir: Path) -> list[str]:
    return sorted(path.name for path in (run_dir / "checkpoints").iterdir() if path.name != "best")


def checkpoints(run_dir: Path, *, keep_last: int = 2, keep_best: bool = True) -> Checkpoints:
    return Checkpoints(run_dir, keep_last=keep_last, keep_best=keep_best)


def test_the_loop_state_comes_back_as_it_was(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    path = store.save(loop_state(10, best=5), write)
    assert path == tmp_path / "checkpoints" / "iteration-000010"
    assert store.load(path) == loop_state(10, best=5)
    assert (path / "state" / "weights.pt").read_bytes() == b"weights"


def test_samples_that_were_drawn_ahead_come_back_to_the_last_bit(tmp_path: Path) -> None:
    logprobs = (*(-np.random.default_rng(0).exponential(size=200)).tolist(), -math.inf)
    mask = [at % 3 > 0 for at in range(201)]
    rollout = rollout_of("accepted", token_ids=range(201), logprobs=logprobs, loss_mask=mask, text="\\frac½\n")
    group = Group(
        prompt=Prompt(id="a", text="12+9=", token_ids=(1, 5), answer=["21", {"a": True}]),
        rollouts=(rollout, rollout_of("timeout", index=1, message="too slow")),
        accept_rate=0.1 + 0.2,
        grad_norm=1.0,
    )
    ahead = SampledBatch(
        iteration=11,
        policy_version=9,
        groups=[group],
        plan=PlanFigures(policy="gvm_auto"),
        sampling_seconds=1.5,
    )
    store = checkpoints(tmp_path)
    (restored,) = store.load(store.save(loop_state(10).model_copy(update={"sampled": (ahead,)}), write)).sampled
    assert plain(restored) == plain(ahead)
    assert repr(restored) == repr(ahead), "numbers of the same types"


def test_best_is_the_model_of_the_best_checkpoint_also_in_a_copy_of_the_run(tmp_path: Path) -> None:
    def write_model(directory: Path) -> None:
        (directory / "model").mkdir()
        (directory / "model" / "name").write_text(directory.name[-1])

    store = checkpoints(tmp_path / "run", keep_last=1)
    for iteration, best in enumerate((1, 2, 2), start=1):
        store.save(loop_state(iteration, best=best), write_model)
        assert ((store.root / "best/name").read_text(), store.linked) == (str(best), best)
    for has_links in (True, False):
        copy = checkpoints(shutil.copytree(tmp_path / "run", tmp_path / str(has_links), symlinks=has_links))
        copy.save(loop_state(4, best=4), write_model)
        assert (copy.root / "best/name").read_text() == "4"
    checkpoints(tmp_path / "run", keep_last=1, keep_best=False).prune(best=2)
    assert [path.name for path in store.root.iterdir()] == ["iteration-000003"]


def test_a_run_without_checkpoints_has_no_latest(tmp_path: Path) -> None:
    assert checkpoints(tmp_path).latest() is None


def test_the_latest_is_the_highest_iteration_not_the_newest_file(tmp_path: Path) -> None:
    store = checkpoints(tmp_path, keep_last=5)
    for iteration in (2, 100, 9):
        store.save(loop_state(iteration), write)
    assert store.latest() == tmp_path / "checkpoints" / "iteration-000100"


def crash_at(step: int) -> Callable[[Path], None]:
    """Write that many of its four parts, then die."""

    def write_some(directory: Path) -> None:
        parts: list[Callable[[], object]] = [
            lambda: (directory / "state").mkdir(),
            lambda: (directory / "state" / "weights.pt").write_bytes(b"wei"),
            lambda: (directory / "model").mkdir(),
            lambda: (directory / "model" / "model.safetensors").write_bytes(b"model"),
        ]
        for part in parts[:step]:
            part()
        raise CrashError

    return write_some


@pytest.mark.parametrize("step", range(5))
def test_a_crash_while_writing_leaves_the_checkpoint_before_it(tmp_path: Path, step: int) -> None:
    store = checkpoints(tmp_path, keep_last=1)
    before = store.save(loop_state(5), write)
    with pytest.raises(CrashError):
        store.save(loop_state(10), crash_at(step))
    again = checkpoints(tmp_path, keep_last=1)
    assert again.latest() == before
    assert again.load(before) == loop_state(5)
    assert (before / "state" / "weights.pt").read_bytes() == b"weights"
    assert again.load(again.save(loop_state(10), write)).iteration == 10
    assert names(tmp_path) == ["iteration-000010"], "nothing half-written stays, and 5 is pruned"


def test_partial_checkpoint_is_ignored_and_removed_by_the_next_save(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    store.save(loop_state(5), write)
    for leftover in (".writing-iteration-000010", ".writing-final", ".deleting-iteration-000004"):
        (tmp_path / "checkpoints" / leftover / "state").mkdir(parents=True)
        (tmp_path / "checkpoints" / leftover / "loop.json").write_text(loop_state(10).model_dump_json())
    assert store.latest() == tmp_path / "checkpoints" / "iteration-000005"
    store.save(loop_state(6), write)
    assert names(tmp_path) == ["iteration-000005", "iteration-000006"]


def test_a_new_learner_first_frees_the_space_of_an_unfinished_checkpoint(tmp_path: Path) -> None:
    (tmp_path / "checkpoints" / ".writing-iteration-000010" / "state").mkdir(parents=True)
    assert checkpoints(tmp_path).set_damaged_aside() == ""
    assert list((tmp_path / "checkpoints").iterdir()) == []


def test_unavailable_volume_is_not_treated_as_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = checkpoints(tmp_path)
    path = store.save(loop_state(5), write)

    def read_text(_: Path) -> str:
        raise OSError(errno.ESTALE, "stale file handle")

    monkeypatch.setattr(Path, "read_text", read_text)
    with pytest.raises(OSError, match="stale"):
        store.load(path)


def test_a_deletion_that_was_cut_off_does_not_stop_the_same_one_later(tmp_path: Path) -> None:
    store = checkpoints(tmp_path, keep_last=1)
    store.save(loop_state(5), write)
    (tmp_path / "checkpoints" / ".deleting-iteration-000005" / "state").mkdir(parents=True)
    store.save(loop_state(6), write)
    assert names(tmp_path) == ["iteration-000006"]


@pytest.mark.parametrize(
    ("keep_last", "keep_best", "kept"),
    [(1, False, [5]), (2, False, [4, 5]), (1, True, [2, 5]), (2, True, [2, 4, 5]), (9, True, [1, 2, 3, 4, 5])],
)
def test_the_last_few_and_the_best_are_kept(tmp_path: Path, keep_last: int, keep_best: bool, kept: list[int]) -> None:
    store = checkpoints(tmp_path, keep_last=keep_last, keep_best=keep_best)
    for iteration in range(1, 6):
        store.save(loop_state(iteration, best=min(iteration, 2)), write)
    assert names(tmp_path) == [f"iteration-{i:06}" for i in kept]


def test_a_lower_number_of_checkpoints_makes_room_before_the_next_one(tmp_path: Path) -> None:
    for iteration in range(1, 4):
        checkpoints(tmp_path, keep_last=3).save(loop_state(iteration), write)
    checkpoints(tmp_path, keep_last=1).prune(best=None)
    assert names(tmp_path) == ["iteration-000003"]


def test_other_names_are_neither_loaded_nor_pruned(tmp_path: Path) -> None:
    store = checkpoints(tmp_path, keep_last=1)
    write_final(tmp_path, write)
    for name in ("iteration-7", "iteration-0000070", "my-notes"):
        (tmp_path / "checkpoints" / name).mkdir()
    store.save(loop_state(5), write)
    store.save(loop_state(6), write)
    assert store.latest() == tmp_path / "checkpoints" / "iteration-000006"
    assert names(tmp_path) == ["final", "iteration-000006", "iteration-0000070", "iteration-7", "my-notes"]


def damage(file: Path, how: str) -> None:
    whole = file.read_bytes()
    file.unlink()
    if how != "missing":
        flipped = bytes([whole[0] ^ 1]) + whole[1:]  # of the same size
        file.write_bytes({"empty": b"", "cut": whole[:-1], "zeros": bytes(len(whole)), "one bit": flipped}[how])


@pytest.mark.parametrize("how", ["missing", "empty", "cut", "zeros", "one bit"])
@pytest.mark.parametrize("name", ["state/weights.pt", "loop.json"])
def test_damaged_checkpoint_is_set_aside_and_the_previous_one_is_used(tmp_path: Path, name: str, how: str) -> None:
    store = checkpoints(tmp_path, keep_last=3)
    for iteration in (4, 5, 6):
        store.save(loop_state(iteration), write)
    damage(tmp_path / "checkpoints/iteration-000006" / name, how)
    fault = "is missing" if how == "missing" else "has changed since it was written"
    assert store.set_damaged_aside() == (
        f"checkpoint iteration-000006 is damaged ({name} {fault}) and kept as iteration-000006.damaged; "
        "the run continues from iteration-000005"
    )
    latest = store.latest()
    assert latest is not None
    assert store.load(latest) == loop_state(5)
    assert store.next_iteration == 6
    assert names(tmp_path) == ["iteration-000004", "iteration-000005", "iteration-000006.damaged"]
    assert store.set_damaged_aside() == "", "the one that is set aside does not stop a run"
    store.save(loop_state(6), write)
    damage(tmp_path / "checkpoints/iteration-000006" / name, how)
    assert "kept as iteration-000006.damaged" in store.set_damaged_aside()


def test_corrupt_checksum_file_counts_as_damage(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    for iteration in (5, 6, 7):
        store.save(loop_state(iteration), write)
    (tmp_path / "checkpoints/iteration-000007/SHA256SUMS").write_bytes(b"")
    (tmp_path / "checkpoints/iteration-000006/SHA256SUMS").write_bytes(b"\x00\xff" * 40)
    with pytest.raises(InvalidInputError, match="SHA256SUMS is empty"):
        store.set_damaged_aside()


def test_whole_checkpoints_and_those_without_checksums_are_left_alone(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    assert store.set_damaged_aside() == ""
    path = store.save(loop_state(5), write)
    assert store.set_damaged_aside() == ""
    (path / "SHA256SUMS").unlink()  # of an earlier version
    assert store.set_damaged_aside() == ""
    assert store.load(path) == loop_state(5)
    (path / "loop.json").write_text("{")
    with pytest.raises(
        InvalidInputError,
        match=r"loop\.json is missing or damaged; remove .*iteration-000005 to continue from the previous",
    ):
        store.load(path)


def test_a_checkpoint_of_a_later_release_is_refused_in_one_line(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    path = store.save(loop_state(5), write)
    later = {**json.loads((path / "loop.json").read_text()), "format": FORMAT + 1, "new": "field"}
    (path / "loop.json").write_text(json.dumps(later))
    with pytest.raises(InvalidInputError, match=rf"from a later release \(format {FORMAT + 1}, .* with that release$"):
        store.load(path)


def test_run_without_an_intact_checkpoint_fails_on_every_attempt(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    for iteration in (5, 6):
        damage(store.save(loop_state(iteration), write) / "state/weights.pt", "cut")
    for _ in range(2):
        with pytest.raises(
            InvalidInputError, match=r"no intact one to resume from; .*remove the \.damaged directories"
        ):
            store.set_damaged_aside()
    assert names(tmp_path) == ["iteration-000005.damaged", "iteration-000006.damaged"]


def test_the_checksums_are_those_that_sha256sum_reads(tmp_path: Path) -> None:
    path = checkpoints(tmp_path).save(loop_state(5), write)
    lines = (path / "SHA256SUMS").read_text().splitlines()
    assert [line.partition("  ")[2] for line in lines] == ["loop.json", "state/weights.pt", "tokenizer.json"]
    assert lines[1].partition("  ")[0] == hashlib.sha256(b"weights").hexdigest()


def write_three_mebibytes(directory: Path) -> None:
    (directory / "weights.pt").write_bytes(bytes(3 * 2**20))


def full_disk(directory: Path) -> None:
    (directory / "model.safetensors").write_bytes(b"half")
    raise OSError(errno.ENOSPC, "No space left on device")


def test_a_full_disk_is_one_error_with_folder_room_and_fix_and_leaves_nothing_half_written(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    before = store.save(loop_state(5), write_three_mebibytes)
    with pytest.raises(StorageError) as raised:
        store.save(loop_state(6), full_disk)
    assert raised.value.is_lasting
    text = str(raised.value)
    assert text.startswith(f"{before.with_name('iteration-000006')} cannot be written: No space left on device. ")
    assert re.search(r"It needs about 3\.0 MiB, and \d+\.\d GiB were free\. Free some .* of .*/checkpoints", text)
    assert names(tmp_path) == ["iteration-000005"]
    with pytest.raises(StorageError, match=r"final cannot be written: No space left on device\. \d+\.\d GiB were free"):
        write_final(tmp_path, full_disk)
    assert names(tmp_path) == ["iteration-000005"]


def test_a_checkpoint_written_again_replaces_the_old_one_whole(tmp_path: Path) -> None:
    store = checkpoints(tmp_path)
    path = store.save(loop_state(5), write)
    (path / "stale.bin").write_bytes(b"old")
    store.save(loop_state(5, best=5), lambda directory: (directory / "new.bin").touch())
    assert sorted(p.name for p in path.iterdir()) == ["SHA256SUMS", "loop.json", "new.bin"]
    assert store.load(path).best_iteration == 5
    assert names(tmp_path) == ["iteration-000005"]


def test_a_crash_while_the_final_model_is_written_again_leaves_the_old_one(tmp_path: Path) -> None:
    final = write_final(tmp_path, write)
    with pytest.raises(CrashError):
        write_final(tmp_path, crash_at(3))
    assert (final / "state" / "weights.pt").read_bytes() == b"weights"
    write_final(tmp_path, lambda directory: (directory / "new.bin").touch())
    assert [p.name for p in final.iterdir()] == ["new.bin"]
    assert names(tmp_path) == ["final"]


def metrics(tmp_path: Path, text: str) -> Path:
    path = tmp_path / "metrics.jsonl"
    path.write_text(text)
    return path


def test_replace_text_leaves_no_temporary_file(tmp_path: Path) -> None:
    path = metrics(tmp_path, "a long old text\n")
    replace_text(path, "new\n")
    assert path.read_text() == "new\n"
    assert [p.name for p in tmp_path.iterdir()] == ["metrics.jsonl"]


def test_replace_text_does_not_affect_an_open_reader(tmp_path: Path) -> None:
    path = metrics(tmp_path, "old\n")
    with path.open() as reader:
        replace_text(path, "new\n")
        assert reader.read() == "old\n"
