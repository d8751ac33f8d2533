"""The defaults that follow from the rest of a job, so that the smallest job is the one that we recommend. Pure.

A run records them when it starts, and `job_file.resolution` keeps them from then on.
docs/tuning.md lists them, and docs/convergence.md has the evidence for the method.
"""

import math
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from gvm_api.errors import SpecError
from gvm_api.job_models import SCHEME
from gvm_api.paths import is_stated, section_at, with_default
from gvm_api.spec import updates
from gvm_api.spec.data import EvaluationDataset
from gvm_api.spec.policies import GROUP
from gvm_api.spec.roles import MAX_PROCESSES
from gvm_api.spec.training import MAX_PROMPTS

if TYPE_CHECKING:
    from gvm_api.spec.job import JobSpec

POLICY: Final = "gvm_auto"
BASELINE: Final = "weighted"
SHORT_RESPONSE_TOKENS: Final = 512
"""Up to this length, we recommend `BASELINE`. For longer reasoning we have no evidence from training."""
ADAM_EPSILON: Final = 1e-15
"""Large models have gradients near the usual 1e-8, which would shorten their steps."""
LEARNING_RATE: Final = 1e-6
ADAPTER_LEARNING_RATE: Final = 3e-5
"""For models of a billion parameters or more, with a warm-up. docs/tuning.md has the published sweeps."""
USUAL_PROMPTS: Final = 1024
"""`promptsPerIteration` of a job that only states a budget per prompt."""
USUAL_UPDATES: Final = 4
"""`updatesPerIteration` of a job on CPUs with a batch of at most the default size."""
AUTOMATIC: Final = ("rollout.concurrency", "evaluation.everyIterations", "storage.checkpointEveryIterations")
"""The fields without a fixed default. The run chooses intervals by its times, and a server by its memory."""

_WARMUP_STEPS = 10


def _on_gpus(spec: JobSpec) -> bool:
    return spec.learner.resources.num_gpus > 0


def _policy(spec: JobSpec) -> str:
    # A teacher's signal does not depend on how often a prompt is solved.
    return POLICY if spec.algorithm.teacher is None else "uniform"


def _baseline(spec: JobSpec) -> str:
    is_recommended = spec.allocation.policy == POLICY and spec.rollout.max_response_tokens <= SHORT_RESPONSE_TOKENS
    return BASELINE if is_recommended and _allows(spec, "algorithm.baseline", BASELINE) else "group"


def _samples_per_iteration(spec: JobSpec) -> int | None:
    budget = ("algorithm.promptsPerIteration", "allocation.samplesPerPrompt")
    if any(is_stated(spec, path) for path in budget):
        return None
    return 512 if _on_gpus(spec) or spec.rollout.resources.num_gpus else 128


def _samples_per_prompt(spec: JobSpec) -> float:
    algorithm, allocation = spec.algorithm, spec.allocation
    num_samples, has_prompts = algorithm.samples_per_iteration, is_stated(spec, "algorithm.promptsPerIteration")
    if num_samples is not None and has_prompts:
        return num_samples / algorithm.prompts_per_iteration
    needs_groups = algorithm.needs_groups
    if has_prompts:  # they are the job's budget, which no derived method may shrink
        is_single = algorithm.family == "raft" or is_stated(spec, "algorithm.baseline")
        needs_groups |= not (is_single and is_stated(spec, "allocation.policy"))
    return max(allocation.default_size(needs_groups=needs_groups), (num_samples or 0) / MAX_PROMPTS)


def _prompts_per_iteration(spec: JobSpec) -> int:
    if (num_samples := spec.algorithm.samples_per_iteration) is None:
        return USUAL_PROMPTS
    return min(max(math.ceil(round(num_samples / spec.allocation.samples_per_prompt, 6)), 1), MAX_PROMPTS)


def _tuned_batch(spec: JobSpec) -> int:
    return updates.TUNED_BATCH_ON_GPUS if _on_gpus(spec) else updates.TUNED_BATCH_ON_CPUS


