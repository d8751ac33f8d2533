"""Starts Python modules and scripts as processes by forking this one, which has imported what they need.

Importing torch, transformers and DeepSpeed takes as long as hundreds of iterations of a tiny policy. Apart from that, a
forked process does not differ from a new one: it has the requested environment, file descriptors, session, signals and
arguments. In `/proc` it has no environment, and its command line is followed by the variables that identify it.
"""

import atexit
import contextlib
import importlib
import inspect
import io
import os
import runpy
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
import warnings
import weakref
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

import numpy as np
from setproctitle import getproctitle, setproctitle

from gvm_api import env

_HEAVY = (
    "deepspeed",
    "deepspeed.runtime.zero.muon.muon_optimizer",
    "gvm_allocator.app",
    "gvm_cli.main",
    "gvm_trainer.train",
    "torch.distributed.run",
    "transformers.models.llama.modeling_llama",
    "transformers.models.qwen2.modeling_qwen2",
    "transformers.models.qwen2.tokenization_qwen2",
)
_shown = ["RANK", env.RUN_DIR]
_COLD = subprocess.Popen._execute_child  # type: ignore[attr-defined]  # private: Python forks and executes here


def fork_python_modules(*, also_shown: Sequence[str] = ()) -> None:
    """From now on `python -m MODULE` and `python SCRIPT` are forks of their parent, here and in all forked processes.

    Args:
        also_shown: more variables to show after the command line.
    """
    _shown.extend(also_shown)
    getproctitle()  # finds the command line next to the environment, which must not have been changed
    for module in _HEAVY:
        importlib.import_module(module)
    subprocess.Popen._execute_child = _execute_child  # type: ignore[attr-defined]


def _execute_child(self: subprocess.Popen[Any], *arguments: Any) -> None:
    call = inspect.signature(_COLD).bind(self, *arguments).arguments
    if _program(call["args"]) is None:
        _COLD(self, *arguments)
        return
    sys.stdout.flush()
    sys.stderr.flush()
    self.pid = os.fork()
    if self.pid == 0:
        _become(call)
    self._child_created = True  # type: ignore[attr-defined]  # as the original does
    pipes = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
    self._close_pipe_fds(*(call[pipe] for pipe in pipes))  # type: ignore[attr-defined]  # likewise


def _program(command: Sequence[object]) -> list[str] | None:
    """What follows the options of `python -m MODULE …` or `python SCRIPT …`. None for any other command."""
    options = [*map(str, command[1:])]
    while options and options[0] in ("-u", "-B"):
        del options[0]
    is_python = command[0] == sys.executable and bool(options)
    return options if is_python and (options[0] == "-m" or options[0].endswith(".py")) else None


def _become(call: Mapping[str, Any]) -> NoReturn:
    try:
        if call["start_new_session"]:
            os.setsid()
        for pipe_fd, standard_fd in ((call["p2cread"], 0), (call["c2pwrite"], 1), (call["errwrite"], 2)):
            if pipe_fd >= 0:
                os.dup2(pipe_fd, standard_fd)
        os.closerange(3, 4096)  # locks and sockets of the parent
        for number in (signal.SIGTERM, signal.SIGCHLD, signal.SIGHUP):
            signal.signal(number, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        if call["preexec_fn"] is not None:
            call["preexec_fn"]()
        if call["env"] is not None:
            os.environ.clear()
            os.environ.update(call["env"])
        os.chdir(call["cwd"] or ".")
        tempfile.tempdir = None
        weakref.finalize._registry.clear()  # type: ignore[attr-defined]  # e.g. those that remove the parent's files
        sys.stdout, sys.stderr = _unbuffered(1), _unbuffered(2)  # the old ones may take a pipe for a seekable file
        np.random.seed()  # `random` does this by itself
        sys.modules["torch"].seed()
        os.execv = lambda _, command: _run(command)
        _run(call["args"])
    finally:
        os._exit(70)  # never return into the parent's stack frames


def _unbuffered(descriptor: int) -> io.TextIOWrapper:
    file = io.FileIO(descriptor, "w", closefd=False)
    return io.TextIOWrapper(file, encoding="utf-8", errors="backslashreplace", write_through=True)


def _run(command: Sequence[object]) -> NoReturn:
    """Run a module or a script, and exit like an interpreter."""
    program = _program(command)
    assert program is not None, f"{command} is no module or script"
    setproctitle(" ".join([sys.executable, *program, *(f"{name}={os.environ.get(name)}" for name in _shown)]))
    is_module = program[0] == "-m"
    sys.argv = program[1:] if is_module else program
    folder = Path.cwd() if is_module else Path(program[0]).resolve().parent
    paths = [str(folder), *filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))]
    sys.path[:] = dict.fromkeys([*paths, *sys.path])
    warnings.filterwarnings("ignore", ".* found in sys.modules", RuntimeWarning)  # this is intended
    code = 0
    try:
        if is_module:
            runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        else:
            runpy.run_path(sys.argv[0], run_name="__main__")
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else int(end.code is not None)
        if isinstance(end.code, str):
            print(end.code, file=sys.stderr)
    except BaseException:  # noqa: BLE001  # the interpreter's outermost frame
        traceback.print_exc()
        code = 1
    with contextlib.suppress(BaseException):
        threading._shutdown()  # type: ignore[attr-defined]  # waits for threads
        atexit._run_exitfuncs()
    os._exit(code)
