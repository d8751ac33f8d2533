"""Starts a job's dry run, in a process of its own, because the user's code may load a lot or never end."""

import os
import pickle
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import IO

from gvm_api import env
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, from_line
from gvm_host.parent_end import end_with_this_process
from gvm_host.temporary import IMAGES_PREFIX, delete_abandoned
from gvm_host.user_code import code_folder


def dry_run(job: GVMTrainingJob, request: Request) -> Iterator[Note | SpecProblem | SpecError]:
    """The output, as it is made. A step that crashes or misses its deadline ends it with a warning."""
    output, its_end = Pipe(duplex=False)
    with output, its_end, tempfile.TemporaryFile() as request_file, tempfile.TemporaryFile() as log:
        pickle.dump(request, request_file)
        request_file.seek(0)
        with subprocess.Popen(
            [sys.executable, "-m", "gvm_checks.dry_run", str(its_end.fileno())],
            stdin=request_file,
            stdout=log,
            stderr=log,
            pass_fds=[its_end.fileno()],
            env=_variables(job, request),
            process_group=0,
            preexec_fn=end_with_this_process(),
        ) as process:
            its_end.close()
            try:
                yield from _read(output, log)
            finally:
                with suppress(ProcessLookupError, PermissionError):  # macOS raises the latter if all have ended
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                delete_abandoned(IMAGES_PREFIX, Path(tempfile.gettempdir()))


def _variables(job: GVMTrainingJob, request: Request) -> dict[str, str]:
    """The learner's environment variables. As in the learner, the folder of `spec.code` is not on PYTHONPATH."""
    variables = learner_variables(job.model_copy(update={"spec": job.spec.model_copy(update={"code": None})}))
    if request.has_code and (folder := code_folder(job)):
        variables[env.WORKER_PATH] = str(folder)
    if request.runs_here:
        return variables
    in_pods = {"HF_HOME", "HF_HUB_CACHE", "XDG_CACHE_HOME", "TMPDIR"} - os.environ.keys()  # nothing is written there
    return {name: value for name, value in variables.items() if name not in in_pods}


def _read(output: Connection, log: IO[bytes]) -> Iterator[Note | SpecProblem | SpecError]:
    step = Note("step", "starting", STEP_SECONDS)
    try:
        while output.poll(step.seconds):
            match said := from_line(output.recv_bytes()):
                case Note(kind="done"):
                    return
                case Note(kind="step"):
                    step = said
            yield said
        cause = f"took longer than {step.seconds:g} s"
    except EOFError, OSError:  # the latter if it has ended in the middle of an output
        log.seek(max(log.seek(0, os.SEEK_END) - 1000, 0))
        *_, last_line = ["", *log.read().decode(errors="replace").strip().splitlines()]
        cause = f"failed ({last_line or 'it was killed'})"
    yield SpecProblem("", f"the rest of the job was not checked, because {step.text} {cause}")


def learner_variables(job: GVMTrainingJob) -> dict[str, str]:
    """This process's variables, with those that the job gives its learner."""
    variables = {entry["name"]: str(entry["value"]) for entry in job.spec.learner.env if "value" in entry}
    paths = map(str, filter(None, [code_folder(job), variables.get("PYTHONPATH"), os.environ.get("PYTHONPATH")]))
    return variables | dict(os.environ) | {"PYTHONPATH": os.pathsep.join(paths)}