def _updates(spec: JobSpec) -> int:
    algorithm, num_samples = spec.algorithm, spec.batch_size
    for_small_batch = min(2, 2 * num_samples // _tuned_batch(spec)) if _on_gpus(spec) else USUAL_UPDATES
    wanted = max(for_small_batch, round(num_samples / _tuned_batch(spec)))
    num_groups = num_samples // (GROUP if algorithm.needs_groups or algorithm.fits_baseline else 1)
    most = updates.most_updates(algorithm.max_staleness)
    return max(1, int(min(wanted, most, num_groups, algorithm.prompts_per_iteration)))


def update_growth(spec: JobSpec) -> float:
    """See `updates.growth`. 1 for a job that only gives a budget per prompt, because its data decides the batch."""
    algorithm = spec.algorithm
    if algorithm.samples_per_iteration is None and not is_stated(spec, "algorithm.promptsPerIteration"):
        return 1
    return updates.growth(spec.batch_size / algorithm.updates_per_iteration, _tuned_batch(spec))


def _staleness(spec: JobSpec) -> int:
    are_separate = _on_gpus(spec) and spec.rollout.resources.num_gpus > 0 and not spec.rollout.colocate
    return int(are_separate and _allows(spec, "algorithm.maxStaleness", 1))


def _loss(spec: JobSpec) -> str:
    """Clipping learns less from older samples (benchmarks/results/policies.md). We know that for new responses with
    advantages of both signs, and a job that tunes its clipping means to clip."""
    algorithm = spec.algorithm
    tunes_clipping = any(is_stated(spec, f"algorithm.{name}") for name in ("clipLow", "clipHigh", "dualClip"))
    is_as_studied = algorithm.family == "rloo" and algorithm.teacher is None and not spec.replays
    return "dppo" if algorithm.max_staleness > 1 and is_as_studied and not tunes_clipping else "clip"


def usual_learning_rate(spec: JobSpec) -> float:
    """The rate to begin with for the weights that the job trains."""
    return LEARNING_RATE if spec.model.lora is None else ADAPTER_LEARNING_RATE


def is_rate_too_low(spec: JobSpec) -> bool:
    """Whether the job has at most a tenth of the usual rate, which is below all that published runs learn with."""
    return round(usual_learning_rate(spec) / spec.learner.learning_rate) >= 10


def _learning_rate(spec: JobSpec) -> float:
    # What a CPU can train is small, and gets few steps.
    full, adapter = (LEARNING_RATE, ADAPTER_LEARNING_RATE) if _on_gpus(spec) else (1e-5, 1e-4)
    tuned = full if spec.model.lora is None else adapter
    return float(f"{tuned * math.sqrt(update_growth(spec)):.2g}")


def _threshold(spec: JobSpec) -> float | None:
    """Nothing but the job can say which values of a user's reward are those of a correct response."""
    return 1.0 if all(part.is_built_in for part in spec.reward.resolved_parts) else None


def _metric(spec: JobSpec) -> str:
    reward, sets, stop = spec.reward, spec.evaluation.datasets, spec.evaluation.stop
    if stop is not None and (stop.at_accuracy, stop.at_reward) != (None, None):
        return "reward" if stop.at_accuracy is None else "accuracy"
    deciding = (reward.parts_for(sets[0], spec.dataset) if sets else reward.deciding_first)[0]
    is_own = any(part.name == deciding and not part.is_built_in for part in reward.resolved_parts)
    return "reward" if is_own and (spec.counts_rewards or not spec.algorithm.trains_on_reward) else "accuracy"


def _access_modes(spec: JobSpec) -> tuple[str, ...]:
    """Every storage class has ReadWriteOnce, but it ties all pods that mount the claim to one node."""
    servers, path, code = spec.rollout, spec.model.path, spec.code
    is_uploaded = code is not None and bool(code.volume) and path.startswith(f"{code.path.rstrip('/')}/")
    is_mounted = any(mount.get("name") == "run" for mount in servers.volume_mounts)
    read_claim = is_uploaded or is_mounted or path.startswith(SCHEME) or spec.weight_sync.backend == "filesystem"
    need_own_nodes = servers.resources.num_gpus > 0 and not servers.colocate
    return ("ReadWriteMany",) if spec.learner.replicas > 1 or (read_claim and need_own_nodes) else ("ReadWriteOnce",)


def _evaluation_sets(spec: JobSpec) -> tuple[EvaluationDataset, ...]:
    """Rows of the training set, or of each source. The learner decides how many, because it sees the data."""
    sources = sorted(spec.dataset.sources, key=lambda source: -source.weight)  # the first chooses the best model
    names = [source.name for source in sources] or ["heldout"]
    if spec.reward.compares_groups:  # which a single response would leave nothing to compare
        return tuple(
            EvaluationDataset(name=name, samples=GROUP, temperature=spec.rollout.temperature) for name in names
        )
    return tuple(EvaluationDataset(name=name) for name in names)


DERIVED: Final[Mapping[str, Callable[[JobSpec], Any]]] = {
    "dataset.maxPromptTokens": lambda spec: spec.dataset.max_prompt_tokens,  # `check_default_limit` checks it, if unset
    "evaluation.datasets": _evaluation_sets,
    "allocation.policy": _policy,
    "algorithm.name": lambda _: "grpo",
    "algorithm.baseline": _baseline,
    "algorithm.samplesPerIteration": _samples_per_iteration,
    "allocation.samplesPerPrompt": _samples_per_prompt,
    "algorithm.promptsPerIteration": _prompts_per_iteration,
    "algorithm.maxStaleness": _staleness,
    "algorithm.updatesPerIteration": _updates,
    "algorithm.loss": _loss,
    "algorithm.clipLow": lambda spec: 0.0003 if spec.algorithm.loss == "gspo" else 0.2,
    "algorithm.clipHigh": lambda spec: 0.0004 if spec.algorithm.loss == "gspo" else 0.2,
    "rollout.concurrency": lambda _: None,  # each server chooses, but a run that has recorded a number keeps it
    "evaluation.everyIterations": lambda _: None,  # likewise; unset, these two follow the run's times
    "storage.checkpointEveryIterations": lambda _: None,
    "learner.processesPerNode": lambda spec: min(max(spec.learner.resources.num_gpus, 1), MAX_PROCESSES),
    "learner.learningRate": _learning_rate,
    "learner.warmupSteps": lambda spec: math.ceil(_WARMUP_STEPS / update_growth(spec)) if _on_gpus(spec) else 0,
    "learner.adamEpsilon": lambda spec: ADAM_EPSILON if _on_gpus(spec) else 1e-8,
    "learner.gradientCheckpointing": lambda spec: _on_gpus(spec) or bool(spec.learner.offload_activations),
    "learner.microBatchTokens": lambda spec: max(16384, spec.longest_sequence),
    "reward.acceptThreshold": _threshold,
    "evaluation.metric": _metric,
    "learner.stopOnCollapse": lambda _: True,
    "sft.learningRate": lambda spec: 2e-5 if spec.model.lora is None else 2e-4,
    # Five checkpoints of a 1.5B model take 108 GB.
    "storage.size": lambda spec: "128Gi" if _on_gpus(spec) and spec.model.lora is None else "100Gi",
    "storage.accessModes": _access_modes,
    "runPolicy.restartAfterSilenceSeconds": lambda _: 600,
}
"""The default of each such field, by its path below `spec`. A function may read the fields that come before its own.

To change a field's default, add it here, and to `migrations.jobs.UNRECORDED` if earlier runs may have left it out.
"""


def with_defaults(spec: JobSpec) -> JobSpec:
    """The spec with these defaults. Their fields still count as unset."""
    for path in unset(spec):
        spec = with_default(spec, path, DERIVED[path](spec))
    return spec


def unset(spec: JobSpec) -> list[str]:
    """The paths in `DERIVED` that the job leaves to their defaults. Those of a section that it lacks are left out."""
    return [path for path in DERIVED if section_at(spec, path) is not None and not is_stated(spec, path)]


def conflicts(spec: JobSpec) -> Iterator[SpecError]:
    """The rules that a spec breaks, of all those that read a derived field. Fields are relative to `spec`."""
    for section, part in (("algorithm.", spec.algorithm), ("allocation.", spec.allocation), ("", spec)):
        for rule in part.rules:
            try:
                rule.check(part)
            except SpecError as error:
                yield error.at(section + error.field)


def _allows(spec: JobSpec, path: str, value: object) -> bool:
    """Whether the value breaks no rule that the job keeps otherwise."""
    before = {error.problem.finding for error in conflicts(spec)}
    return all(error.problem.finding in before for error in conflicts(with_default(spec, path, value)))
