"""Downloads the images of a data set: many at a time, each with its own retries, and in a run only once."""

import atexit
import hashlib
import itertools
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path
from urllib.parse import urlsplit

import httpx

from gvm_api.errors import SpecError
from gvm_api.outages import Outage, OutageError, as_transient
from gvm_api.outages.policy import FIRST_CONTACT_SECONDS, backoff_seconds
from gvm_host.temporary import IMAGES_PREFIX, TemporaryFolder, delete_abandoned
from gvm_runs.disk.storage import writing
from gvm_tasks.images.image import MOST_BYTES, MOST_PIXELS, Image

_NUM_CONNECTIONS = 16
_FETCH_SECONDS, _MOST_REDIRECTS = 30.0, 5
_QUIET_RETRIES = 2
"""Retries of an image before its host is reported as unavailable. Busy hosts refuse single requests all the time."""

_ssl_context = cache(httpx.create_ssl_context)


@dataclass(frozen=True, kw_only=True, slots=True)
class RunContext:
    """Where a run keeps downloaded images, and how it reports on them."""

    folder: Path
    on_progress: Callable[[str, float], None]
    """Gets a stage, and the fraction of it that is complete."""
    new_outage: Callable[..., Outage]
    """Gets the name of a service, and `has_worked`."""


run_context: ContextVar[RunContext | None] = ContextVar("run_context", default=None)
"""Set by the learner for all data sets that it reads. Commands that only check a job use a temporary folder."""


@cache
def _temporary_folder() -> Path:
    base = Path(tempfile.gettempdir())
    delete_abandoned(IMAGES_PREFIX, base)
    folder = TemporaryFolder(IMAGES_PREFIX, base)
    atexit.register(folder.cleanup)
    return Path(folder.name)


class Downloads:
    """The images on the allowed `hosts`, as files."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self._hosts, self.run = hosts, run_context.get()
        self._errors: dict[str, Exception] = {}
        self._working_hosts: set[str | None] = set()
        self._decoding = threading.Lock()
        """Images are decoded one at a time, because each can take hundreds of megabytes."""

    def get(self, url: str, *, upcoming: Iterable[str] = ()) -> Path:
        """The content at a URL. If it has to be downloaded, the `upcoming` URLs are downloaded with it.

        Raises:
            ValueError: it cannot be fetched. The message continues a sentence about the image.
            OutageError: in a run, its host has failed until the deadline.
        """
        if self._is_pending(url):
            self._download_all(list(filter(self._is_pending, dict.fromkeys([url, *upcoming]))))
        error = self._errors.get(url)
        if isinstance(error, OutageError) and self.run is None:
            raise SpecError(
                "", "cannot be fetched, because its host keeps limiting requests", "try again later"
            ) from error
        if error:
            raise error
        return self._file(url)

    def _file(self, url: str) -> Path:
        key = repr((url, sorted(self._hosts)))  # a job must not get what only another job's hosts allow
        return (self.run.folder if self.run else _temporary_folder()) / hashlib.sha256(key.encode()).hexdigest()

    def _is_pending(self, url: str) -> bool:
        return url not in self._errors and not self._file(url).exists()

    def _download_all(self, urls: Sequence[str]) -> None:
        """Stops at the first URL that fails. Its error is only raised if a row that the job uses needs it."""
        cancelled = threading.Event()
        client = httpx.Client(
            verify=_ssl_context(),
            timeout=_FETCH_SECONDS,
            max_redirects=_MOST_REDIRECTS,
            event_hooks={"request": [self._check_host]},  # also called for each redirect
        )
        with client, ThreadPoolExecutor(_NUM_CONNECTIONS, thread_name_prefix="images") as pool:
            results = pool.map(partial(self._download, client, cancelled), urls)
            try:
                for url in urls:  # noqa: B007  # the handler needs it
                    next(results)
            except (ValueError, OutageError) as error:
                self._errors[url] = error
            finally:
                cancelled.set()

    def _download(self, client: httpx.Client, cancelled: threading.Event, url: str) -> None:
        host, outage, pause = urlsplit(url).hostname, None, 0.0
        for attempt in itertools.count(1):
            if cancelled.wait(pause):
                break
            try:
                content = _fetch(client, url)
            except ValueError as error:
                transient = as_transient(error)
                if transient and attempt <= _QUIET_RETRIES and transient.retry_after_seconds <= _FETCH_SECONDS:
                    pause = transient.retry_after_seconds or backoff_seconds(attempt)
                elif transient and (self.run or transient.is_throttled):
                    outage = outage or self._new_outage(host)
                    pause = outage.failed(f"{urlsplit(url).path} {error}", transient)
                else:
                    raise
            else:
                self._working_hosts.add(host)
                self._keep(url, content)
                break
        if outage:
            outage.end()

    def _new_outage(self, host: str | None) -> Outage:
        service = f"the image host {host}"
        if self.run is None:
            return Outage(service, deadline_seconds=2 * FIRST_CONTACT_SECONDS)
        return self.run.new_outage(service, has_worked=host in self._working_hosts)

    def _keep(self, url: str, content: bytes) -> None:
        with self._decoding:
            Image.of(content, max_pixels=MOST_PIXELS)  # raises for an error page, which a restart must not find
        file = self._file(url)
        file.parent.mkdir(parents=True, exist_ok=True)
        with writing(file, needed_bytes=len(content), remedy="lower dataset.limit"):
            with file.with_suffix(".partial").open("wb") as unfinished:
                unfinished.write(content)
                unfinished.flush()
                if self.run:
                    os.fsync(unfinished)
            file.with_suffix(".partial").replace(file)

    def _check_host(self, request: httpx.Request) -> None:
        if not any(fnmatchcase(request.url.host, host.lower()) for host in self._hosts):
            raise SpecError(
                "", f"is on the host {request.url.host}", "download it, or allow that host in spec.dataset.imageHosts"
            )


def _fetch(client: httpx.Client, url: str) -> bytes:
    """One attempt. The cause of its ValueError tells whether another attempt may succeed."""
    deadline, content = time.monotonic() + _FETCH_SECONDS, bytearray()
    try:
        with client.stream("GET", url, follow_redirects=True) as response:
            if not response.is_success:
                cause = httpx.HTTPStatusError("", request=response.request, response=response)
                fix = "try again later, or download it" if as_transient(cause) else "correct its URL"
                raise SpecError("", f"cannot be fetched (HTTP {response.status_code})", fix) from cause
            for chunk in response.iter_bytes():
                content += chunk
                if len(content) > MOST_BYTES:
                    break
                if time.monotonic() > deadline:
                    raise httpx.ReadTimeout(f"it takes more than {_FETCH_SECONDS:g} s")
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        raise SpecError("", f"cannot be fetched ({type(error).__name__}: {error})", "check its URL") from error
    return bytes(content)
