"""A service for `reward.type: http` that runs a response's code with the row's tests, inside bubblewrap."""

import ast
import json
import os
import re
import secrets
import subprocess
import tempfile
import threading
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Annotated

from fastapi import Body, FastAPI, HTTPException

CPU_SECONDS, WALL_SECONDS, MEMORY_BYTES = 2, 10, 512 * 2**20
SANDBOX = [
    *("bwrap", "--unshare-all", "--unshare-user", "--disable-userns", "--die-with-parent", "--new-session"),
    *("--clearenv", "--cap-drop", "ALL", "--ro-bind", "/usr", "/usr", "--dev-bind", "/dev/null", "/dev/null"),
    *("--symlink", "usr/lib", "/lib", "--symlink", "usr/lib64", "/lib64"),
    *("--size", str(16 * 2**20), "--tmpfs", "/tmp", "--chdir", "/tmp", "--remount-ro", "/"),
    *("/usr/bin/python3", "-I", "-c", Path(__file__).with_name("runner.py").read_text()),
]
# The limit on processes does not apply to root.
UNPRIVILEGED = {"user": 65534, "group": 65534, "extra_groups": []} if os.geteuid() == 0 else {}
CODE_BLOCK = re.compile(r"```(\w*)[^\n`]*\n(.*?)```", re.DOTALL)

app = FastAPI()
slots = threading.Semaphore(int(os.environ.get("SANDBOXES", "2")))


@app.post("/score")
def score(response: Annotated[str, Body()], label: Annotated[str | list[str], Body()]) -> float:
    """1 if the last block of Python, or a response without any, passes the tests in `label`."""
    tests = label if isinstance(label, str) else "\n".join(label)
    if fault := fault_of(tests):
        raise HTTPException(422, f"the row's tests {fault}")
    blocks = [
        code for language, code in CODE_BLOCK.findall(response) if language.lower() in ("", "py", "python", "python3")
    ]
    return float(passes(blocks[-1] if blocks else response, tests))


@app.get("/ready")
def ready() -> bool:
    """Fails with the status 503 if the sandbox cannot start."""
    return passes("", "")


@lru_cache(maxsize=4096)
def fault_of(tests: str) -> str | None:
    """Why these tests cannot tell correct code from wrong code, and how to fix that."""
    try:
        module = ast.parse(tests)
    except SyntaxError as error:
        return f"are not Python ({error}); correct them"
    if passes("", tests):
        return "pass without any code; write assertions, or call the function with them"
    used = {node.id for node in ast.walk(module) if isinstance(node, ast.Name)}
    for node in module.body:
        name = getattr(node, "name", "")
        is_test = isinstance(node, ast.FunctionDef) and name.startswith("test") and not node.args.args
        is_test_case = isinstance(node, ast.ClassDef) and node.bases
        if name.lower().startswith(("test", "check")) and not (is_test or is_test_case or name in used):
            return f"define {name}, which would never run; call it, or use unittest.TestCase"
    return None


def passes(code: str, tests: str) -> bool:
    """Whether the runner gets past the last test. Its exit status proves nothing, because the code can set that."""
    token = secrets.token_hex(16)
    task = json.dumps([code, tests, token, CPU_SECONDS, MEMORY_BYTES]).encode()
    with slots, tempfile.TemporaryFile() as output:
        try:
            with suppress(subprocess.TimeoutExpired):  # then the token is missing
                subprocess.run(SANDBOX, input=task, stdout=output, stderr=output, timeout=WALL_SECONDS, **UNPRIVILEGED)
        except OSError as error:
            raise HTTPException(503, f"the sandbox cannot start ({error}); install bubblewrap") from error
        output.seek(0)
        report = output.read(1000).decode(errors="replace")
    if not report.startswith("started "):
        raise HTTPException(503, f"the sandbox cannot start ({report.strip()})")
    return report == f"started {token}"
