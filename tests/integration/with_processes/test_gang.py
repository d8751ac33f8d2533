"""Two rank processes: a hang in one is detected by the other, and both dump their stacks."""

import os
import subprocess
from pathlib import Path

from warm_python import warm_python

PROGRAM = """
import os, pathlib, sys, time
from gvm_trainer.engine.gang import Gang

pathlib.Path(os.environ["RANK"]).touch()
while not all(pathlib.Path(rank).exists() for rank in "01"):  # or the slower start would be the one that is noticed
    time.sleep(0.01)

class Engine:
    def work(self):
        if gang.rank == 1:
            time.sleep(60)
        gang.wait()

    def greet(self):
        gang.wait()
        print("greeted", file=sys.stderr)

gang = Gang(collective_timeout_seconds=3.0)
if gang.is_leader:
    time.sleep(4)  # sampling takes longer than any collective operation may
    gang.call(Engine(), "greet")
    gang.call(Engine(), "work")
else:
    gang.follow(Engine())
"""


def test_hung_rank_times_out_and_both_ranks_dump_their_stacks(tmp_path: Path, free_port: int) -> None:
    place = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port), "WORLD_SIZE": "2", "OMP_NUM_THREADS": "1"}
    (tmp_path / "rank.py").write_text(PROGRAM)
    ranks = [
        subprocess.Popen(
            [*warm_python(), "rank.py"],
            env={**os.environ, **place, "RANK": str(rank), "LOCAL_RANK": str(rank)},
            cwd=tmp_path,
            stderr=subprocess.PIPE,
            text=True,
        )
        for rank in range(2)
    ]
    try:
        _, said = ranks[0].communicate(timeout=120)
    finally:
        ranks[1].kill()
        _, last = ranks[1].communicate()
    assert "HungError: rank 0 waited 3 s for another rank in work; the log above shows" in said.splitlines()[-1]
    assert "greeted" in last, "the other rank has waited for the leader's call"
    assert "in wait" in said, "the stacks of who waited"
    assert "in work" in last, "and of who was waited for"


TIMEOUTS = """
import deepspeed, torch
from deepspeed.utils import groups
from gvm_trainer.engine.gang import Gang

gang = Gang(collective_timeout_seconds=7200)
deepspeed.ops.__compatible_ops__ = {}  # as in the engine, because compiling them takes a minute
deepspeed.init_distributed(dist_backend="gloo")
for group in (torch.distributed.group.WORLD, gang.control, groups._get_sequence_data_parallel_group()):
    print(group._get_backend(torch.device("cpu")).options._timeout.total_seconds(), "s")
gang.close()
"""


def test_deepspeed_waits_as_long_as_the_job_says(tmp_path: Path, free_port: int) -> None:
    place = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port), "WORLD_SIZE": "1", "RANK": "0"}
    (tmp_path / "rank.py").write_text(TIMEOUTS)
    done = subprocess.run(
        [*warm_python(), "rank.py"], env=os.environ | place, cwd=tmp_path, stdout=subprocess.PIPE, text=True
    )
    assert done.stdout.splitlines()[-3:] == ["7200.0 s"] * 3
