"""Sends the trained model to the servers after an update, and checks that both compute the same probabilities."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from gvm_api.iteration import Synced
from gvm_api.spec import JobSpec
from gvm_trainer.engine.collective import Collective
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.samples import TokenSequence
from gvm_trainer.weight_sync import WeightSync, WeightSyncError, parity
from gvm_trainer.weight_sync.live_weights import LiveWeights


@dataclass(frozen=True, kw_only=True, slots=True)
class PolicySync:
    """Sends the learner's weights and compares the results."""

    spec: JobSpec
    sync: WeightSync
    client: RolloutClient
    collective: Collective
    metrics: LearnerMetrics

    @property
    def tolerance(self) -> float:
        """Mean |Δ log π| per token, in nats, above which servers and learner count as different policies."""
        if self.spec.weight_sync.parity_tolerance is not None:
            return self.spec.weight_sync.parity_tolerance
        on_gpu = self.collective.gang.device.type == "cuda" or self.spec.rollout.resources.num_gpus > 0
        if self.spec.model.dtype == "bfloat16" or (self.spec.model.dtype == "auto" and on_gpu):
            return 0.1
        # On GPUs vLLM's attention multiplies float32 with the precision of TF32.
        return 1e-2 if on_gpu else 1e-3

    async def send_ahead(self, *, version: int) -> None:
        """Start to push `version` while the servers are still sampling; see `WeightSync.send_ahead`."""
        await self.sync.send_ahead(LiveWeights(self.collective, self.client.prepare), version=version)

    async def push(self, probes: Sequence[Sequence[int]], *, version: int) -> Synced:
        """Load `version` of the policy into all servers, and return the cost.

        Args:
            probes: token IDs of prompt and response together, whose log-probabilities are compared.
            version: the new policy version of the servers.

        Raises:
            WeightSyncError: a server does not accept the weights, or has a different policy from the trained one.
        """
        await self.client.find_servers()  # waits, and reports it, if there are none
        # Everything after the first token counts as response, so that prompts are compared too. The learner scores
        # first, so that GPUs shared with the servers only change hands once.
        sequences = [
            TokenSequence(prompt_token_ids=tuple(p[:1]), response_token_ids=np.array(p[1:], np.int32)) for p in probes
        ]
        scores, _ = await self.collective.call(self.collective.engine.score, sequences, None, False)
        pushed = await self.sync.push(LiveWeights(self.collective, self.client.prepare), version=version)
        self.client.expected_version = version
        self.metrics.synced(seconds=pushed.seconds, num_bytes=pushed.num_bytes)
        found = await parity(self.client, probes, [s.logprobs for s in scores])
        self.metrics.compared(mean_abs=found.mean_abs, max_abs=found.max_abs)
        if found.mean_abs > self.tolerance:
            raise WeightSyncError(
                f"after the sync to version {version}, the log-probabilities of servers and learner differ by "
                f"{found.mean_abs:.2g} nats per token (worst: {found.worst_url}), more than weightSync.parityTolerance "
                f"{self.tolerance:g}: the servers do not sample from the model that is being trained"
            )
        return Synced(
            sync_seconds=pushed.seconds,
            sync_bytes=pushed.num_bytes,
            parity_mean_abs=found.mean_abs,
            parity_max_abs=found.max_abs,
        )
