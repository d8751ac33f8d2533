"""Requests of the allocator's application, without a network."""

import asyncio
from typing import Any

import httpx2
from fastapi import FastAPI

HEADERS = {"Authorization": "Bearer secret"}


def request(app: FastAPI, method: str, path: str, **arguments: Any) -> httpx2.Response:
    """One request, with the token `secret` unless `headers` are given. An exception in the app is answered with 500."""

    async def send() -> httpx2.Response:
        transport = httpx2.ASGITransport(app, raise_app_exceptions=False)
        async with httpx2.AsyncClient(transport=transport, base_url="http://allocator") as client:
            return await client.request(method, path, **{"headers": HEADERS, **arguments})

    return asyncio.run(send())
