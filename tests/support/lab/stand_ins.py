"""A learner and a sampler that wait instead of computing, and whose policy is a single number.

Every update changes the number depending on everything it was trained on, and every response depends on the number. Two
runs with the same final number therefore had exactly the same samples, results, weights and updates.
"""

import hashlib
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import numpy as np
import torch
import yaml
from tests.support.job_files import RAFT_JOB
from tests.support.lab.run import run_around
from tests.support.lab.sampler import Row, Sampler
from tests.support.lab.sampler_app import Response
from transformers import AutoConfig, AutoTokenizer, PretrainedConfig, PreTrainedTokenizerBase

from gvm_api.load import load_job
from gvm_runs.disk.checksums import Sums
from gvm_tasks.datatypes.samples import SequenceScore, TrainingSample
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.weight_sync.probes import PROBE_TOKENS

ROOT = Path(__file__).parents[3]
UPDATES = 2
"""Updates per iteration."""
LOGPROB = -0.5
"""log π of every token, for both."""
RESPONSES, ACCEPTED = ("7", "8", "17", "9"), "7"
"""Tokens of random responses, and the pattern that accepted ones match."""


def write_job(folder: Path, *, policy: str = "gvm_auto", checkpoint_every: int = 2, **algorithm: Any) -> Path:
    """The arithmetic example's job with a few prompts that are repeated.

    `algorithm` contains changes to that section of the job file.
    """
    job = yaml.safe_load(RAFT_JOB.read_text())
    spec = job["spec"]
    spec["model"]["path"] = str(ROOT / spec["model"]["path"])
    spec["dataset"] |= {"path": str(ROOT / spec["dataset"]["path"]), "limit": 40}
    spec["reward"] = {"type": "regex", "pattern": ACCEPTED, "workers": 1}
    spec["algorithm"] |= {"promptsPerIteration": 16, "updatesPerIteration": UPDATES} | algorithm
    spec["allocation"] |= {"policy": policy, "samplesPerPrompt": 1}
    spec["evaluation"] = {"datasets": []}
    spec["storage"] = {"checkpointEveryIterations": checkpoint_every}
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


class Learner:
    """Replaces the engine and the gang.

    Args:
        update: called at each update, and takes as long as one does.
        send: called when the weights are read, and takes as long as writing and downloading them does.
        config: that of the job's model, from which the costs of tokens are estimated.
    """

    device = torch.device("cpu")
    warnings = ()
    shares_prefixes = False
    is_bfloat16 = False
    num_parameters = (1, 1)

    def __init__(self, update: Callable[[], None], send: Callable[[], None], config: PretrainedConfig) -> None:
        self._update, self._send = update, send
        self.policy = SimpleNamespace(model=SimpleNamespace(config=config))
        self.number, self.num_updates = 0, 0
        self._is_amid_updates = False

    def call(self, target: object, method: str, *args: Any) -> Any:
        """See `Gang.call`."""
        return getattr(target, method)(*args)

    def broadcast_call(self, method: str, *args: Any) -> None:
        """Does nothing, because there are no other ranks."""

    def update(self, samples: Sequence[TrainingSample], position: int, *_: Any) -> UpdateStats:
        """See `Engine.update`."""
        self._is_amid_updates = True
        self._update()
        self._is_amid_updates = (position + 1) % UPDATES != 0
        with np.printoptions(threshold=sys.maxsize, floatmode="unique"):
            text = f"{self.number} {samples}".encode()
        self.number = int.from_bytes(hashlib.blake2b(text, digest_size=8).digest())
        self.num_updates += 1
        return UpdateStats(
            loss=0.0,
            grad_norm=1.0,
            learning_rate=1e-4,
            num_samples=len(samples),
            means=dict.fromkeys(LossStats.__dataclass_fields__, 0.0),
            for_baseline=1.0 + np.random.default_rng(self.number).random(len(samples)),
        )

    def score(self, sequences: Sequence[Any], *_: Any) -> tuple[list[SequenceScore], list[float]]:
        """See `Engine.score`."""
        lengths = [len(sequence.response_token_ids) for sequence in sequences]
        return [SequenceScore(logprobs=np.full(length, LOGPROB, np.float32), grad_norm=None) for length in lengths], []

    def prompt_features(self, prompts: Sequence[tuple[int, ...]]) -> np.ndarray:
        """See `Engine.prompt_features`."""
        assert not self._is_amid_updates, "prompt features were requested during the updates of an iteration"
        return np.stack([np.random.default_rng((self.number, *prompt)).normal(size=4) for prompt in prompts])

    def each_weight(self, trained_only: bool) -> Iterator[tuple[str, torch.Tensor]]:
        """The number."""
        self._send()
        yield "policy", torch.tensor(self.number, dtype=torch.uint64)

    def follow_weights(self) -> None:
        """Does nothing, because there are no other ranks."""

    def save_state(self, directory: str) -> Future[Sums]:
        """Write the state for `load_state`."""
        Path(directory, "policy").write_text(f"{self.number} {self.num_updates}")
        written: Future[Sums] = Future()
        written.set_result({})
        return written

    def load_state(self, directory: str, _reference: str | None = None) -> None:
        """Restore the state written by `save_state`."""
        self.number, self.num_updates = map(int, Path(directory, "policy").read_text().split())

    def save_model(self, directory: str) -> None:
        """There is none."""
        Path(directory).mkdir(parents=True, exist_ok=True)


class Servers:
    """Replaces the lab's sampler.

    Args:
        draw: called with the number of responses, and takes as long as they do.
        load: called when there are new weights, and takes as long as loading them does.
        tokenizer: the policy's tokenizer.
    """

    def __init__(
        self, draw: Callable[[int], None], load: Callable[[], None], tokenizer: PreTrainedTokenizerBase
    ) -> None:
        self._draw, self._load = draw, load
        ends = [int(cast(int, tokenizer.eos_token_id))]
        self._responses = [tokenizer.encode(text) + ends for text in RESPONSES]
        self.model = SimpleNamespace(
            config=SimpleNamespace(max_position_embeddings=1024, vocab_size=len(cast(Any, tokenizer)))
        )
        self.policy, self.version = 0, 0

    def load(self, weights: Iterable[tuple[str, Any]], version: int) -> int:
        """See `Sampler.load`."""
        self._load()
        ((_, number),) = weights
        self.policy, self.version = number.item(), version
        return 8

    def draw(self, rows: Sequence[Row], max_tokens: int, **_: Any) -> list[Response]:
        """See `Sampler.draw`."""
        if max_tokens > PROBE_TOKENS:
            self._draw(len(rows))
        chosen = [np.random.default_rng((self.policy, row.seed)).integers(len(self._responses)) for row in rows]
        drawn = [self._responses[at] for at in chosen]
        return [Response(token_ids, [LOGPROB] * len(token_ids), is_finished=True) for token_ids in drawn]


def run(
    job_file: Path,
    run_dir: Path,
    *,
    update: Callable[[], None],
    draw: Callable[[int], None],
    send: Callable[[], None] = lambda: None,
    load: Callable[[], None] = lambda: None,
) -> int:
    """Run the job, or resume it if `run_dir` contains a checkpoint. Returns the final policy."""
    path = load_job(job_file).spec.model.path
    learner = Learner(update, send, AutoConfig.from_pretrained(path))
    servers = Servers(draw, load, AutoTokenizer.from_pretrained(path))
    run_around(cast(Gang, learner), cast(Engine, learner), cast(Sampler, servers), job_file, run_dir)
    return learner.number
