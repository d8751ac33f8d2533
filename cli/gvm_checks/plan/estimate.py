"""A job on one type of GPU: how much memory it needs, whether that fits, and how long an iteration takes. Pure."""

from collections.abc import Mapping

from gvm_api.errors import SpecError
from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.gpu_time.server_memory import CUDA_CONTEXT
from gvm_api.gpu_time.speed import hand_over_seconds
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_checks.plan.duration import allocation, evaluations, sampling, training, weight_sync
from gvm_checks.plan.fields import with_fields
from gvm_checks.plan.learner import LearnerMemory, learner_memory, offloaded_bytes, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.servers import server_beside_learner, server_memory
from gvm_checks.plan.workload import Assumptions, workload

RANGE = (0.7, 1.8)
"""Measured over planned time, for at least four in five stages of the published runs in benchmarks/plan."""
_ASLEEP = 2 * GB
"""Bytes that a sleeping server keeps: its own CUDA context and graphs. An estimate."""


class Estimate:
    """The result of `gvm plan` for a job on a GPU in `GPUS`."""

    def __init__(self, job: GVMTrainingJob, shape: ModelShape, gpu: str, assumed: Assumptions) -> None:
        self.job, self.shape, self.gpu, self.assumed = job, shape, gpu, assumed
        spec, card = job.spec, GPUS[gpu]
        self.num_server_gpus = spec.rollout.replicas * spec.rollout.resources.num_gpus
        self.num_learner_gpus = spec.learner.replicas * spec.learner.resources.num_gpus
        self.is_shared = spec.rollout.colocate
        """Whether servers and learner use the same GPUs."""
        staying = server_beside_learner(spec, shape, card) if self.is_shared else None
        self.takes_turns = self.is_shared and staying is None
        """Whether each leaves them while the other works."""
        self.is_overlapped = spec.algorithm.max_staleness > 0
        """Whether servers draw the next samples while the learner trains."""
        self.has_lead = spec.algorithm.max_staleness > 1
        """Whether several iterations are open, so that servers sample during all of the learner's work."""
        self.sends_ahead = self.is_overlapped and spec.weight_sync.backend == "http" and not spec.merges_on_servers
        """Whether they also go on sampling while the new weights are sent. They pause to add an adapter."""

        self.learner = learner_memory(spec, shape)
        self.server = server = staying or server_memory(spec, shape, card.memory)
        moving = with_fields(spec, {"rollout.colocate": self.takes_turns})  # roles that stay move no more than apart
        self.offloaded = offloaded_bytes(moving, shape)
        """Bytes in the host memory of each of the learner's pods."""

        self.work = work = workload(moving, shape, assumed)
        trained, self.allocation = training(spec, shape, card, work, assumed), allocation(spec, work)
        hand_over = hand_over_seconds(self.learner.persistent, server.weights)
        synced = weight_sync(spec, shape, work, assumed, hand_over=hand_over)
        learner_seconds = trained.seconds + synced.seconds + self.allocation.seconds
        beside = learner_seconds if self.has_lead and not self.is_shared else None
        sampled = sampling(spec, shape, card, server, work.num_samples, assumed, learner_seconds=beside)
        self.stages = (sampled, trained, synced)
        """The stages in which GPUs work."""
        self.evaluation = evaluations(spec, shape, card, server, assumed, self.seconds)
        """Of the whole run, not of an iteration."""

    @property
    def left_by_learner(self) -> int:
        """Bytes that the learner keeps on a shared GPU while the servers sample."""
        if not self.takes_turns:
            return self.learner.peak + CUDA_CONTEXT if self.is_shared else 0
        # An offloaded optimiser leaves a buffer of the size of the largest trained matrix on the GPU.
        has_buffer = self.job.spec.learner.offload != "none" and self.job.spec.model.lora is None
        return GB + has_buffer * value_bytes_of(self.job.spec) * self.shape.vocabulary_parameters

    @property
    def learner_parts(self) -> Mapping[str, int]:
        """Bytes on a learner's GPU at the peak, by part."""
        return learner_parts(self.learner, takes_turns=self.takes_turns)

    @property
    def learner_fits(self) -> bool:
        """Whether the learner's peak memory fits."""
        return sum(self.learner_parts.values()) <= GPUS[self.gpu].memory

    @property
    def servers_fit(self) -> bool:
        """Whether a server has room for the model and one sequence of full length. Otherwise vLLM does not start."""
        return self.server.num_sequences >= 1 and self.server.usable + self.left_by_learner <= GPUS[self.gpu].memory

    @property
    def can_overlap(self) -> bool:
        """False if the job samples during training, although the roles have to take turns."""
        return not (self.is_overlapped and self.takes_turns)

    @property
    def num_gpus(self) -> int:
        """GPUs that the job requests."""
        return self.num_learner_gpus + (0 if self.is_shared else self.num_server_gpus)

    @property
    def seconds(self) -> float:
        """Seconds per iteration."""
        sampling, training, sync = (stage.seconds for stage in self.stages)
        if self.is_shared or not self.is_overlapped:  # two processes share a GPU's time
            return sampling + training + sync + self.allocation.seconds
        if self.has_lead:
            return max(sampling + (0.0 if self.sends_ahead else sync), training + sync + self.allocation.seconds)
        hidden = max(0.0, sampling - training) if self.sends_ahead else 0.0
        return max(sampling, training) + max(0.0, sync - hidden) + self.allocation.seconds

    @property
    def run_seconds(self) -> float:
        """Seconds of all iterations and evaluations."""
        return self.seconds * self.job.spec.algorithm.max_iterations + self.evaluation.seconds

    @property
    def gpu_hours(self) -> float:
        """GPU hours of the run, on all GPUs that the job requests."""
        return self.run_seconds * self.num_gpus / 3600

    @property
    def idle_share(self) -> float:
        """Share of the GPU hours that are lost to waiting. A server that is half full is half idle."""
        num_iterations = self.job.spec.algorithm.max_iterations
        sampling, training, _ = (num_iterations * (stage.seconds - stage.waiting) for stage in self.stages)
        sampling += self.evaluation.seconds - self.evaluation.waiting
        busy = sampling * self.num_server_gpus + training * self.num_learner_gpus
        return 1 - busy / (self.run_seconds * self.num_gpus)


def learner_parts(learner: LearnerMemory, *, takes_turns: bool) -> Mapping[str, int]:
    """Bytes on a learner's GPU at the peak, including those that are not torch's."""
    return {**learner.parts(), "CUDA": CUDA_CONTEXT, **({"sleeping server": _ASLEEP} if takes_turns else {})}


def check_gpus(spec: JobSpec) -> None:
    """Raise ValueError if servers or learner request no GPU."""
    for role, pod in (("rollout", spec.rollout), ("learner", spec.learner)):
        if not pod.resources.num_gpus:
            raise SpecError(
                f"spec.{role}.resources",
                "requests no GPU, so it cannot be planned on one",
                f"set {role}.resources.limits {{nvidia.com/gpu: 1}}",
            )
