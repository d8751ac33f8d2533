"""torchrun, without the traceback that it prints when it is told to stop."""

import sys

from torch.distributed import run
from torch.distributed.elastic.multiprocessing.api import SignalException

if __name__ == "__main__":
    try:
        run.main()
    except SignalException as stop:
        sys.exit(f"torchrun was stopped by {stop.sigval.name}")
