"""Files in an object store, through obstore, and errors in the store's own words but without its credentials."""

import asyncio
import math
import os
import re
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote

from obstore.exceptions import BaseError
from obstore.store import ObjectStore, from_url
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception

from gvm_api.errors import SpecError
from gvm_api.load import one_line
from gvm_api.outages import Outage, Transient
from gvm_api.spec.mirror import SECRETS, MirrorSpec, is_credential

_PART_BYTES = 8 * 2**20
_MAX_PARTS = 9000  # S3 allows 10,000
_AT_ONCE = 8  # parts in flight, which are held in memory
_RETRY_WINDOW = 2.5
"""How long the client retries a request, in timeouts. Above 1, so that a request that timed out is retried too."""
_VARIABLES = {"s3": "AWS_ACCESS_KEY_ID", "gs": "GOOGLE_SERVICE_ACCOUNT_KEY", "az": "AZURE_STORAGE_ACCOUNT_KEY"}
_REFUSED = re.compile(r"status code: 40[0134]\b|Permission denied|Read-only file system")
_TRANSIENT = re.compile(r"<Code>(RequestTimeout|ExpiredToken|TokenRefreshRequired|IncompleteBody)</Code>")
"""Transient failures that S3 reports with the status 400."""
_WRONG_REGION = "incorrectly configured region"
_NOISE = re.compile(
    r"\s+Debug source:.*| in [0-9.]+[nµm]?s\b|, after [0-9]+ retries.*?(?= - )|<\?xml.*?\?>|\?\S*sig=\S+"
    r"|<(RequestId|HostId|StringToSign\w*|CanonicalRequest\w*|SignatureProvided|Token-0)>.*?</\1>",
    re.DOTALL,
)
"""What differs between two reports of the same failure, or repeats a request with its signature."""


class MirrorError(RuntimeError):
    """The store cannot be used."""

    def __init__(self, message: str, *, is_lasting: bool = False, status: int = 0) -> None:
        super().__init__(f"spec.storage.mirror: {message}")
        self.cause, self.transient = message, Transient(status)
        self.is_lasting = is_lasting
        """Whether a retry would fail too, because the store rejected the request and is not merely down."""


def part_bytes(file_bytes: int) -> int:
    """Size of the parts in which a file is sent."""
    return max(_PART_BYTES, math.ceil(file_bytes / _MAX_PARTS))


class Bucket:
    """The folder of one run. Keys are relative to it, and all methods raise `MirrorError`."""

    def __init__(self, spec: MirrorSpec, store: ObjectStore, secrets: Sequence[str]) -> None:
        self.url = spec.url.rstrip("/")
        self._store, self._secrets = store, secrets

    async def sizes(self) -> dict[str, int]:
        """Bytes of all files, by key."""
        with _as_mirror_error(f"{self.url} cannot be listed", self._secrets):
            return {file["path"]: file["size"] async for page in self._store.list_async() for file in page}

    async def read(self, key: str) -> bytes:
        """The content of a small file."""
        with _as_mirror_error(f"{self.url}/{key} cannot be read", self._secrets):
            return bytes(await (await self._store.get_async(key)).bytes_async())

    async def read_text(self, key: str, listed: Container[str]) -> str:
        """The text of a small file. Empty unless it is `listed`."""
        return (await self.read(key)).decode(errors="replace") if key in listed else ""

    async def write(self, key: str, content: bytes) -> None:
        """Create or replace a small file."""
        with _as_mirror_error(f"{self.url}/{key} cannot be written", self._secrets):
            await self._store.put_async(key, content, chunk_size=_PART_BYTES)

    async def upload(self, key: str, file: Path) -> None:
        """Create or replace a file of any size, which must not change meanwhile."""
        with _as_mirror_error(f"{self.url}/{key} cannot be written", self._secrets):
            size = part_bytes((await asyncio.to_thread(file.stat)).st_size)
            await self._store.put_async(key, file, chunk_size=size, max_concurrency=_AT_ONCE)

    async def download(
        self, key: str, num_bytes: int, file: Path, on_progress: Callable[[int], None] = lambda _: None
    ) -> None:
        """Copy a file of any size, or the rest of it. It is read in ranges, because the timeout applies to a request.

        `on_progress` gets the size of `file` whenever it has grown.

        Raises:
            OSError: `file` cannot be written.
        """
        file.parent.mkdir(parents=True, exist_ok=True)
        parts: deque[asyncio.Task[memoryview]] = deque()
        try:
            with file.open("ab") as target:
                starts = deque(range(target.tell(), num_bytes, _PART_BYTES))
                while starts or parts:
                    while starts and len(parts) < _AT_ONCE:
                        start = starts.popleft()
                        reading = self._read_range(key, start, min(start + _PART_BYTES, num_bytes))
                        parts.append(asyncio.create_task(reading))
                    await asyncio.to_thread(target.write, await parts.popleft())
                    on_progress(target.tell())
        finally:
            for part in parts:
                part.cancel()
            await asyncio.gather(*parts, return_exceptions=True)

    async def copy(self, key: str, num_bytes: int, target: str) -> None:
        """Copy a file of any size. It passes through this process, because S3's own copy is limited to 5 GB."""

        async def parts() -> AsyncIterator[bytes]:
            for start in range(0, num_bytes, _PART_BYTES):
                yield bytes(await self._read_range(key, start, min(start + _PART_BYTES, num_bytes)))

        if num_bytes <= _PART_BYTES:
            await self.write(target, await self.read(key))
            return
        with _as_mirror_error(f"{self.url}/{target} cannot be written", self._secrets):
            await self._store.put_async(target, parts(), chunk_size=part_bytes(num_bytes), max_concurrency=_AT_ONCE)

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete files, in this order."""
        for key in keys:
            with _as_mirror_error(f"{self.url}/{key} cannot be deleted", self._secrets):
                await self._store.delete_async(key)

    async def _read_range(self, key: str, start: int, end: int) -> memoryview:
        with _as_mirror_error(f"{self.url}/{key} cannot be read", self._secrets):
            return memoryview(await self._store.get_range_async(key, start=start, end=end))


@cache
def connect(spec: MirrorSpec) -> Bucket:
    """The bucket of `open_bucket`, and the same one at later calls. Call it before the user's code is imported."""
    return open_bucket(spec)


