"""Records a pool: python -m benchmarks.pool.record FOLDER --data DATA [--model CHECKPOINT]

Samples responses to the prompts of benchmarks/word-problems.yaml with vLLM, judges them with the job's reward, and
sketches their gradients. It takes about 100 minutes on one core, and continues where it stopped if it is repeated.
"""

import argparse
import json
import os
import random
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from benchmarks.pool.projections import Projector
from benchmarks.pool.recorded import PooledPrompt, read_responses, write_part
from tqdm import tqdm

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.pattern import AnswerPattern

JOB = Path(__file__).parents[1] / "word-problems.yaml"
PROMPTS_PER_PART, SAMPLES_PER_PROMPT, NUM_DIRECTIONS = 40, 4, 2
MAX_RESPONSE_TOKENS = 128
"""Twice the job's, so that the pool shows what stopping long responses early can save."""
_NUM_CALIBRATING = 16
_IN_THIS_PROCESS = {
    "VLLM_ENABLE_V1_MULTIPROCESSING": "0",
    "VLLM_CPU_KVCACHE_SPACE": "3",
    "VLLM_CPU_OMP_THREADS_BIND": "nobind",
    "VLLM_NO_USAGE_STATS": "1",
    "VLLM_HOST_IP": "127.0.0.1",
    "TORCH_COMPILE_DISABLE": "1",
}


def sample(spec: JobSpec, model: str, revision: str | None, prompts: Path, files: Sequence[Path]) -> None:
    """Write the responses of these parts. A part has the same prompts and seeds for every model."""
    os.environ |= _IN_THIS_PROCESS
    from vllm import LLM, SamplingParams

    rows = read_responses(prompts)
    random.Random(0).shuffle(rows)
    engine = LLM(
        model,
        revision=revision,
        dtype="float32",
        max_model_len=spec.dataset.max_prompt_tokens + MAX_RESPONSE_TOKENS,
        enforce_eager=True,
        enable_chunked_prefill=False,
        max_num_batched_tokens=8192,
        distributed_executor_backend="uni",
    )
    system = {"role": "system", "content": spec.dataset.system_prompt}
    for file in tqdm(files, desc="sampling"):
        numbers = range(int(file.stem) * PROMPTS_PER_PART, (int(file.stem) + 1) * PROMPTS_PER_PART)
        chats: list = [[system, {"role": "user", "content": rows[at]["prompt"]}] for at in numbers]  # type: ignore[type-arg]
        limits = {"n": SAMPLES_PER_PROMPT, "max_tokens": MAX_RESPONSE_TOKENS}
        settings = [SamplingParams(**limits, seed=at * SAMPLES_PER_PROMPT) for at in numbers]
        lines = []
        for at, result in zip(numbers, engine.chat(chats, settings, use_tqdm=False), strict=True):
            responses = [
                {"tokens": list(each.token_ids), "text": each.text, "finished": each.finish_reason == "stop"}
                for each in result.outputs
            ]
            line = {"id": rows[at]["id"], "answer": rows[at]["answer"], "prompt": result.prompt_token_ids}
            lines.append(json.dumps(line | {"responses": responses}) + "\n")
        file.with_suffix(".tmp").write_text("".join(lines))
        file.with_suffix(".tmp").replace(file)


def measure(spec: JobSpec, projector: Projector, file: Path) -> None:
    """Judge and project one part. Most tokens belong to prompts without a success, of which one response is enough."""
    assert spec.reward.pattern is not None, "the job says where the answer is"
    reward, prompts = MathReward(AnswerPattern(spec.reward.pattern)), []
    for at, row in enumerate(read_responses(file)):
        accepted = np.array(
            [each["finished"] and reward(each["text"], row["answer"]) == 1 for each in row["responses"]]
        )
        responses = [each["tokens"] for each in row["responses"]]
        features, projected = projector.project(
            row["prompt"],
            responses if accepted.any() else responses[:1],
            num_directions=NUM_DIRECTIONS,
            seed=int(file.stem) * PROMPTS_PER_PART + at,
        )
        lengths = np.array([len(each) for each in responses])
        prompts.append(
            PooledPrompt(
                num_tokens=len(row["prompt"]),
                features=features,
                lengths=lengths,
                accepted=accepted,
                projected=projected,
            )
        )
    write_part(file.with_suffix(".npz"), prompts)


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where the pool is kept")
    parser.add_argument(
        "--data", type=Path, required=True, help="folder with train.jsonl, see benchmarks/results/studies.md"
    )
    parser.add_argument("--model", help="a checkpoint's model folder; default: the job's model")
    parser.add_argument("--parts", type=int, default=8, help=f"of {PROMPTS_PER_PART} prompts each; default: 8")
    options = parser.parse_args()
    if not (prompts := options.data / "train.jsonl").is_file():
        parser.error(
            f"--data: {prompts} does not exist; benchmarks/results/studies.md says how to get the word problems"
        )
    spec = load_job(JOB).spec
    model, revision = (options.model, None) if options.model else (spec.model.path, spec.model.revision)
    options.folder.mkdir(parents=True, exist_ok=True)
    files = [options.folder / f"{part:02}.jsonl" for part in range(options.parts)]
    if unsampled := [file for file in files if not file.exists()]:
        sample(spec, model, revision, prompts, unsampled)
    if unmeasured := [file for file in files if not file.with_suffix(".npz").exists()]:
        projector = Projector(model, revision)
        first = read_responses(files[0])[:_NUM_CALIBRATING]
        projector.calibrate([(row["prompt"], row["responses"][0]["tokens"]) for row in first])
        for file in tqdm(unmeasured, desc="projecting"):
            measure(spec, projector, file)


if __name__ == "__main__":
    main()
