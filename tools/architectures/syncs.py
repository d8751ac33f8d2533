"""python -m tools.architectures.syncs [CASE ...]: check the main families' weight syncs, laid out as on GPUs.

The learner makes an update to a tiny model, and vLLM's own code loads the weights from before and after it. No server
starts, so this also works with the wheel for GPUs. It needs the `VARIABLES` in its environment.
"""

import itertools
import os
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import torch

from gvm_cli.run.ports import free_ports
from gvm_trainer.engine.fingerprint import fingerprints_of
from gvm_trainer.engine.gang import Gang
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights
from tools.architectures.gpu_layout import Layout
from tools.architectures.served_model import IS_NEWER
from tools.architectures.tiny_model import write_tiny_model
from tools.architectures.trial import WAYS, Trained, train, transformers_logprobs

CASES = {
    "llama": ("LlamaForCausalLM", Layout(tp=2)),
    "qwen2": ("Qwen2ForCausalLM", Layout(tp=2)),
    "qwen3": ("Qwen3ForCausalLM", Layout(tp=4)),
    "qwen3:fp8": ("Qwen3ForCausalLM", Layout(fp8=True)),
    "qwen3_moe": ("Qwen3MoeForCausalLM", Layout(dp=2)),
    "qwen3_5": ("Qwen3_5ForConditionalGeneration", Layout(tp=2)),
    "qwen4_exp": ("Qwen4ExpForConditionalGeneration", Layout()),
    "qwen4_moe": ("Qwen4MoeForConditionalGeneration", Layout(tp=2)),
    "gemma3": ("Gemma3ForConditionalGeneration", Layout(tp=2)),
    "gemma4": ("Gemma4ForConditionalGeneration", Layout(tp=2)),
    "gpt_oss": ("GptOssForCausalLM", Layout(tp=2)),
    "gpt_oss:dp": ("GptOssForCausalLM", Layout(dp=2)),
    "gpt_oss:fp8": ("GptOssForCausalLM", Layout(fp8=True)),
    "granitemoehybrid": ("GraniteMoeHybridForCausalLM", Layout(tp=2)),
}
"""vLLM's class and the server's layout. A case's name begins with the model's type."""


def faults(case: str, folder: Path, gang: Gang) -> Iterator[str]:
    """What goes wrong in each way of syncing."""
    architecture, layout = CASES[case]
    write_tiny_model(case.partition(":")[0], architecture, folder)
    expected = transformers_logprobs(folder)
    whole, adapted = (train(folder, gang, has_adapter=has, expected=expected) for has in (False, True))
    for way in WAYS:
        if fault := _sync(folder, layout, adapted if way == "adapter" else whole, way):
            yield f"{way}: {fault}"


def _sync(folder: Path, layout: Layout, trained: Trained, way: str) -> str:
    """The first sync must restore what each worker has loaded from the files, and the learner's checks must pass."""
    workers = {place: layout.worker(folder, *place) for place in itertools.product(range(layout.dp), range(layout.tp))}
    expected = ExpectedWeights(base=trained.frozen, is_merged=way == "adapter")
    for weights in (trained.first, trained.second):
        is_first = weights is trained.first
        for place, worker in workers.items():
            before = worker.tensors()
            with layout.as_worker(*place):
                if is_first and not layout.fp8:  # as in a run
                    worker.zero()
                (worker.load_one_by_one if way == "nccl" else worker.load)(weights)
            changed = [name for name, now in worker.tensors().items() if not _same(now, before[name])]
            if is_first and changed:
                return f"the first sync does not restore {', '.join(changed)}"
            if not (is_first or changed):
                return "the update does not arrive"
        expected.sent = {key: value for named in weights.items() for key, value in fingerprints_of(*named).items()}
        for copy in range(layout.dp):
            reports = [workers[copy, rank].fingerprints()[0] for rank in range(layout.tp)]
            if is_first:
                expected.learn_layout(reports, copy)
            if fault := expected.fault(reports, copy):
                return f"the learner's checks refuse a sync: {fault}"
    return ""


def _same(tensor: torch.Tensor, original: torch.Tensor) -> bool:
    return torch.equal(tensor.double().nan_to_num(), original.double().nan_to_num())


def main() -> int:
    """Print each case's result, and return the exit code."""
    (port,) = free_ports(1)
    os.environ.update(MASTER_ADDR="127.0.0.1", MASTER_PORT=str(port), RANK="0", LOCAL_RANK="0", WORLD_SIZE="1")
    gang, has_failed = Gang(collective_timeout_seconds=60), False
    for case in sys.argv[1:] or [case for case in CASES if IS_NEWER or not case.startswith("qwen4")]:
        with TemporaryDirectory() as folder:
            try:
                found = list(faults(case, Path(folder), gang))
            except Exception as error:  # noqa: BLE001 (the other cases still run)
                traceback.print_exc()
                found = [repr(error)]
        print(f"{case}: {'; '.join(found) or 'ok'}", flush=True)
        has_failed |= bool(found)
    gang.close()
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
