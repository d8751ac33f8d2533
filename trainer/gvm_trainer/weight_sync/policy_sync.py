"""Sends the trained model to the servers after an update, and decides which checks follow."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from gvm_api.iteration import Synced
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group
from gvm_tasks.images.placement import placed_in
from gvm_trainer.engine.collective import Collective
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.arrival import Arrival
from gvm_trainer.weight_sync.contract import SyncResult, Weights, WeightSync
from gvm_trainer.weight_sync.fingerprints import Fingerprinted, Fingerprints
from gvm_trainer.weight_sync.live_weights import LiveWeights
from gvm_trainer.weight_sync.parity import ParityCheck

_SMALL_BYTES = 2**27
"""Up to this size, checksums are compared at every sync. Servers hash about a gigabyte per second."""
_PROMPT_TOKENS = 32
_PROBE_EVERY = 64
"""Syncs between two probes, after the first two syncs."""


@dataclass(kw_only=True, slots=True)
class PolicySync:
    """Keeps the servers' policy the same as the learner's."""

    spec: JobSpec
    sync: WeightSync
    client: RolloutClient
    collective: Collective
    metrics: LearnerMetrics
    parity: ParityCheck
    warnings: list[str] = field(default_factory=list, init=False)
    """Warnings about rounding, and checks that these servers do not support. Known after the first push."""
    _arrival: Arrival = field(init=False)
    _last_read: Fingerprints = field(default_factory=dict, init=False)
    _has_checksums: bool = field(default=False, init=False)
    _num_pushes: int = field(default=0, init=False)
    _served_step: int | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self._arrival = Arrival(self.client, self.spec.weight_sync.timeout_seconds)
        self.client.dispatcher.check_restored = self._arrival.check_restored

    async def send_ahead(self, *, version: int) -> None:
        """Start to push `version` while the servers are still sampling; see `WeightSync.send_ahead`."""
        if self._has_new_weights:
            await self.sync.send_ahead(self._weights(), version=version)

    async def push(self, groups: Sequence[Group] = (), *, version: int) -> Synced:
        """Make the learner's policy that of all servers, and return the cost. Unchanged weights are not sent again.

        Args:
            groups: the latest samples, which probes continue.
            version: the policy version of the samples that follow.

        Raises:
            WeightSyncError: a server does not accept the weights, or has a different policy from the trained one.
        """
        await self.client.dispatcher.find_servers()  # waits, and reports it, if there are none
        # Other backends restore a server when it is next used.
        rejoins = self.spec.weight_sync.backend == "nccl" and await self._arrival.has_stale_server()
        async with self.client.dispatcher.syncing(version):
            pushed = await self._send(version) if self._has_new_weights or rejoins else None
        self.client.dispatcher.count_samples_as(version)
        is_due = pushed is not None and (self._num_pushes <= 2 or self._num_pushes % _PROBE_EVERY == 0)
        if is_due:
            self.parity.rounding = None  # it falls as the policy becomes more certain
        if is_due or self.spec.algorithm.max_staleness:  # training cannot check samples of an earlier policy
            await self.parity.probe(groups)
        if self._num_pushes == 1 and pushed:
            self.warnings += self.parity.warnings
        return Synced(
            sync_seconds=pushed.seconds if pushed else 0.0,
            sync_bytes=pushed.num_bytes if pushed else 0,
            parity_mean_abs=self.parity.latest.mean_abs,
            parity_max_abs=self.parity.latest.max_abs,
        )

    def forget_served(self) -> None:
        """Make the next push send the weights. After `sft` they are new, although the engine counts from 0 again."""
        self._served_step = None

    async def _send(self, version: int) -> SyncResult:
        self._num_pushes += 1
        if self._num_pushes == 1:
            await self._prepare_checks()
        pushed = await self.sync.push(self._weights(), version=version)
        self.client.expected_version, self._served_step = version, self.collective.engine.num_updates
        self.metrics.synced(seconds=pushed.seconds, num_bytes=pushed.num_bytes)
        self._arrival.expected.sent = dict(self._last_read)  # the next weights may be read while these are in use
        await self._arrival.check_fingerprints(version=version)
        if not (self._arrival.expected.can_compare or self.warnings):
            self.warnings.append(
                "synced weights are only checked in part, because the servers keep them in another format than the "
                "learner"
            )
        is_due = self._num_pushes.bit_count() == 1 or pushed.num_bytes <= _SMALL_BYTES
        if self._has_checksums and self._shows_changes and is_due:
            await self._arrival.check_changes(version=version)
        return pushed

    async def _prepare_checks(self) -> None:
        if self.spec.syncs_adapter:
            self._arrival.expected.base = await self.collective.call(self.collective.engine.frozen_fingerprints)
            self._arrival.expected.is_merged = not self.spec.serves_adapter
        if reason := await self._arrival.why_impossible():
            self.warnings.append(f"the checks of synced weights are off, because {reason}")
        self._has_checksums = not reason
        if self._has_checksums and self._replaces_weights:
            prompt = self.parity.training.prompts[0].token_ids
            text_length = min([_PROMPT_TOKENS, *(start for _, start, _ in placed_in(prompt))])
            await self._arrival.zero(tuple(prompt)[: max(text_length, 1)])

    @property
    def _has_new_weights(self) -> bool:
        return self.collective.engine.num_updates != self._served_step

    @property
    def _replaces_weights(self) -> bool:
        """Whether a sync replaces all of a server's weights, and they can be zero. Quantised ones have scales."""
        return not self.spec.serves_adapter and "quantization" not in self.spec.rollout.engine_args

    @property
    def _shows_changes(self) -> bool:
        """Whether what has changed since the last check is sure to survive the servers' rounding."""
        on_same_devices = (self.collective.gang.device.type == "cuda") == (self.spec.rollout.resources.num_gpus > 0)
        is_exact = self.spec.model.lora is None and (self.spec.model.dtype != "auto" or on_same_devices)
        return self._replaces_weights and (is_exact or self._num_pushes == 1)

    def _weights(self) -> Weights:
        return Fingerprinted(LiveWeights(self.collective, self.client.prepare), self._last_read)
