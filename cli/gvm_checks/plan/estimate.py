"""A job on one type of GPU: how much memory it needs, whether that fits, and how long an iteration takes. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from gvm_api import resolved
from gvm_api.errors import SpecError
from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.gpu_time.server_memory import CUDA_CONTEXT, ServerMemory
from gvm_api.gpu_time.speed import hand_over_seconds
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_checks.plan.duration import Stage, all_evaluations, allocation, evaluation, sampling, training, weight_sync
from gvm_checks.plan.fields import with_fields
from gvm_checks.plan.gpu_sharing import server_beside_learner
from gvm_checks.plan.learner import LearnerMemory, learner_memory, offloaded_bytes
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.servers import server_memory
from gvm_checks.plan.workload import Assumptions, Workload, workload

RANGE = (0.7, 1.8)
"""Measured over planned time, for at least four in five stages of the published runs in benchmarks/plan."""
_ASLEEP = 2 * GB
"""Bytes that a sleeping server keeps: its own CUDA context and graphs. An estimate."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimate:
    """The result of `gvm plan` for a job on one type of GPU."""

    gpu: str
    is_shared: bool
    """Whether servers and learner use the same GPUs."""
    takes_turns: bool
    """Whether each leaves them while the other works."""
    is_overlapped: bool
    """Whether servers draw the next samples while the learner trains."""
    has_lead: bool
    """Whether several iterations are open, so that servers sample during all of the learner's work."""
    sends_ahead: bool
    """Whether they also go on sampling while the new weights are sent. They pause to add an adapter."""
    num_iterations: int
    num_server_gpus: int
    num_learner_gpus: int
    learner: LearnerMemory
    offloaded: int
    """Bytes in the host memory of each of the learner's pods."""
    server: ServerMemory
    left_by_learner: int
    """Bytes that the learner keeps on a shared GPU while the servers sample."""
    work: Workload
    stages: tuple[Stage, ...]
    """Those in which GPUs work: sampling, training and the weight sync."""
    allocation: Stage
    evaluation: Stage
    """Of the whole run, not of an iteration."""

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
        return self.seconds * self.num_iterations + self.evaluation.seconds

    @property
    def gpu_hours(self) -> float:
        """GPU hours of the run, on all GPUs that the job requests."""
        return self.run_seconds * self.num_gpus / 3600

    @property
    def idle_share(self) -> float:
        """Share of the GPU hours that are lost to waiting. A server that is half full is half idle."""
        sampling, training, _ = (self.num_iterations * (stage.seconds - stage.waiting) for stage in self.stages)
        sampling += self.evaluation.seconds - self.evaluation.waiting
        busy = sampling * self.num_server_gpus + training * self.num_learner_gpus
        return 1 - busy / (self.run_seconds * self.num_gpus)


def learner_parts(learner: LearnerMemory, *, takes_turns: bool) -> Mapping[str, int]:
    """Bytes on a learner's GPU at the peak, including those that are not torch's."""
    return {**learner.parts(), "CUDA": CUDA_CONTEXT, **({"sleeping server": _ASLEEP} if takes_turns else {})}


def estimate(job: GVMTrainingJob, shape: ModelShape, gpu: str, assumed: Assumptions) -> Estimate:
    """Calculate the estimate for a GPU in `GPUS`."""
    spec, card = job.spec, GPUS[gpu]
    value_bytes = resolved.value_bytes(spec.model, on_gpu=True)
    alone = server_memory(spec, shape, longest=spec.longest_sequence, value_bytes=value_bytes, gpu_memory=card.memory)
    staying = server_beside_learner(spec, shape, card) if spec.rollout.colocate else None
    server, takes_turns = staying or alone, spec.rollout.colocate and staying is None
    moving = with_fields(spec, {"rollout.colocate": takes_turns})  # roles that stay move as little as those apart
    work = workload(moving, shape, assumed, value_bytes=value_bytes)
    learner = learner_memory(spec, shape, value_bytes=value_bytes)
    # An offloaded optimiser leaves a buffer of the size of the largest trained matrix on the GPU.
    buffer = value_bytes * shape.vocabulary_parameters * (spec.learner.offload != "none" and spec.model.lora is None)
    kept = GB + buffer if takes_turns else learner.peak + CUDA_CONTEXT
    hand_over = hand_over_seconds(learner.persistent, server.weights)
    trained, allocated = training(spec, shape, card, work, assumed), allocation(spec, work)
    synced = weight_sync(spec, work, assumed, model_bytes=value_bytes * shape.num_parameters, hand_over=hand_over)
    has_lead = spec.algorithm.max_staleness > 1
    learner_seconds = trained.seconds + synced.seconds + allocated.seconds
    beside = learner_seconds if has_lead and not spec.rollout.colocate else None
    planned = Estimate(
        gpu=gpu,
        is_shared=spec.rollout.colocate,
        takes_turns=takes_turns,
        is_overlapped=spec.algorithm.max_staleness > 0,
        has_lead=has_lead,
        sends_ahead=spec.algorithm.max_staleness > 0
        and spec.weight_sync.backend == "http"
        and not spec.merges_on_servers,
        num_iterations=spec.algorithm.max_iterations,
        num_server_gpus=spec.rollout.replicas * spec.rollout.resources.num_gpus,
        num_learner_gpus=spec.learner.replicas * spec.learner.resources.num_gpus,
        learner=learner,
        offloaded=offloaded_bytes(moving, shape, value_bytes=value_bytes),
        server=server,
        left_by_learner=kept if spec.rollout.colocate else 0,
        work=work,
        allocation=allocated,
        evaluation=evaluation(spec, shape, card, server, work, assumed),
        stages=(sampling(spec, shape, card, server, work, assumed, learner_seconds=beside), trained, synced),
    )
    return replace(planned, evaluation=all_evaluations(spec, planned.evaluation, iteration_seconds=planned.seconds))


def check_gpus(spec: JobSpec) -> None:
    """Raise ValueError if servers or learner request no GPU."""
    for role, pod in (("rollout", spec.rollout), ("learner", spec.learner)):
        if not pod.resources.num_gpus:
            raise SpecError(
                f"spec.{role}.resources",
                "requests no GPU, so it cannot be planned on one",
                f"set {role}.resources.limits {{nvidia.com/gpu: 1}}",
            )
