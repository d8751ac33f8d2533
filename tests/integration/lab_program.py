"""Runs every job file of a folder in the lab, each in a fork: what they import is imported once."""

import os
import sys
import traceback
from pathlib import Path


def main() -> None:
    # Here, since verifier processes import this module.
    import deepspeed.runtime.zero.muon.muon_optimizer  # noqa: F401  # every engine imports it, which takes seconds
    import transformers.models.llama.modeling_llama  # noqa: F401
    from benchmarks.lab.run import run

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
