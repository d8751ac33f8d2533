"""The benchmark of rank 0's intake, with few prompts."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]


def test_an_iteration_takes_in_eight_long_responses_to_each_prompt() -> None:
    command = [sys.executable, "-m", "benchmarks.scale", "intake", "--prompts", "16", "--servers", "2", "--json"]
    printed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, timeout=900, check=True).stdout
    _, median, _ = json.loads(printed.splitlines()[-1])["million_tokens"]
    assert median == pytest.approx(16 * 8 * 8192 / 1e6, rel=0.3)
