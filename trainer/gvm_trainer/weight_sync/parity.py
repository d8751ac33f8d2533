"""Checks that servers sample from the learner's policy, by comparing the log-probabilities of the tokens they drew.

A large difference is only a suspicion, because it may come from a few tokens, or from a model that rounds badly. The
verdict rests on enough tokens, and on how much the learner's own rounding changes their log-probabilities.
"""

import logging
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import count, cycle, islice
from typing import NamedTuple

import numpy as np

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Logprobs
from gvm_tasks.images.placement import placed_in
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.engine.collective import Collective
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.contract import WeightSyncError
from gvm_trainer.weight_sync.probes import PROBE_TOKENS, Sampled, draw_probes, probe_contexts, probe_every_server

logger = logging.getLogger(__name__)

_ROUNDING_FACTOR = 4.0
"""How many times the learner's own rounding error a server may differ by. `benchmarks.parity` measures the margins.

Healthy servers of three small models reached about half of the resulting tolerance at most."""
_EARLY_SUSPICION = 0.75
"""Share of the tolerance at which the rounding error is first measured: before the alert GVMParityLost would fire."""
_MOST_DITHERS = 3
"""A close verdict takes the largest of this many rounding errors. On few distinct tokens, one may be small by luck."""
_HARMFUL_ROUNDING = 0.2
"""From this rounding error on, the usual clip of the probability ratio hits a typical token."""
_FEWEST_TOKENS, _MOST_PROBES = 256, 64
"""A suspicion that rests on fewer tokens gets further probes."""


class Difference(NamedTuple):
    """|log π − log π'| over some tokens, in nats. NaN counts as infinite."""

    mean_abs: float
    max_abs: float
    num_tokens: int


