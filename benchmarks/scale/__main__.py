"""Whether anything waits for rank 0, at 1,024 prompts × 8 samples × 8,192 tokens.

    python -m benchmarks.scale intake [--servers 8 32 128] [--prompts 102 1024] [--repeats 1] [--json]
    python -m benchmarks.scale idle [--servers 8 32 128] [--repeats 3] [--json]
    python -m benchmarks.scale fleet [--gpus 64 16] [--settings 1/2 2/2 3/2 6/1] [--layouts 1] [--records FILE]

`intake` runs one iteration of the real loop against servers that answer at once, over HTTP; see `rank0`. `idle` lets
the real client sample from a model of H100 servers, on a simulated clock; see `idle`. Figures with three
values are smallest, median and largest. `fleet` prices a sample with the real loop, for each setting of
maxStaleness/updatesPerIteration that its records lack; see `fleet`.
"""

import argparse
import itertools
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from benchmarks.figures import spread, tell
from benchmarks.scale import fleet, idle, prices, rank0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["intake", "idle", "fleet"])
    parser.add_argument("--gpus", type=int, nargs="+", default=[64, 16])
    parser.add_argument("--settings", nargs="+", default=["1/2", "2/2", "3/2", "6/1"], metavar="LEAD/UPDATES")
    parser.add_argument("--layouts", type=int, default=1, help="fleet: how many to try for each setting")
    parser.add_argument("--records", type=Path, default=prices.PUBLISHED)
    parser.add_argument("--servers", type=int, nargs="+", default=[8, 32, 128])
    parser.add_argument("--prompts", type=int, nargs="+", default=[1024])
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", help="intake: for its tokenizer")
    parser.add_argument("--repeats", type=int, default=1)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.what == "fleet":
        _price(options)
        return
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


def _price(options: argparse.Namespace) -> None:
    known = {(p.mean_tokens, p.limit, p.num_gpus, p.lead, p.updates) for p in prices.read_prices(options.records)}
    for num_gpus, setting in itertools.product(options.gpus, options.settings):
        lead, updates = map(int, setting.split("/"))
        for mean, limit in fleet.LENGTHS:
            if (mean, limit, num_gpus, lead, updates) not in known:
                price = fleet.measure(mean, limit, num_gpus, lead, updates, num_layouts=options.layouts)
                with options.records.open("a") as file:
                    print(price.model_dump_json(), file=file)
                tell(price.model_dump(), as_json=options.json)
        gain = prices.gain(num_gpus, lead, updates, options.records)
        tell({"gpus": num_gpus, "setting": setting, "gain": gain and round(gain, 2)}, as_json=options.json)


def _apart(model: str, num_prompts: int, num_servers: int) -> dict[str, float]:
    """In a new process, whose peak memory is that of this run."""
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as process:
        return process.submit(rank0.measure, model, num_prompts, num_servers).result()


if __name__ == "__main__":
    main()