def open_bucket(spec: MirrorSpec) -> Bucket:
    """Take the stores' credentials out of the environment, where a user's code would find them. Sends no request.

    Raises:
        ValueError: the settings or the credentials are incomplete.
    """
    # A Secret that was made from a file ends with a line break.
    credentials = {name: value.strip() for name, value in os.environ.items() if is_credential(name)}
    secrets = [value for name, value in credentials.items() if value and name in (*SECRETS, "AWS_ACCESS_KEY_ID")]
    os.environ.update(credentials)
    try:
        check_credentials(spec, credentials)
        with _as_mirror_error(f"{spec.url} cannot be opened", secrets):
            return Bucket(spec, from_url(spec.url.rstrip("/"), **_options(spec)), secrets)
    except MirrorError as error:
        raise ValueError(str(error)) from None
    finally:
        for name in credentials:
            del os.environ[name]


def check_credentials(spec: MirrorSpec, credentials: Mapping[str, str]) -> None:
    """Refuse an endpoint without credentials, because the client would then ask the cloud for the machine's own.

    Raises:
        ValueError: there are none.
    """
    example = _VARIABLES.get(spec.url.partition(":")[0])
    if example is None or spec.endpoint is None:
        return
    if not any(value and name.startswith(example.partition("_")[0]) for name, value in credentials.items()):
        raise SpecError(
            "spec.storage.mirror.endpoint",
            f"there are no credentials for {spec.endpoint}",
            f"pass them through learner.envFrom, e.g. {example}, or export them before `gvm run`",
        )


async def retried[T](
    attempt: Callable[[], Awaitable[T]], outage: Outage, *, unless: Callable[[MirrorError], bool] = lambda _: False
) -> T:
    """The result of the first attempt that succeeds. `attempt` is a coroutine function.

    Raises:
        MirrorError: `unless` is true of it.
        OutageError: the store fails until the deadline.
    """

    def pause(state: RetryCallState) -> float:
        error = state.outcome and state.outcome.exception()
        assert isinstance(error, MirrorError), "nothing else is retried"
        return outage.failed(error.cause, error.transient)

    is_worth_it = retry_if_exception(lambda error: isinstance(error, MirrorError) and not unless(error))
    result: T = await AsyncRetrying(retry=is_worth_it, wait=pause)(attempt)
    outage.worked()
    return result


def _options(spec: MirrorSpec) -> dict[str, Any]:
    if spec.url.startswith("file:"):
        return {"mkdir": True, "automatic_cleanup": True}  # an empty folder would look like a checkpoint
    timeout = timedelta(seconds=spec.timeout_seconds)
    options: dict[str, Any] = {
        "client_options": {"timeout": timeout},
        "retry_config": {"retry_timeout": _RETRY_WINDOW * timeout},
    }
    if spec.endpoint is not None:
        options["config"] = {"base_url" if spec.url.startswith("gs:") else "endpoint": spec.endpoint.rstrip("/")}
        options["client_options"]["allow_http"] = spec.endpoint.startswith("http:")
    return options


@contextmanager
def _as_mirror_error(failure: str, secrets: Sequence[str]) -> Iterator[None]:
    try:
        yield
    except (BaseError, OSError, ValueError) as error:
        full_text = str(error)
        for secret in secrets:
            full_text = full_text.replace(secret, "***").replace(quote(secret, safe=""), "***")
        # Only the details say why a request could not be sent, e.g. Connection refused.
        cause = re.findall(r'(?:message|error): "([^"]+)"|\b(TimedOut)\b', full_text.partition("Debug source:")[2])
        summary = _NOISE.sub("", full_text[:100_000])
        if "error sending request" in summary and cause:
            summary += f": {''.join(cause[-1])}"
        message, status = f"{failure}: {one_line(summary, 600)}", re.search(r"status code: ([0-9]{3})", full_text)
        is_lasting = bool(_REFUSED.search(full_text)) and not _TRANSIENT.search(full_text)
        if _WRONG_REGION in full_text:
            message, is_lasting = f"{message}; set AWS_REGION to the bucket's region", True
        # Without the original error, whose traceback would show the text as it was.
        raise MirrorError(message, is_lasting=is_lasting, status=int(status[1]) if status else 0) from None
