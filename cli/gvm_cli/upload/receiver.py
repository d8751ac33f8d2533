"""Lists or writes the files of a volume. `upload` runs this source in a pod, so it only uses the standard library.

Arguments: `list` or `receive`, and the folder. `receive` reads one JSON line for each file, followed by its content and
its SHA-256, and at the end an empty object. Both answer with one JSON line, because kubectl may end a stream early
without an error.
"""

import hashlib
import json
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any

_PARTIAL = ".gvm-upload-"


def is_left_out(name: str) -> bool:
    """Whether a file or folder is neither uploaded nor deleted. Hidden ones hold keys, repositories and caches."""
    return name.startswith(".") or name in ("__pycache__", "__MACOSX", "lost+found")


def main(action: str, folder: str) -> None:
    """List or receive the files, and print the answer."""
    try:
        print(json.dumps(_list(Path(folder)) if action == "list" else _receive(Path(folder))))
    except OSError as error:
        sys.exit(f"{error.strerror}: {str(error.filename2 or error.filename or '').removeprefix(f'{folder}/')}")


def _list(root: Path) -> dict[str, Any]:
    for partial in root.glob(f"{_PARTIAL}*"):  # of a pod that was killed
        partial.unlink()
    files = {}
    for folder, folders, names in os.walk(root):
        folders[:] = [name for name in folders if not is_left_out(name)]
        for path in (Path(folder, name) for name in names if not is_left_out(name)):
            info = path.lstat()
            files[str(path.relative_to(root))] = info.st_size, info.st_mtime_ns
    return {"files": files, "free": shutil.disk_usage(root).free}


def _receive(root: Path) -> dict[str, Any]:
    num_done = 0
    while entry := json.loads(_line()):
        target = root / entry["path"]
        if "size" in entry:
            _write(root, target, entry)
        else:
            target.unlink(missing_ok=True)
            with suppress(OSError):  # up to the first folder that is not empty
                for parent in Path(entry["path"]).parents[:-1]:
                    (root / parent).rmdir()
        num_done += 1
    return {"done": num_done}


def _write(root: Path, target: Path, entry: dict[str, Any]) -> None:
    """Write one file from standard input, atomically."""
    descriptor, partial = tempfile.mkstemp(prefix=_PARTIAL, dir=root)
    try:
        digest, left = hashlib.sha256(), entry["size"]
        with os.fdopen(descriptor, "wb") as file:
            while left and (block := sys.stdin.buffer.read(min(left, 2**20))):
                file.write(block)
                digest.update(block)
                left -= len(block)
            file.flush()
            os.fsync(descriptor)
        if _line() != digest.hexdigest():
            sys.exit(f"{entry['path']} was damaged on the way")
        Path(partial).chmod(entry["mode"])
        os.utime(partial, ns=(entry["mtime"], entry["mtime"]))
        target.parent.mkdir(parents=True, exist_ok=True)
        Path(partial).replace(target)
    finally:
        Path(partial).unlink(missing_ok=True)


def _line() -> str:
    line = sys.stdin.buffer.readline()
    if not line.endswith(b"\n"):
        sys.exit("the transfer broke off")
    return line.decode(errors="replace").strip()


if __name__ == "__main__":
    main(*sys.argv[1:])
