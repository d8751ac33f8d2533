"""The allocator's SQLite database (WAL): jobs, counted changes, and the state of every prompt.

Every write of a job's state is one transaction, so a killed process loses at most the change that it had not answered.
`Jobs` holds a lock and makes one call at a time, except for `ping` and what the live page reads: `names`,
`load_allocation` and `load_progress`. They may be called at any time, because SQLite serialises access itself.

The file is locked exclusively, so no other process can count in it, and SQLite needs no shared memory, which network
file systems lack.
"""

import json
import logging
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gvm_allocator.allocation.estimates.rows import COLUMNS
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.service.ledger import Entry, Ledger
from gvm_allocator.service.state import JobState
from gvm_api.base import IS_RECORDED
from gvm_api.migrations.allocator import current_progress, current_totals, table_updates
from gvm_api.migrations.jobs import upgraded_allocation
from gvm_api.progress import Progress
from gvm_api.spec import AllocationSpec, Family
from gvm_api.wire import LedgerTotals

logger = logging.getLogger(__name__)

FORMAT = 5
"""Version of the tables, kept in the file as `user_version`. Raise it with every change to them, and let
`table_updates` bring older files up to date."""

_HELD_SECONDS = 60.0
"""How long to wait for a file that is locked. A network file system may only release the lock of a lost node after a
while."""
_DAMAGED = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
_SCHEMA = f"""
CREATE TABLE IF NOT EXISTS jobs (
    name TEXT PRIMARY KEY, allocation TEXT NOT NULL, totals TEXT NOT NULL, progress TEXT,
    models TEXT NOT NULL DEFAULT '[]', family TEXT
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS mutations (
    job TEXT NOT NULL, kind TEXT NOT NULL, iteration INTEGER NOT NULL, block INTEGER NOT NULL,
    key TEXT NOT NULL, digest TEXT NOT NULL, answer TEXT NOT NULL, UNIQUE (job, kind, iteration, block, key)
);
CREATE TABLE IF NOT EXISTS prompts (
    job TEXT NOT NULL, position INTEGER NOT NULL, id TEXT NOT NULL,
    {", ".join(f"{c} NOT NULL" for c in COLUMNS)},
    PRIMARY KEY (job, id)
) WITHOUT ROWID;
"""


class DamagedError(ValueError):
    """The file is not a database, or it is damaged."""


class HeldError(RuntimeError):
    """Another process has locked the file."""


class NewerError(RuntimeError):
    """A later release has written the file."""


class FullError(RuntimeError):
    """The disk is full. The message says what to do."""


