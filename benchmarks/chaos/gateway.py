"""A judge, and an S3 server behind a relay, both of which fail when a file tells them to.

    python -m benchmarks.chaos.gateway FOLDER JUDGE_PORT RELAY_PORT

The files FOLDER/judge and FOLDER/store contain one of `points.OUTAGES`, and the Unix time at which it ends.
"""

import asyncio
import json
import re
import signal
import sys
import time
import zlib
from contextlib import suppress
from email.utils import formatdate
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from benchmarks.chaos.points import JUDGE, STORE
from tests.support.s3_server import s3_server

_HOST = "127.0.0.1"
_ONE_IN = 50
"""So many responses make the judge fail whenever it sees them."""


async def _fails(file: Path, client: asyncio.StreamWriter) -> bool:
    """Treat a request as the current outage says, if there is one."""
    kind, end = file.read_text().split() if file.exists() else ("", "0")
    if (seconds := float(end) - time.time()) <= 0:
        return False
    if kind == "hang":
        await asyncio.sleep(seconds)
        return False
    if kind == "reset":
        client.transport.abort()
    else:
        retry_after = f"Retry-After: {formatdate(float(end) + 1, usegmt=True)}\r\n" if kind == "429" else ""
        client.write(_reply(int(kind), "<Error><Code>SlowDown</Code></Error>", retry_after))
    return True


def _reply(status: int, text: str, headers: str = "") -> bytes:
    return f"HTTP/1.1 {status} -\r\nContent-Length: {len(text)}\r\nConnection: close\r\n{headers}\r\n{text}".encode()


async def _judge(file: Path, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    with suppress(ConnectionError, asyncio.IncompleteReadError):
        length = re.findall(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))[0]
        request = json.loads(await reader.readexactly(int(length)))
        if not await _fails(file, client):
            is_fatal = zlib.crc32(f"{request['prompt']} {request['response']}".encode()) % _ONE_IN == 0
            client.write(_reply(500 if is_fatal else 200, json.dumps(request["label"] in request["response"])))
    client.close()


async def _relay(file: Path, port: int, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    answers, store = await asyncio.open_connection(_HOST, port)

    async def answer() -> None:
        with suppress(ConnectionError):
            while data := await answers.read(2**16):
                client.write(data)
        client.close()

    answering = asyncio.create_task(answer())
    with suppress(ConnectionError):
        while (data := await reader.read(2**16)) and not await _fails(file, client):
            store.write(data)
    store.close()
    await answering


async def _serve(folder: Path, judge_port: int, relay_port: int, store_port: int) -> None:
    await asyncio.start_server(partial(_judge, folder / JUDGE), _HOST, judge_port, backlog=1024)
    relay = await asyncio.start_server(partial(_relay, folder / STORE, store_port), _HOST, relay_port)
    print("ready", flush=True)
    await relay.serve_forever()


def main() -> None:
    """Serve until SIGTERM."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    folder, judge_port, relay_port = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    with s3_server(folder) as store:
        asyncio.run(_serve(folder, judge_port, relay_port, urlsplit(store.endpoint).port or 80))


if __name__ == "__main__":
    main()
