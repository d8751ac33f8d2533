"""Runs every job file of a folder in the lab, each in a fork. It is fastest under `warm_python`."""

import os
import sys
import traceback
from pathlib import Path

from tests.support.lab.run import run


def main() -> None:
    for file in sorted(Path(sys.argv[1]).glob("*.yaml")):
        if (pid := os.fork()) == 0:
            code = 1
            try:
                run(file, file.with_suffix(""))
                code = 0
            except BaseException:  # noqa: BLE001  # it must not go on with the next file
                traceback.print_exc()
            os._exit(code)
        os.waitpid(pid, 0)


if __name__ == "__main__":
    main()
