"""The margins of the weight sync's checks in bfloat16, with a pretrained model on vLLM and DeepSpeed.

    python -m benchmarks.parity MODEL [--sibling MODEL] [--repeats 3] [--device cuda]

An adapter gets three updates on the answers of examples/reverse.yaml. A right server is then treated as suspect, on new
prompts each time, and afterwards given faults. Each line has the difference of log-probabilities as a share of the
tolerance, and whether the fingerprints have found a fault. The sibling is another model of the same shape.
"""

import argparse
import asyncio
import json
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
from benchmarks.servers import rollout_server
from tests.support.job_files import read_job, set_fields
from tests.support.lab.run import one_rank
from torch import Tensor
from transformers import AutoTokenizer, PreTrainedTokenizerBase

from gvm_api.spec import GVMTrainingJob
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.engine.collective import Collective, open_collective
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.contract import SyncResult, Weights, WeightShape, WeightSyncError
from gvm_trainer.weight_sync.parity import ParityCheck
from gvm_trainer.weight_sync.policy_sync import PolicySync
from gvm_trainer.weight_sync.probes import PROBE_TOKENS, probe_every_server
from gvm_trainer.weight_sync.staged import FilesystemWeightSync

_ROOT = Path(__file__).parents[1]


@dataclass(frozen=True)
class _Tensors:
    """Implements `Weights`."""

    tensors: dict[str, Tensor]

    def declared(self) -> list[WeightShape]:
        return [WeightShape(name, tensor.dtype, tuple(tensor.shape)) for name, tensor in self.tensors.items()]

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], **_: bool) -> T:
        return use(iter(self.tensors.items()))


class _FaultySync(FilesystemWeightSync):
    """Overwrites what it has sent with `wrong` weights, if there are any."""

    wrong: dict[str, Tensor] | None = None

    async def push(self, weights: Weights, version: int) -> SyncResult:
        pushed = await super().push(weights, version)
        return await super().push(_Tensors(self.wrong), version) if self.wrong else pushed


def _job(model: str) -> GVMTrainingJob:
    manifest = read_job(_ROOT / "examples/reverse.yaml")
    settings = {
        "model.path": model,
        "model.dtype": "bfloat16",
        "algorithm.name": "raft",
        "evaluation": {"datasets": []},
    }
    paths = {"dataset.path": str(_ROOT / manifest["spec"]["dataset"]["path"]), "weightSync.backend": "filesystem"}
    set_fields(manifest["spec"], settings | paths)
    return GVMTrainingJob.model_validate(manifest)


def _answer(prompt: Prompt, tokenizer: PreTrainedTokenizerBase) -> TrainingSample:
    tokens = np.array(tokenizer.encode(f" {prompt.answer}\n", add_special_tokens=False), np.int32)
    unlikely = np.full(len(tokens), -20.0, np.float32)  # so that all importance weights are at their cap
    return TrainingSample(
        key=(prompt.id, "main", 0),
        prompt_token_ids=prompt.token_ids,
        response_token_ids=tokens,
        old_logprobs=unlikely,
        rollout_logprobs=unlikely,
        advantages=np.ones(len(tokens)),
        weight=1.0,
    )


async def _report(case: str, parity: ParityCheck, prompts: PromptSet, first: int, **facts: object) -> None:
    """Judge the server as if its samples of four prompts had raised a suspicion."""
    chosen = [prompts.prompts[at] for at in range(first, first + 64)]
    parity.training = PromptSet(prompts=chosen[4:], num_dropped=0)
    with suppress(WeightSyncError):  # the share is above 1 then
        await parity.judge(await probe_every_server(parity.client, [prompt.token_ids for prompt in chosen[:4]]))
    difference = parity.latest.mean_abs
    figures = {"difference": difference, "rounding": parity.rounding or 0.0, "share": difference / parity.tolerance}
    print(json.dumps({"case": case} | {name: round(value, 3) for name, value in figures.items()} | facts), flush=True)


async def _error_of_sync(policy_sync: PolicySync) -> str:
    engine = policy_sync.collective.engine
    engine.num_updates += 1  # or nothing would be sent
    try:
        await policy_sync.push(version=engine.num_updates)
    except WeightSyncError as error:
        return str(error).split(": ")[1]
    return ""


async def _measure(options: argparse.Namespace, job: GVMTrainingJob, collective: Collective, folder: Path) -> None:
    spec, engine, tokenizer = job.spec, collective.engine, AutoTokenizer.from_pretrained(options.model)
    prompts, metrics = load_prompts(spec, tokenizer)[0], LearnerMetrics(job)

    @asynccontextmanager
    async def serving(model: str) -> AsyncIterator[tuple[PolicySync, _FaultySync]]:
        with (
            rollout_server(_job(model), folder / "server.log", options.device) as url,
            closing(_FaultySync([url], directory=folder / "weights", timeout_seconds=600)) as sync,
        ):
            client = RolloutClient([url], max_tokens=PROBE_TOKENS, concurrency=64, timeout_seconds=600, retries=0)
            async with client:
                parity = ParityCheck(spec=spec, client=client, collective=collective, metrics=metrics, training=prompts)
                yield (
                    PolicySync(
                        spec=spec, sync=sync, client=client, collective=collective, metrics=metrics, parity=parity
                    ),
                    sync,
                )

    adapters = []
    for step in range(3):
        adapters.append({name: matrix.clone() for name, matrix in engine.each_weight(trained_only=True)})
        engine.update([_answer(prompts.prompts[at], tokenizer) for at in range(4 * step, 4 * step + 4)], step)
    weights = dict(engine.each_weight())
    names = [name for name, weight in weights.items() if ".mlp." in name and weight.ndim == 2]
    names = [name for name in names if weights[name].shape == weights[names[-1]].shape]
    first, second = names[len(names) // 2 :][:2]  # the MLP's last matrix in two layers in the middle
    faults = {
        "dropped adapter": adapters[0],
        "missed sync": adapters[-1],
        "zeroed tensor": weights | {first: 0 * weights[first].abs()},
        "swapped tensors": weights | {first: weights[second], second: weights[first]},
    }
    async with serving(options.model) as (policy_sync, sync):
        parity, client, error = policy_sync.parity, policy_sync.client, await _error_of_sync(policy_sync)
        for num_tokens in (1, PROBE_TOKENS):
            client.training = replace(client.training, max_tokens=num_tokens)
            for repeat in range(options.repeats):
                await _report("right", parity, prompts, 64 * repeat, response_tokens=num_tokens, fingerprints=error)
        for case, sync.wrong in faults.items():
            await _report(case, parity, prompts, 0, fingerprints=await _error_of_sync(policy_sync))
    if options.sibling:
        async with serving(options.sibling) as (policy_sync, _):
            error = await _error_of_sync(policy_sync)
            await _report("another base model", policy_sync.parity, prompts, 0, fingerprints=error)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model")
    parser.add_argument("--sibling")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--device", choices=["cpu", "cuda"], default="cpu", help="the server's")
    options = parser.parse_args()
    job = _job(options.model)
    with (
        closing(one_rank(job.spec)) as gang,
        open_collective(gang, build_engine(job.spec, gang)) as collective,
        tempfile.TemporaryDirectory(prefix="parity-") as folder,
    ):
        asyncio.run(_measure(options, job, collective, Path(folder)))


if __name__ == "__main__":
    main()
