"""However a stream ends, it leaves no connection behind. A run has one for each iteration."""

import asyncio
import json
import re

from rollout_servers import requests_for, sample_lines, until

from gvm_trainer.rollouts.client import RolloutClient


class Server:
    """Speaks HTTP on a real socket, and counts the connections that its client has not closed."""

    def __init__(self):
        self.num_open = 0

    async def serve(self, reader, writer):
        self.num_open += 1
        try:
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                body = await reader.readexactly(int(re.search(rb"Content-Length: (\d+)", head)[1]))
                answer = b"".join(sample_lines(json.loads(body)))
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer))
        except asyncio.IncompleteReadError, ConnectionError:
            self.num_open -= 1
            writer.close()


def test_a_stream_that_ends_at_any_moment_leaves_no_connection_in_use():
    async def run():
        server = Server()
        listening = await asyncio.start_server(server.serve, "127.0.0.1", 0)
        url = f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}"
        client = RolloutClient([url], max_tokens=8, concurrency=16, timeout_seconds=5, retries=0)
        async with asyncio.timeout(20), client:
            for num_turns in [*range(60)] * 2:
                async with client.stream() as stream:
                    drawing = asyncio.gather(*map(stream.draw, requests_for("a", 2)), return_exceptions=True)
                    for _ in range(num_turns):
                        await asyncio.sleep(0)
                await drawing
                await asyncio.sleep(0.001)
            await until(lambda: server.num_open <= 1)  # the one that is kept alive
        listening.close()

    asyncio.run(run())
