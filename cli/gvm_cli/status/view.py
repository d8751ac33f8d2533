"""The output of `gvm status`: a table of jobs, one job in detail, or JSON. Pure."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from operator import itemgetter
from typing import Any

from pydantic import ValidationError
from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.table import Table
from rich.text import Text

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.status import JobStatus
from gvm_api.wording import MISSING
from gvm_cli.status.hints import is_bad, next_steps
from gvm_operator.decision.conditions import HEALTH, LEARNING, find
from gvm_operator.decision.objects import time_of
from gvm_runs.display.summary import or_dash

_ROOM_FOR_MESSAGES = 150
"""Terminal width from which the table includes messages."""
_ROOM_FOR_ALL, _LEFT_OUT = 120, ("ALLOC", "RESTARTS")
"""Terminal width below which some facts are only shown in the detailed view."""
_PHASE_STYLES = {"Running": "green", "Succeeded": "green", "Failed": "red"}
_NUM_EVENTS = 10


@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    """The result of one look at the cluster."""

    shown: RenderableType
    data: Any
    """The same content as JSON data."""
    remark: str = ""
    """What could not be read."""

    def __rich__(self) -> RenderableType:
        return Group(self.shown, Text(self.remark, style="red")) if self.remark else self.shown

    def as_json(self) -> str:
        """One line. `remark` explains what could not be read."""
        remark = {"remark": self.remark} if self.remark else {}
        return json.dumps(self.data | remark)


def table(jobs: Sequence[Manifest], place: str, now: datetime, *, selector: str | None = None) -> View:
    """Jobs of a namespace, or of all if `place` is empty, one per line."""
    ordered = sorted(jobs, key=lambda job: (job["metadata"]["namespace"], job["metadata"]["name"]))
    data = {"jobs": [_as_dict(job, read_status(job)) for job in ordered]}
    if not ordered:
        where = f"namespace {place}; gvm status -A lists all jobs" if place else "the cluster"
        labels = f" with the labels {selector}" if selector else ""
        return View(shown=Text(f"no jobs{labels} in {where}"), data=data)
    return View(shown=_Jobs(jobs=ordered, shows_namespace=not place, now=now), data=data)


@dataclass(frozen=True, kw_only=True, slots=True)
class _Jobs:
    """A table in which messages that do not fit are placed below their row."""

    jobs: Sequence[Manifest]
    shows_namespace: bool
    now: datetime

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        left_out = ["MESSAGE"] if options.max_width < _ROOM_FOR_MESSAGES else []
        left_out += [] if self.shows_namespace else ["NAMESPACE"]
        left_out += _LEFT_OUT if options.max_width < _ROOM_FOR_ALL else ()
        rows = [_row(job, read_status(job), self.now) for job in self.jobs]
        left_out += ["REWARD"] if all(row["REWARD"].plain in (MISSING, row["ACCURACY"].plain) for row in rows) else []
        if "REWARD" not in left_out and all(row["ACCURACY"].plain == MISSING for row in rows):
            left_out.append("ACCURACY")
        columns = [column for column in rows[0] if column not in left_out]
        shown = _table(*columns)
        for row in rows:
            shown.add_row(*(row[column] for column in columns))
        yield shown
        for job, row in zip(self.jobs, rows, strict=True):
            if limits := read_status(job).progress.score_limits:
                yield Text.assemble((f"{row['NAME'].plain}: ", "bold"), f"in the evaluation, {limits}")
            if row["MESSAGE"].plain and "MESSAGE" in left_out:
                yield Text.assemble(
                    (f"{row['NAME'].plain}: ", "bold"), row["MESSAGE"], no_wrap=True, overflow="ellipsis"
                )


def detail(job: Manifest, events: Sequence[Manifest], now: datetime) -> View:
    """One job with roles, conditions, events, checkpoints and next steps."""
    status, recent = read_status(job), sorted(map(_event, events), key=itemgetter("lastTimestamp"))[-_NUM_EVENTS:]
    steps, progress = list(next_steps(job, status, now)), status.progress
    parts: list[RenderableType] = [*_head(job, status, now), Text(), _roles(status)]
    parts += [Text(), _conditions(status, now)] if status.conditions else []
    parts += [Text(), _events(recent, now)] if recent else []
    if status.checkpoints:
        parts.append(Text(f"\ncheckpoints  {status.checkpoints}"))
    if progress.best_checkpoint:
        parts.append(Text(f"best         {progress.best_checkpoint}, iteration {progress.best_iteration}"))
    if model := progress.model:
        parts.append(Text(f"model        iteration {model.iteration}" + (f", {model.scores}" if model.scores else "")))
    if steps:
        parts += [Text("\nnext", style="bold"), *(Text(f"  {step}") for step in steps)]
    data = _as_dict(job, status) | {"events": recent, "next": steps}
    return View(shown=Group(*parts), data=data)


def read_status(job: Manifest) -> JobStatus:
    """A job's status, without fields that only a newer operator knows."""
    try:
        return JobStatus.model_validate(job.get("status") or {}, extra="ignore")
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        field = ".".join(map(str, first["loc"]))
        return JobStatus(message=f"status.{field} cannot be read; the operator has a different version than this gvm")


