"""Weight-update calls of one rollout server (vLLM with VLLM_SERVER_DEV_MODE=1)."""

import asyncio
import ssl
from collections.abc import Awaitable, Iterable
from functools import cache
from typing import Any

import httpx2
from pydantic import TypeAdapter
from tenacity import retry, retry_if_exception_type, stop_after_delay, wait_fixed

from gvm_api import env
from gvm_trainer.rollouts.servers import http_timeout
from gvm_trainer.weight_sync.contract import UnreachableError, WeightSyncError
from gvm_trainer.weight_sync.fingerprints import Worker

UNDEFINED_VERSION = "undefined"
"""Version of a server that is loading weights or was interrupted while doing so. Samples from it are rejected."""

_COPIES = TypeAdapter(list[list[Worker]])
_HEALTH_SECONDS = 10.0
_RESUME_SECONDS = 3.0


def open_http(timeout_seconds: float) -> httpx2.AsyncClient:
    """A client for weight-update calls. It keeps no connections, because vLLM may close an idle one during a call."""
    limits = httpx2.Limits(max_keepalive_connections=0)
    return httpx2.AsyncClient(
        headers=env.authorization(),
        timeout=http_timeout(timeout_seconds),
        limits=limits,
        trust_env=False,
        verify=_tls(),
    )


@cache
def _tls() -> ssl.SSLContext:
    """httpx2's default. It would read all certificates again for each client, which blocks the event loop for 40 ms."""
    return httpx2.create_ssl_context(trust_env=False)


async def wait_for_all[T](calls: Iterable[Awaitable[T]]) -> list[T]:
    """Wait for all, then raise the first error, so that none is still working when the caller continues."""
    outcomes: list[Any] = await asyncio.gather(*calls, return_exceptions=True)
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            raise outcome
    return outcomes


