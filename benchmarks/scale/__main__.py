"""Whether anything waits for rank 0, at 1,024 prompts × 8 samples × 8,192 tokens.

    python -m benchmarks.scale intake [--servers 8 32 128] [--prompts 102 1024] [--repeats 1] [--json]
    python -m benchmarks.scale idle [--servers 8 32 128] [--repeats 3] [--json]

`intake` runs one iteration of the real loop against servers that answer at once, over HTTP; see `rank0`. `idle` lets
the real client sample from a model of H100 servers, on a simulated clock; see `idle`. Figures with three
values are smallest, median and largest.
"""

import argparse
import multiprocessing
from concurrent.futures import ProcessPoolExecutor

from benchmarks.figures import spread, tell
from benchmarks.scale import idle, rank0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["intake", "idle"])
    parser.add_argument("--servers", type=int, nargs="+", default=[8, 32, 128])
    parser.add_argument("--prompts", type=int, nargs="+", default=[1024])
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", help="intake: for its tokenizer")
    parser.add_argument("--repeats", type=int, default=1)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    for num_prompts in options.prompts:
        for num_servers in options.servers:
            runs = [
                idle.measure(num_prompts, num_servers, seed)
                if options.what == "idle"
                else _apart(options.model, num_prompts, num_servers)
                for seed in range(options.repeats)
            ]
            about = {"benchmark": options.what, "prompts": num_prompts, "servers": num_servers}
            tell(about | {name: spread([run[name] for run in runs]) for name in runs[0]}, as_json=options.json)


def _apart(model: str, num_prompts: int, num_servers: int) -> dict[str, float]:
    """In a new process, whose peak memory is that of this run."""
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as process:
        return process.submit(rank0.measure, model, num_prompts, num_servers).result()


if __name__ == "__main__":
    main()