@dataclass(kw_only=True, slots=True)
class ParityCheck:
    """Compares samples with the learner's current policy, which must be the one that drew them.

    Its coroutines raise a WeightSyncError if a server has another policy.
    """

    spec: JobSpec
    client: RolloutClient
    collective: Collective
    metrics: LearnerMetrics
    training: PromptSet
    latest: Difference = field(default=Difference(0.0, 0.0, 0), init=False)
    """The worst server's difference in the last comparison."""
    rounding: float | None = field(default=None, init=False)
    """The learner's mean rounding error per token, as measured for the last suspicion."""

    @property
    def tolerance(self) -> float:
        """Mean |Δ log π| per token, in nats, above which a server and the learner count as different policies."""
        if self.spec.weight_sync.parity_tolerance is not None:
            return self.spec.weight_sync.parity_tolerance
        if self._dither:
            return max(0.1, _ROUNDING_FACTOR * (self.rounding or 0.0))
        # On GPUs vLLM's attention multiplies float32 with the precision of TF32.
        return 1e-2 if self._on_gpu else 1e-3

    @property
    def warnings(self) -> list[str]:
        """What the comparisons so far say about the job's precision."""
        if (self.rounding or 0.0) <= _HARMFUL_ROUNDING:
            return []
        remedy = "try without kv-cache-dtype" if self._has_fp8_cache else "consider model.dtype: float32"
        return [
            f"rounding changes this model's log-probabilities by about {self.rounding:.2g} nats per token, which makes "
            f"updates noisy; {remedy}"
        ]

    def suspects(self, samples: Sequence[Sampled], logprobs: Sequence[Logprobs]) -> list[list[Sampled]]:
        """The samples of each server that differs too much from the learner's `logprobs`, the worst first."""
        scores = dict(zip(samples, logprobs, strict=True))
        parts = _by_origin(samples)
        compared = [(difference(part, [scores[sample] for sample in part]), part) for part in parts]
        compared.sort(key=lambda pair: pair[0], reverse=True)
        if compared:
            self._record(compared[0][0]._replace(max_abs=max(measured.max_abs for measured, _ in compared)))
        limit = self.tolerance * (_EARLY_SUSPICION if self._dither and self.rounding is None else 1)
        return [part for measured, part in compared if measured.mean_abs > limit]

    async def spot_check(self, samples: Sequence[Sampled]) -> None:
        """Compare a few of each server's samples."""
        num = self.spec.weight_sync.parity_samples
        await self._check([s for part in _by_origin(samples) for s in part[:: max(len(part) // num, 1)][:num]], samples)

    async def probe(self, groups: Sequence[Group]) -> None:
        """Let every server draw a few tokens, and compare them."""
        contexts = probe_contexts(groups, self.training, self.spec.weight_sync.parity_samples)
        await self._check(await probe_every_server(self.client, contexts))

    async def judge(self, suspect: Sequence[Sampled], others: Iterable[Sampled] = ()) -> None:
        """Decide whether these samples of one origin differ by more than rounding explains.

        If they are too few, `others` of the same iteration are added before any probes, because a fault may be over.
        """
        server, has_images = suspect[0].origin
        for sample in others:
            if sum(chosen.num_tokens for chosen in suspect) >= _FEWEST_TOKENS:
                break
            if sample.origin == suspect[0].origin and sample not in suspect:
                suspect = [*suspect, sample]
        suspect = [*suspect, *await self._further_probes(suspect)]
        logprobs = await self._score(suspect)
        measured = difference(suspect, logprobs)
        self.rounding = None
        for seed in range(_MOST_DITHERS if self._dither else 0):
            rounding = difference(suspect, logprobs, await self._score(suspect, self._dither, seed)).mean_abs
            self.rounding = max(self.rounding or 0.0, rounding if np.isfinite(rounding) else 0.0)
            if measured.mean_abs <= self.tolerance / 2:
                break
        self._record(measured)
        mean, tolerance = _distinguishable(measured.mean_abs, self.tolerance)
        finding = (
            f"rollout server {server}: its log-probabilities of {measured.num_tokens:,} sampled tokens"
            f"{' after images' if has_images else ''} differ from the learner's by {mean} nats per token"
        )
        if self.rounding is not None:
            finding += f" (rounding explains about {self.rounding:.2g})"
        if measured.mean_abs > self.tolerance:
            raise WeightSyncError(f"{finding}, more than weightSync.parityTolerance {tolerance}: {self._advice}")
        logger.info("%s, within the tolerance of %s", finding, tolerance)

    async def _further_probes(self, suspect: Sequence[Sampled]) -> list[Sampled]:
        """In the suspect contexts, on which the fault may depend, and in others, because equal tokens round alike."""
        server, has_images = suspect[0].origin
        num_tokens = sum(sample.num_tokens for sample in suspect)
        num = min(int((_FEWEST_TOKENS - num_tokens) / min(num_tokens / len(suspect), PROBE_TOKENS)), _MOST_PROBES)
        if num <= 0:
            return []
        others = [c for c in probe_contexts((), self.training, num) if bool(placed_in(c)) == has_images]
        contexts = cycle([*(sample.prompt_token_ids for sample in suspect[: num // 2 + 1]), *others])
        return await draw_probes(self.client, server, list(islice(contexts, num)))

    async def _check(self, samples: Sequence[Sampled], others: Sequence[Sampled] = ()) -> None:
        for suspect in self.suspects(samples, await self._score(samples)) if samples else ():
            await self.judge(suspect, others)

    async def _score(self, samples: Sequence[Sampled], dither: float = 0.0, seed: int = 0) -> list[Logprobs]:
        scores, _ = await self.collective.call(self.collective.engine.score, samples, None, False, dither, seed)
        return [score.logprobs for score in scores]

    def _record(self, measured: Difference) -> None:
        self.latest = measured
        self.metrics.compared(mean_abs=measured.mean_abs, max_abs=measured.max_abs, tolerance=self.tolerance)

    @property
    def _dither(self) -> float:
        """The relative size of rounding errors. 0 if the tolerance does not depend on them."""
        if self.spec.weight_sync.parity_tolerance is not None:
            return 0.0
        if self._has_fp8_cache:
            return 2**-6  # FP8 rounds 16 times as coarsely as bfloat16, but only keys and values
        return 2**-8 if resolved.dtype(self.spec.model, on_gpu=self._on_gpu) == "bfloat16" else 0.0

    @property
    def _on_gpu(self) -> bool:
        return self.collective.gang.device.type == "cuda" or self.spec.rollout.resources.num_gpus > 0

    @property
    def _has_fp8_cache(self) -> bool:
        return str(self.spec.rollout.engine_args.get("kv-cache-dtype")).startswith("fp8")

    @property
    def _advice(self) -> str:
        if self.spec.weight_sync.parity_tolerance is not None:
            return "check the server's image and rollout.engineArgs, or unset the tolerance, which allows for rounding"
        if self._has_fp8_cache:
            return "some models lose too much in an FP8 cache, so try without kv-cache-dtype"
        return "the server does not sample from the model that is being trained; check its image and rollout.engineArgs"


def difference(
    samples: Sequence[Sampled], logprobs: Sequence[Logprobs], others: Sequence[Logprobs] | None = None
) -> Difference:
    """How far `logprobs` are from `others`, or else from the servers', on the sampled tokens."""
    rows = zip(samples, logprobs, others or [sample.logprobs for sample in samples], strict=True)
    with np.errstate(invalid="ignore"):
        gaps = np.concatenate([np.abs(first - second)[sample.is_scored] for sample, first, second in rows])
    gaps[np.isnan(gaps)] = np.inf
    return Difference(float(gaps.mean(dtype=np.float64)), float(gaps.max()), len(gaps))


def _by_origin(samples: Iterable[Sampled]) -> list[list[Sampled]]:
    """Each server's samples, with images and without. A mean over all would hide a fault in one of these parts."""
    parts = defaultdict(list)
    for sample in samples:
        parts[sample.origin].append(sample)
    return list(parts.values())


def _distinguishable(first: float, second: float) -> tuple[str, str]:
    """Both numbers, with as many digits as it takes to tell them apart."""
    texts = ((f"{first:.{digits}g}", f"{second:.{digits}g}") for digits in count(3))
    return next(pair for pair in texts if pair[0] != pair[1] or first == second)
