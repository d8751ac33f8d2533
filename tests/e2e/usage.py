"""Runs in a container: prints what all processes of its pod use, as JSON."""

import json
import os
from contextlib import suppress
from pathlib import Path

usage = {"memory_mib": 0.0, "open_files": 0, "cpu_seconds": 0.0}
for process in Path("/proc").glob("[0-9]*"):
    if process.name == str(os.getpid()):
        continue
    with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has ended, or only holds the pod
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        # Pages of files come and go with the node's other pods.
        usage["memory_mib"] += sum(int(status.get(kind, "0").split()[0]) for kind in ("RssAnon", "RssShmem")) / 1024
        ticks = (process / "stat").read_text().rpartition(")")[2].split()[11:15]  # with those of ended children
        usage["cpu_seconds"] += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        usage["open_files"] += len(list((process / "fd").iterdir()))
print(json.dumps(usage))
