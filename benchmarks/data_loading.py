"""Time and peak memory from a file of short rows to the first iteration's prompts, beside `datasets`.

    python -m benchmarks.data_loading [--rows 200000 2000000] [--json]

Each measurement has a process of its own. `validate` is the check that `gvm validate` and `gvm run` make first.
`learner` loads all prompts and tokenises one iteration's. `datasets` loads the file, with an empty cache, and tokenises
the same number, as TRL does; `datasets_filtered` first drops the prompts that are too long, as verl does and as the
learner has done. Seconds are CPU time without imports and tokenizer. Memory includes them, and the pages of the cache
file that `datasets` has mapped.
"""

import argparse
import json
import multiprocessing
import resource
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.figures import tell

from gvm_api.spec import JobSpec

NUM_DRAWN = 4096
Work = Callable[[], None]


def write_rows(file: Path, num_rows: int) -> None:
    with file.open("w") as lines:
        for index in range(num_rows):
            first, second, price = index, index % 89, index % 17 + 2
            prompt = (
                f"A bakery makes {first} rolls before noon and {second} fewer after noon. A roll weighs {price} grams "
                "and is sold on the same day. How many rolls does the bakery make in a day?"
            )
            lines.write(json.dumps({"prompt": prompt, "answer": 2 * first - second}) + "\n")


def validate(spec: JobSpec) -> Work:
    from gvm_trainer.prompts.file_checks import check_files

    def work() -> None:
        assert not check_files(spec)

    return work


def learner(spec: JobSpec) -> Work:
    from gvm_trainer.prompts.order import PromptOrder
    from gvm_trainer.prompts.prompt_set import load_prompts
    from gvm_trainer.prompts.tokenizer import load_tokenizer

    tokenizer = load_tokenizer(spec.model)

    def work() -> None:
        prompts = load_prompts(spec, tokenizer)[0].prompts
        assert all(prompts[at].token_ids for at in PromptOrder(num_prompts=len(prompts), seed=0).draw(NUM_DRAWN))

    return work


def peer(spec: JobSpec, *, filters: bool) -> Work:
    import datasets

    from gvm_trainer.prompts.tokenizer import load_tokenizer

    datasets.disable_progress_bars()
    tokenizer = load_tokenizer(spec.model)

    def token_ids(questions: list[str]) -> Any:
        chats = [[{"role": "user", "content": question}] for question in questions]
        return tokenizer.apply_chat_template(chats, add_generation_prompt=True, return_dict=False)

    def fit(questions: list[str]) -> list[bool]:
        return [len(ids) <= spec.dataset.max_prompt_tokens for ids in token_ids(questions)]

    def work() -> None:
        with tempfile.TemporaryDirectory() as cache:
            rows = datasets.Dataset.from_json(spec.dataset.path, cache_dir=cache)
            if filters:
                rows = rows.filter(fit, batched=True, input_columns="prompt")
            assert all(token_ids(rows.shuffle(seed=0)[:NUM_DRAWN]["prompt"]))

    return work


LOADERS: dict[str, Callable[[JobSpec], Work]] = {
    "validate": validate,
    "learner": learner,
    "datasets": partial(peer, filters=False),
    "datasets_filtered": partial(peer, filters=True),
}


def measure(loader: str, spec: JobSpec) -> dict[str, float]:
    work = LOADERS[loader](spec)
    started = time.process_time()
    work()
    peak_bytes = 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return {"cpu_seconds": round(time.process_time() - started, 1), "peak_gb": round(peak_bytes / 1e9, 2)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, nargs="+", default=[200_000, 2_000_000], help=f"at least {NUM_DRAWN}")
    parser.add_argument("--loaders", nargs="+", choices=list(LOADERS), default=list(LOADERS))
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", help="only its tokenizer is used")
    parser.add_argument("--max-prompt-tokens", type=int, default=1024)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    result = {}
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "train.jsonl")
        dataset = {"path": str(file), "maxPromptTokens": options.max_prompt_tokens}
        spec = JobSpec.model_validate({"model": {"path": options.model}, "dataset": dataset})
        for num_rows in options.rows:
            write_rows(file, num_rows)
            for loader in options.loaders:
                with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as process:
                    result[f"{loader}_{num_rows}"] = process.submit(measure, loader, spec).result()
    tell(result, as_json=options.json)


if __name__ == "__main__":
    main()