class Store:
    """A database file. Its directory must exist.

    Raises:
        DamagedError: the file is not a database, or it is damaged.
        NewerError: a later release has written it, in a format that this one does not know.
        HeldError: another process still holds it after `held_seconds`.
    """

    def __init__(self, path: Path, *, held_seconds: float = _HELD_SECONDS) -> None:
        self._path = path.absolute()
        # Requests run on the server's threads, one at a time.
        self._db = sqlite3.connect(path, timeout=held_seconds, isolation_level=None, check_same_thread=False)
        try:
            self._prepare()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the database."""
        self._db.close()

    def ping(self) -> None:
        """Run a query, which raises sqlite3.Error if the database does not respond."""
        self._db.execute("SELECT count(*) FROM jobs").fetchall()

    def names(self) -> list[str]:
        """Every registered job."""
        return [name for (name,) in self._db.execute("SELECT name FROM jobs ORDER BY name")]

    def load(self, name: str) -> JobState | None:
        """A job's state, or None if it is not registered."""
        query = "SELECT allocation, totals, family, models FROM jobs WHERE name = ?"
        if (job_row := self._db.execute(query, [name]).fetchone()) is None:
            return None
        prompts = self._db.execute(
            f"SELECT id, {', '.join(COLUMNS)} FROM prompts WHERE job = ? ORDER BY position", [name]
        ).fetchall()
        mutations = self._db.execute(
            "SELECT kind, iteration, block, key, digest, answer FROM mutations WHERE job = ? ORDER BY rowid", [name]
        )
        allocation, totals, family, models = job_row
        posterior = Posterior([row[0] for row in prompts], [row[1:] for row in prompts], json.loads(models))
        ledger = Ledger(LedgerTotals.model_validate(current_totals(json.loads(totals))), map(Entry._make, mutations))
        return JobState(_allocation(allocation), posterior, ledger, family)

    def load_allocation(self, name: str) -> AllocationSpec | None:
        """A job's settings, or None if it is not registered."""
        row = self._db.execute("SELECT allocation FROM jobs WHERE name = ?", [name]).fetchone()
        return None if row is None else _allocation(row[0])

    def save_allocation(
        self, name: str, allocation: AllocationSpec, totals: LedgerTotals, family: Family | None = None
    ) -> None:
        """Add a job, or change its settings and totals. Without a `family`, it keeps the one that it has."""
        self._db.execute(
            "INSERT INTO jobs (name, allocation, totals, family) VALUES (?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET "
            "allocation = excluded.allocation, totals = excluded.totals, family = coalesce(excluded.family, family)",
            [name, allocation.model_dump_json(), totals.model_dump_json(), family],
        )

    def save_mutation(self, name: str, state: JobState, entry: Entry, changed: list[str]) -> None:
        """Write a change, the totals and the affected prompts in one transaction."""
        with self._transaction():
            self._write(name, state, [entry], changed)
            self._db.execute(
                "DELETE FROM mutations WHERE job = ? AND iteration < ?", [name, state.ledger.oldest_open_iteration]
            )
            self._update_job(name, "totals", state.ledger.totals.model_dump_json())

    def replace(self, name: str, state: JobState) -> None:
        """Replace everything stored for the job except its progress, in one transaction."""
        with self._transaction():
            self._db.execute("DELETE FROM mutations WHERE job = ?", [name])
            self._db.execute("DELETE FROM prompts WHERE job = ?", [name])
            self.save_allocation(name, state.allocation, state.ledger.totals, state.family)
            self._write(name, state, state.ledger.entries, state.posterior.ids)

    def delete(self, name: str) -> None:
        """Delete a job and everything stored for it, in one transaction."""
        with self._transaction():
            for table, column in (("mutations", "job"), ("prompts", "job"), ("jobs", "name")):
                self._db.execute(f"DELETE FROM {table} WHERE {column} = ?", [name])

    def load_progress(self, name: str) -> Progress | None:
        """The learner's latest report, if there is one."""
        row = self._db.execute("SELECT progress FROM jobs WHERE name = ?", [name]).fetchone()
        return None if row is None or row[0] is None else current_progress(Progress.model_validate_json(row[0]))

    def save_progress(self, name: str, progress: Progress) -> None:
        """Store the learner's report."""
        self._update_job(name, "progress", progress.model_dump_json())

    def _update_job(self, name: str, column: str, text: str) -> None:
        self._db.execute(f"UPDATE jobs SET {column} = ? WHERE name = ?", [text, name])

    def _write(self, name: str, state: JobState, entries: list[Entry], ids: list[str]) -> None:
        """Write these changes and prompts, and the fitted models."""
        self._db.executemany(
            "INSERT INTO mutations (job, kind, iteration, block, key, digest, answer) VALUES (?, ?, ?, ?, ?, ?, ?)",
            [(name, *entry) for entry in entries],
        )
        marks = ", ".join("?" * (3 + len(COLUMNS)))
        rows = zip(state.posterior.positions(ids), ids, state.posterior.rows(ids), strict=True)
        self._db.executemany(
            f"REPLACE INTO prompts (job, position, id, {', '.join(COLUMNS)}) VALUES ({marks})",
            [(name, position, prompt_id, *row) for position, prompt_id, row in rows],
        )
        self._update_job(name, "models", json.dumps(state.posterior.models()))

    def _prepare(self) -> None:
        try:
            self._db.execute("PRAGMA locking_mode = EXCLUSIVE")
            self._db.execute("PRAGMA journal_mode = WAL")
            self._db.execute("PRAGMA synchronous = FULL")
            integrity = self._db.execute("PRAGMA quick_check(1)").fetchone()[0]
        except sqlite3.DatabaseError as error:
            if error.sqlite_errorcode == sqlite3.SQLITE_BUSY:
                raise HeldError("the allocator's database is held by another process: end that one first") from error
            if error.sqlite_errorcode not in _DAMAGED:
                raise
            raise DamagedError(str(error)) from error
        if integrity != "ok":
            raise DamagedError(" ".join(integrity.split()))
        version = self._db.execute("PRAGMA user_version").fetchone()[0]
        if version > FORMAT:
            raise NewerError(
                f"the allocator's database is from a later release (format {version}, and this release reads up to "
                f"{FORMAT}); continue the run with that release"
            )
        self._db.executescript(_SCHEMA)
        for statement in table_updates(version, self._columns("jobs"), self._columns("prompts"), wanted=COLUMNS):
            self._db.execute(statement)
        self._db.execute(f"PRAGMA user_version = {FORMAT}")  # last: a killed update is repeated

    def _columns(self, table: str) -> set[str]:
        return {row[1] for row in self._db.execute(f"PRAGMA table_info({table})")}

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        self._db.execute("BEGIN IMMEDIATE")
        try:
            yield
            self._db.execute("COMMIT")
        except BaseException as error:
            if self._db.in_transaction:  # a full disk, for example, has already ended it
                self._db.execute("ROLLBACK")
            if isinstance(error, sqlite3.Error) and error.sqlite_errorcode == sqlite3.SQLITE_FULL:
                raise FullError(
                    f"{self._path} cannot be written: the disk is full. Free some space there, then start again: the "
                    "run continues from its last checkpoint"
                ) from error
            raise


def _allocation(text: str) -> AllocationSpec:
    """Stored settings. They were accepted once, perhaps by a release with fewer rules."""
    return AllocationSpec.model_validate(upgraded_allocation(json.loads(text)), context={IS_RECORDED: True})


def open_store(path: Path) -> Store:
    """Open a database file. A damaged one is renamed and replaced by a new one.

    The learner is then told that its job is unknown. It restarts, and restores the state from its checkpoint.
    """
    try:
        return Store(path)
    except DamagedError as error:
        aside = path.with_name(f"{path.name}.damaged")
        logger.warning("%s is damaged (%s) and kept as %s; the learner gives its state back", path, error, aside.name)
    path.replace(aside)
    for journal in ("-wal", "-shm"):  # they belong to the damaged file, but would be used for the new one
        path.with_name(f"{path.name}{journal}").unlink(missing_ok=True)
    return Store(path)