class ServerControl:
    """Weight-update calls of one server, each with a time limit. Errors name the server and the step."""

    def __init__(self, http: httpx2.AsyncClient, url: str, *, timeout_seconds: float) -> None:
        self._http = http
        self._timeout_seconds = timeout_seconds
        self.url = url

    async def pause(self, *, mid_response: bool = False) -> None:
        """Stop generating, at once or after the current requests, and clear the cache."""
        # Keys and values of the old weights must not be used with the new ones. Unfinished responses are read again.
        await self._call("pause", params={"mode": "keep" if mid_response else "wait", "clear_cache": "true"})

    @retry(
        retry=retry_if_exception_type(WeightSyncError),
        stop=stop_after_delay(_RESUME_SECONDS),
        wait=wait_fixed(0.2),
        reraise=True,
    )
    async def resume(self) -> None:
        """Continue generating. Repeated if it fails, because a server that stays paused would hold all requests."""
        await self._call("resume")

    async def sleep(self, *, drops_weights: bool = False) -> None:
        """Abort all requests and free the GPU. The weights move to the host's memory, unless they are dropped."""
        if drops_weights:
            await self.set_undefined()
        await self._call("sleep", params={"level": "2" if drops_weights else "1"})

    async def wake(self) -> None:
        """Take the GPU again, with any weights that were kept, and continue generating."""
        await self._call("wake_up")

    async def is_up(self) -> bool:
        """Whether the server answers."""
        try:
            await self.version()
        except UnreachableError:
            return False
        return True

    async def prefetch(self, info: dict[str, Any]) -> str | None:
        """Let the server download a shard while it goes on sampling. Returns where it offers it to others, if so."""
        response = await self._call("gvm/v1/prefetch", json=info)
        if info["relay_port"] is None or response.status_code != httpx2.codes.OK:
            return None
        return str(httpx2.URL(self.url).copy_with(scheme="http", port=response.json()["port"], path="")).rstrip("/")

    async def init(self, info: dict[str, Any]) -> None:
        """Tell the server's weight-transfer engine how to reach the learner."""
        await self._call("init_weight_transfer_engine", json={"init_info": info})

    async def leave_group(self) -> None:
        """Let the server's workers leave their NCCL group, if they are in one."""
        await self.abandon()  # vLLM refuses to leave during an update
        await self._call("shutdown_weight_transfer_engine")

    async def start(self) -> None:
        """Start an update. Replaces one that a learner left unfinished when it died."""
        try:
            await self._call("start_weight_update")
        except WeightSyncError:
            await self.abandon()
            await self._call("start_weight_update")

    async def update(self, info: dict[str, Any]) -> None:
        """Perform one step of the current update."""
        await self._call("update_weights", json={"update_info": info})

    async def finish(self, version: int) -> None:
        """Finish the update and set the policy version."""
        await self._call("finish_weight_update", json={"weight_version": str(version)})

    async def abandon(self) -> None:
        """Cancel an update that was not loaded, if there is one."""
        # If a step fails, vLLM closes the update itself, and then answers this request with 500.
        await self._call("finish_weight_update", ok=(httpx2.codes.INTERNAL_SERVER_ERROR,))

    async def set_version(self, version: str) -> None:
        """Set the version of the current weights."""
        await self._call("update_weight_version", json={"new_version": version})

    async def set_undefined(self) -> None:
        """Mark all further samples of this server as invalid."""
        await self.set_version(UNDEFINED_VERSION)

    async def version(self) -> str:
        """The version of the weights, "default" for those that the server started with."""
        return str((await self._call("weight_info", method="GET")).json()["weight_version"])

    async def world_size(self) -> int:
        """The number of workers with weights (tensor × pipeline × data parallel)."""
        return int((await self._call("get_world_size", method="GET")).json()["world_size"])

    async def nccl_version(self) -> int:
        """The version of the server's NCCL, such as 22907."""
        return int((await self._call("gvm/v1/info", method="GET")).json()["nccl_version"])

    async def lasting_share(self) -> float | None:
        """The share of its GPUs' memory that the server always holds. None if it frees them when it sleeps."""
        info = (await self._call("gvm/v1/info", method="GET")).json()
        return None if info["can_sleep"] else float(info["memory_share"])

    async def fingerprints(self) -> list[list[Worker]]:
        """The workers of each copy of the model."""
        return _COPIES.validate_json((await self._call("gvm/v1/fingerprints", method="GET")).content)

    async def can_check_weights(self) -> bool:
        """Whether the server has the route of the next two methods, which only takes POST."""
        absent = httpx2.codes.NOT_FOUND
        response = await self._call("weight_checker", method="GET", ok=(absent, httpx2.codes.METHOD_NOT_ALLOWED))
        return response.status_code != absent

    async def checksums(self) -> dict[str, str]:
        """SHA-256 of each worker's weights, by WORKER:NAME."""
        return dict((await self._call("weight_checker", json={"action": "checksum"})).json()["checksums"])

    async def zero_weights(self) -> None:
        """Set all weights to zero."""
        await self._call("weight_checker", json={"action": "reset"})

    async def _call(
        self,
        step: str,
        *,
        method: str = "POST",
        json: dict[str, Any] | None = None,
        params: dict[str, str] | None = None,
        ok: tuple[int, ...] = (),
    ) -> httpx2.Response:
        try:
            async with asyncio.timeout(self._timeout_seconds):
                response = await self._http.request(method, f"{self.url}/{step}", json=json, params=params)
        except TimeoutError as error:
            raise WeightSyncError(
                f"rollout server {self.url}: {step} did not answer within {self._timeout_seconds:g} s"
            ) from error
        except (httpx2.NetworkError, httpx2.ConnectTimeout, httpx2.RemoteProtocolError) as error:
            raise UnreachableError(f"rollout server {self.url}: {step} failed: {error!r}") from error
        except httpx2.HTTPError as error:
            raise WeightSyncError(f"rollout server {self.url}: {step} failed: {error!r}") from error
        if response.is_error and response.status_code not in ok:
            message = f"rollout server {self.url}: {step} failed (HTTP {response.status_code}): {response.text[:500]}"
            # A server that restarted since it fetched the weights knows nothing of the update.
            is_lost = "start_weight_update must be called" in response.text or await self._has_lost_its_engine()
            raise UnreachableError(message) if is_lost else WeightSyncError(message)
        return response

    async def _has_lost_its_engine(self) -> bool:
        """Whether the engine process has died. vLLM's API answers for some seconds more."""
        try:
            response = await self._http.get(f"{self.url}/health", timeout=_HEALTH_SECONDS)
        except httpx2.HTTPError:
            return True
        return response.status_code == httpx2.codes.SERVICE_UNAVAILABLE
