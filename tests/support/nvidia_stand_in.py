"""A stand-in for nvidia-smi."""

from collections.abc import Sequence
from pathlib import Path

import pytest


def nvidia_smi(folder: Path, monkeypatch: pytest.MonkeyPatch, *gpus: str, slices: Sequence[str] = ()) -> None:
    """Make `folder` the only one on the PATH, with an nvidia-smi for these GPUs.

    Each is "name, MiB, compute capability" (default 9.0). The first one is divided into MIG `slices`, such as 3g.40gb.
    """
    values = [f"{gpu}, 9.0".split(", ")[:3] for gpu in gpus]
    rows = [[*row, f"GPU-{number}abc"] for number, row in enumerate(values)]
    listing = [f"GPU {number}: {row[0]} (UUID: {row[3]})" for number, row in enumerate(rows)]
    listing[1:1] = [f"  MIG {profile}     Device  {n}: (UUID: MIG-{n}def)" for n, profile in enumerate(slices)]
    answers = {
        "-L": listing,
        "--query-gpu=driver_version": ["580.82.07"] * len(gpus),
        "--query-gpu=name,memory.total,compute_cap,uuid": [", ".join(row) for row in rows],
    }
    cases = "".join(f"{option}) echo '{chr(10).join(lines)}';;\n" for option, lines in answers.items())
    script = f'case "$1" in\n{cases}*) exit 2;;\nesac' if gpus else "echo No devices were found; exit 6"
    (folder / "nvidia-smi").write_text(f"#!/bin/sh\n{script}\n")
    (folder / "nvidia-smi").chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    monkeypatch.setattr("gvm_cli.checks.local_gpus._DEVICE_FILES", folder)
