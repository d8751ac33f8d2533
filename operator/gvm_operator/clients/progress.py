"""Reads the learners' progress from the jobs' allocators, so that learners need no permissions in the cluster."""

import asyncio

import httpx
from pydantic import ValidationError

from gvm_api.load import one_line
from gvm_api.progress import NOT_REGISTERED, REASON_HEADER, Progress

_TIMEOUT_SECONDS = 3.0
_MAX_CONCURRENT_READS = 32
_REJECTED = "HTTP 401, because the operator's token key has changed; suspend and resume the job"


class ProgressReader:
    """Reads progress from allocators. One that does not respond is not an error.

    `url_pattern` is the URL of a job's allocator, with the placeholders {name} and {namespace}.
    """

    def __init__(self, url_pattern: str) -> None:
        self._url_pattern = url_pattern
        self._semaphore = asyncio.Semaphore(_MAX_CONCURRENT_READS)
        self._http = httpx.AsyncClient(timeout=_TIMEOUT_SECONDS, trust_env=False)

    async def read(self, namespace: str, name: str, token: str) -> Progress | str:
        """A job's progress, or why it cannot be read."""
        url = self._url_pattern.format(namespace=namespace, name=name)
        async with self._semaphore:
            try:
                response = await self._http.get(
                    f"{url}/v1/jobs/{name}/progress", headers={"Authorization": f"Bearer {token}"}
                )
                if response.headers.get(REASON_HEADER) == NOT_REGISTERED:
                    return Progress(phase="Starting")  # the allocator's answer before the first report
                if response.status_code == httpx.codes.UNAUTHORIZED:
                    return _REJECTED
                if not response.is_success:
                    return f"HTTP {response.status_code}"
                return Progress.model_validate_json(response.content)
            except httpx.HTTPError as error:
                return one_line(f"{type(error).__name__}: {error}", 200).removesuffix(":")
            except ValidationError:
                return "its answer is not a report that this operator knows"

    async def close(self) -> None:
        """Close all connections."""
        await self._http.aclose()
