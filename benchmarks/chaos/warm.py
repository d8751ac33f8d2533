"""Starts Python modules as processes by forking this one, which has imported what they need.

Importing torch, transformers and DeepSpeed takes as long as hundreds of iterations of a tiny policy. Apart from that, a
forked process does not differ from a new one: it has the requested environment, file descriptors, session, signals and
arguments. In `/proc` its command line is followed by a text that identifies it.
"""

import atexit
import contextlib
import importlib
import inspect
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
from typing import Any, NoReturn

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
)
_SHOWN = ("RANK", env.RUN_DIR)
_COLD = subprocess.Popen._execute_child  # type: ignore[attr-defined]  # private: Python forks and executes here


def fork_python_modules() -> None:
    """From now on `python -m MODULE` is a fork of the process that starts it, here and in all forked processes."""
    getproctitle()  # finds the command line next to the environment, which must not have been changed
    for module in _HEAVY:
        importlib.import_module(module)
    subprocess.Popen._execute_child = _execute_child  # type: ignore[attr-defined]


def _execute_child(self: "subprocess.Popen[Any]", *arguments: Any) -> None:
    call = inspect.signature(_COLD).bind(self, *arguments).arguments
    module = _module(call["args"])
    if module is None:
        _COLD(self, *arguments)
        return
    sys.stdout.flush()
    sys.stderr.flush()
    self.pid = os.fork()
    if self.pid == 0:
        _become(module, call)
    self._child_created = True  # type: ignore[attr-defined]  # as the original does
    pipes = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
    self._close_pipe_fds(*(call[pipe] for pipe in pipes))  # type: ignore[attr-defined]  # likewise


def _module(command: Sequence[str]) -> list[str] | None:
    """The module of `python -m MODULE …` and its arguments."""
    options = [*command[1:]]
    while options and options[0] in ("-u", "-B"):
        del options[0]
    return options[1:] if command[0] == sys.executable and options[:1] == ["-m"] else None


def _become(module: list[str], call: Mapping[str, Any]) -> NoReturn:
    try:
        if call["start_new_session"]:
            os.setsid()
        for given, own in ((call["p2cread"], 0), (call["c2pwrite"], 1), (call["errwrite"], 2)):
            if given >= 0:
                os.dup2(given, own)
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
        for stream in (sys.stdout, sys.stderr):
            stream.reconfigure(write_through=True)  # type: ignore[union-attr]  # they are files
        os.execv = lambda _, command: _run([*map(str, command)])
        _run([sys.executable, "-m", *module])
    finally:
        os._exit(70)  # never return into the parent's stack frames


def _run(command: Sequence[str]) -> NoReturn:
    """Run a module, and exit like an interpreter."""
    module = _module(command)
    assert module is not None, f"{command} is no module"
    setproctitle(" ".join([*command, *(f"{name}={os.environ.get(name)}" for name in _SHOWN)]))
    sys.argv = module
    warnings.filterwarnings("ignore", ".* found in sys.modules", RuntimeWarning)  # this is intended
    code = 0
    try:
        runpy.run_module(module[0], run_name="__main__", alter_sys=True)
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
