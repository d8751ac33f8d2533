"""The judges and tools of a run, each with the settings by which its outages are found."""

import json
import logging
import threading
from collections.abc import MutableMapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from gvm_api.outages import Outage
from gvm_api.status import LearnerCondition
from gvm_runs.directory import RunDirectory, replace_file
from gvm_tasks.workers.outages import Service

logger = logging.getLogger(__name__)

WORKED = "services.json"
"""A file in the run directory, with the names of the judges and tools that have worked in this run."""
_NUM_PROBES = 6
"""Users' code gets several probes, because not all of its calls need the server behind it."""


class Services:
    """The judges and tools of one run. It remembers across restarts which of them have worked.

    Args:
        troubles: gets the message of each outage, and an empty string when it ends.
    """

    def __init__(
        self, run_dir: Path, *, deadline_seconds: float, troubles: MutableMapping[LearnerCondition, str]
    ) -> None:
        self._file, self._deadline_seconds, self._troubles = run_dir / WORKED, deadline_seconds, troubles
        self._has_only_checkpoints = not self._file.exists() and bool(RunDirectory(run_dir).find_checkpoints())
        self._worked: set[str] = set()
        self._lock = threading.Lock()  # judges have an event loop of their own
        with suppress(FileNotFoundError, ValueError):  # then each of them has to show again that it works
            self._worked = set(json.loads(self._file.read_text(encoding="utf-8")))

    def judge(self, name: str, *, concurrency: int, is_http: bool, checksum: str = "") -> Service:
        """A part of the reward. A run with a checkpoint had a working reward, even if it recorded no names.

        Args:
            checksum: identifies the user's files. If they have worked unchanged, any exception may mean an outage, such
                as one from parsing a proxy's error page.
        """
        with_code = [f"{name} {checksum}"] if checksum else []
        return Service(
            self._outage(name, "RewardJudging", has_worked=self._has_only_checkpoints or name in self._worked),
            concurrency=concurrency,
            num_probes=1 if is_http else _NUM_PROBES,
            is_remote=is_http or not self._worked.isdisjoint(with_code),
            confirms_failures=True,
            on_first_success=partial(self._remember, name, *with_code),
        )

    def tool(self, name: str, *, concurrency: int) -> Service:
        """A tool, a method of the environment's class, or the agent."""
        return Service(
            self._outage(name, "EnvironmentWorking", has_worked=name in self._worked),
            concurrency=concurrency,
            num_probes=_NUM_PROBES,
            needs_majority=True,
            confirms_failures=True,
            on_first_success=partial(self._remember, name),
        )

    def server(self, name: str, condition: LearnerCondition, *, concurrency: int) -> Service:
        """Another server that training depends on. Its outages are reported under `condition`."""
        return Service(
            self._outage(name, condition, has_worked=name in self._worked),
            concurrency=concurrency,
            is_remote=True,
            on_first_success=partial(self._remember, name),
        )

    def _outage(self, name: str, condition: LearnerCondition, *, has_worked: bool) -> Outage:
        on_trouble = partial(self._troubles.__setitem__, condition)
        return Outage(name, deadline_seconds=self._deadline_seconds, has_worked=has_worked, on_trouble=on_trouble)

    def _remember(self, *names: str) -> None:
        with self._lock:
            self._worked.update(names)
            try:
                replace_file(self._file, json.dumps(sorted(self._worked)))
            except OSError as error:  # the next record explains what is wrong with the volume
                logger.warning("%s cannot be written: %s", self._file, error)
