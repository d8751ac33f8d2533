"""Reads a pickled `Request` from standard input, and sends each `Output` to the pipe that its argument names."""

import asyncio
import os
import pickle
import sys
from multiprocessing.connection import Connection

from gvm_checks.dry_run.episodes import try_episodes
from gvm_checks.dry_run.findings import Note, Output, Request, Say, as_line
from gvm_checks.dry_run.objective import try_functions, try_teacher
from gvm_checks.dry_run.prompts import try_prompts
from gvm_checks.dry_run.rewards import try_rewards
from gvm_checks.dry_run.sft import try_sft
from gvm_checks.dry_run.tokenizer import find_tokenizer
from gvm_checks.dry_run.weights import try_weights
from gvm_checks.dry_run.writer import Writer


async def dry_run(request: Request, say: Say) -> None:
    """Run each check whose prerequisites the earlier checks provide."""
    tokenizer = find_tokenizer(request, say)
    examples = try_prompts(request, tokenizer, say)
    writer = Writer(request.spec, tokenizer)
    attempts = await try_episodes(request, tokenizer, writer, examples, say)
    loaded = await try_rewards(request, writer, attempts, say)
    if examples and request.spec.sft is not None:
        await try_sft(request, tokenizer, loaded, say)
    try_weights(request, say)
    if request.trains:
        await try_teacher(request, tokenizer, say)
        try_functions(request, say)


def main(descriptor: int) -> None:
    """Run the request. Its output has a pipe of its own, so libraries and user code may print."""
    os.set_inheritable(descriptor, False)
    with Connection(descriptor, readable=False) as pipe:

        def say(output: Output) -> None:
            pipe.send_bytes(as_line(output).encode())

        asyncio.run(dry_run(pickle.load(sys.stdin.buffer), say))
        say(Note("done"))


if __name__ == "__main__":
    main(int(sys.argv[1]))
