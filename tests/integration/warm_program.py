"""Continues the run in each of these folders with `gvm run`, whose processes are forks: they import only once.

Usage: python warm_program.py FOLDER... In each, it writes the output to output.txt and the exit code to code.txt.
"""

import subprocess
import sys
from pathlib import Path

if __name__ == "__main__":
    from benchmarks.chaos.warm import fork_python_modules  # here, since verifier processes import this module
    from no_drawing import skip_rendering

    skip_rendering()
    fork_python_modules()
    for folder in map(Path, sys.argv[1:]):
        command = [sys.executable, "-m", "gvm_cli.main", "run", "job.yaml", "--run-dir", "run"]
        with (folder / "output.txt").open("w") as output:
            done = subprocess.run(command, cwd=folder, stdout=output, stderr=output, timeout=600, check=False)
        (folder / "code.txt").write_text(str(done.returncode))
