"""Runs `python -m MODULE` as a fork of a server that has imported it, which saves the imports at every start."""

import contextlib
import multiprocessing
import os
import runpy
import sys
from collections.abc import Callable, Iterator, Mapping
from multiprocessing import forkserver
from multiprocessing.process import BaseProcess
from pathlib import Path

Start = Callable[[Mapping[str, str], Path], BaseProcess]
"""Starts the module with an environment, and appends its output to a log."""


@contextlib.contextmanager
def preloaded(module: str) -> Iterator[Start]:
    """A process has one fork server, so only one module can be preloaded at a time."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([f"{module}.__main__"])

    def start(environment: Mapping[str, str], log: Path) -> BaseProcess:
        log.touch()
        process = context.Process(target=_run, args=(module, dict(environment), log), daemon=True)
        process.start()
        return process

    try:
        yield start
    finally:
        for process in multiprocessing.active_children():  # the server only ends after its forks
            if isinstance(process, context.Process):
                process.kill()
        forkserver._forkserver._stop()  # there is no public way


def _run(module: str, environment: dict[str, str], log: Path) -> None:
    with log.open("ab") as file:
        os.dup2(file.fileno(), sys.stdout.fileno())
        os.dup2(file.fileno(), sys.stderr.fileno())
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = [module]
    del sys.modules[f"{module}.__main__"]
    runpy.run_module(module, run_name="__main__", alter_sys=True)