def _row(job: Manifest, status: JobStatus, now: datetime) -> dict[str, Text]:
    metadata, reward = job["metadata"], status.progress.eval_reward
    return {
        "NAMESPACE": Text(metadata["namespace"]),
        "NAME": Text(metadata["name"]),
        "PHASE": _phase(status),
        "ITER": Text(status.progress.summary or MISSING),
        "ACCURACY": Text(or_dash(status.progress.accuracy, ".3f")),
        "REWARD": Text(or_dash(reward.mean if reward else None, ".3f")),
        "ROLLOUT": Text(status.role(names.ROLLOUT).summary or MISSING),
        "ALLOC": Text(status.role(names.ALLOCATOR).summary or MISSING),
        "LEARNER": Text(status.role(names.LEARNER).summary or MISSING),
        "RESTARTS": Text(str(status.restarts)),
        "AGE": Text(_age(metadata.get("creationTimestamp"), now)),
        # Each job is one line, however long its message.
        "MESSAGE": Text(status.message, no_wrap=True, overflow="ellipsis"),
    }


def _head(job: Manifest, status: JobStatus, now: datetime) -> list[Text]:
    metadata = job["metadata"]
    title = Text.assemble((metadata["name"], "bold"), f" in {metadata['namespace']}  ", _phase(status))
    title.append(f"  {_age(metadata.get('creationTimestamp'), now)} old")
    has_verdicts = status.progress.accuracy is not None or status.progress.eval_reward is None
    figures = {
        "iteration": status.progress.summary or MISSING,
        **({"accuracy": or_dash(status.progress.accuracy, ".3f")} if has_verdicts else {}),
        **({"held-out mean reward": status.progress.eval_reward.text} if status.progress.eval_reward else {}),
        "samples/s": or_dash(status.progress.samples_per_second, ".0f"),
        "restarts": str(status.restarts),
    }
    lines = [
        status.message,
        "  ".join(f"{name} {value}" for name, value in figures.items()),
        status.progress.score_limits and f"in the evaluation, {status.progress.score_limits}",
        f"SFT {status.progress.sft.text}" if status.progress.sft else "",
        status.progress.resumed.text if status.progress.resumed else "",
    ]
    learning = find(status.conditions, LEARNING)
    findings = learning.message.splitlines() if learning and learning.status == "False" else []
    return [title, *map(Text, filter(None, lines)), *(Text(f"warning: {each}", style="yellow") for each in findings)]


def _roles(status: JobStatus) -> Table:
    shown = _table("ROLE", "READY", "FAILED")
    for role in names.ROLES:
        counts = status.role(role)
        shown.add_row(role, counts.summary or MISSING, str(counts.failed))
    return shown


def _conditions(status: JobStatus, now: datetime) -> Table:
    shown = _table("CONDITION", "STATUS", "REASON", "AGE", "MESSAGE")
    for condition in (each for each in status.conditions if each.type not in HEALTH):  # those repeat the others
        style = "red" if is_bad(condition) else "green" if condition.status == "True" else "yellow"
        has_findings = (condition.type, condition.status) == (LEARNING, "False")
        message = Text("see the warnings above" if has_findings else condition.message)
        age = _age(condition.last_transition_time, now)
        shown.add_row(condition.type, Text(condition.status, style=style), condition.reason, age, message)
    return shown


def _events(events: Sequence[dict[str, Any]], now: datetime) -> Table:
    shown = _table("LAST SEEN", "TYPE", "EVENT", "COUNT", "MESSAGE")
    for event in events:
        style = "red" if event["type"] == "Warning" else ""
        last_seen, count = _age(event["lastTimestamp"], now), str(event["count"])
        shown.add_row(last_seen, Text(event["type"], style=style), event["reason"], count, Text(event["message"]))
    return shown


def _event(event: Manifest) -> dict[str, Any]:
    texts = {key: event.get(key) or "" for key in ("type", "reason", "message")}
    last_seen = event.get("lastTimestamp") or event.get("eventTime") or event["metadata"].get("creationTimestamp") or ""
    return {**texts, "count": event.get("count") or 1, "lastTimestamp": last_seen}


def _as_dict(job: Manifest, status: JobStatus) -> dict[str, Any]:
    metadata = {key: job["metadata"].get(key) for key in ("namespace", "name", "creationTimestamp")}
    return {**metadata, "status": status.model_dump(mode="json")}


def _table(*columns: str) -> Table:
    shown = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for column in columns:
        is_long = column in ("MESSAGE", "NAME", "NAMESPACE")  # these continue on the next line if there is no room
        shown.add_column(column, no_wrap=not is_long, overflow="fold" if is_long else "ellipsis")
    return shown


def _phase(status: JobStatus) -> Text:
    return Text(status.heading, style=_PHASE_STYLES.get(status.heading, "yellow"))


def _age(timestamp: str | None, now: datetime) -> str:
    """A duration in kubectl's format: 45s, 17m, 5h, 3d."""
    moment = time_of(timestamp)
    if moment is None:
        return MISSING
    seconds = max(timedelta(), now - moment) // timedelta(seconds=1)
    for unit, length, most in (("s", 1, 120), ("m", 60, 7200), ("h", 3600, 172_800)):
        if seconds < most:
            return f"{seconds // length}{unit}"
    return f"{seconds // 86_400}d"
