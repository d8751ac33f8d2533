"""A learner on a node that was given up stops writing when its successor starts."""

import os
import subprocess
import sys
from pathlib import Path

from gvm_api import env

LEARNER = """
from gvm_trainer.checkpoints import fence
fence.take_over({rank})
fence.exit_when_replaced()
print(flush=True)
input()
"""


def test_a_learner_ends_when_another_pod_takes_its_rank_and_the_others_go_on(tmp_path: Path) -> None:
    def start(pod: str, rank: int) -> subprocess.Popen[str]:
        variables = {**os.environ, env.LOG_DIR: str(tmp_path), env.LEARNER_ID: pod}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = subprocess.Popen([sys.executable, "-c", LEARNER.format(rank=rank)], env=variables, text=True, **pipes)
        process.stdout.readline()
        return process

    with start("old", 0) as old, start("peer", 1) as peer, start("new", 0) as new:
        assert old.wait(60) == 1
        assert "pod new has taken over" in old.stderr.read()
        for process in (peer, new):
            process.communicate("\n", timeout=60)
            assert process.returncode == 0
