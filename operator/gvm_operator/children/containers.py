"""Command and environment of each role's main container. Pure.

The local runner starts exactly these commands as processes, and the manifests wrap them into pods.
"""

import json
from collections.abc import Mapping
from importlib.metadata import version
from typing import Any

from gvm_api import env, names, resolved
from gvm_api.gpu_time.server_memory import SHARE, SHARE_TAKEN, SLEEP_MODE, num_places
from gvm_api.spec import GVMTrainingJob, JobSpec, LoraSpec, PodSpec
from gvm_api.spec.values import SERVED_RANKS
from gvm_host import gpus
from gvm_operator.children.site import PORT, Site

TOKEN_KEY = "token"
MIDDLEWARE = (
    "gvm_vllm.samples_endpoint.SamplesEndpoint",
    "gvm_vllm.prefetch.PrefetchEndpoint",
    "gvm_vllm.shutdown.LimitedShutdown",
)
"""The learner's endpoints for sampling and for announcing weights, and a shutdown that does not wait indefinitely for
clients."""
ADAPTER_MIDDLEWARE = "gvm_vllm.served_adapter.AdapterAsPolicy"
"""Makes requests use the adapter, in a server with vLLM's LoRA support."""
EnvEntry = dict[str, Any]


def rollout(job: GVMTrainingJob, site: Site) -> dict[str, Any]:
    """A vLLM server with the policy, and with weight transfer enabled."""
    spec = job.spec
    on_gpu, backend = spec.rollout.resources.num_gpus > 0, spec.weight_sync.backend
    longest, concurrency = spec.longest_sequence, spec.rollout.fixed_concurrency
    places = concurrency and num_places(concurrency, spec.num_probes, spec.rollout.engine_args)
    args = {
        "model": spec.model.path,
        "served-model-name": "policy",
        "host": f"$({env.HOST})",
        "port": f"$({env.PORT})",
        "dtype": resolved.dtype(spec.model, on_gpu=on_gpu),
        "max-model-len": longest,
        "max-num-seqs": places,  # without it, `gvm_vllm.sizing` chooses
        "seed": spec.algorithm.seed,
        "weight-transfer-config": json.dumps({"backend": "nccl" if backend == "nccl" else f"gvm_{backend}"}),
        "tensor-parallel-size": spec.rollout.tensor_parallel_size,
        **_image_args(spec, on_gpu=on_gpu),
        "scheduling-policy": "priority",  # later turns go first
        "uvicorn-log-level": "warning",
        "enforce-eager": True if not on_gpu else None,
        "block-size": None if on_gpu else resolved.CPU_BLOCK_SIZE,
        SHARE: SHARE_TAKEN if on_gpu else None,
        SLEEP_MODE: spec.rollout.shares_gpus or None,  # `gvm_vllm.sizing` changes both if the learner fits too
        "distributed-executor-backend": None if on_gpu or _is_split(spec.rollout.engine_args) else _IN_ENGINE,
        # On CPUs, vLLM's engine crashes on a seeded request if it splits the prefill, because generators have no offset
        # there.
        "no-enable-chunked-prefill": True if not on_gpu else None,
        "max-num-batched-tokens": _tokens_per_step(longest, places or 0, on_gpu=on_gpu),
        # By default the log-probabilities of samples are those at temperature 1.
        "logprobs-mode": None if spec.rollout.temperature == 1 else "processed_logprobs",
        "trust-remote-code": spec.model.trust_remote_code or None,
        "revision": spec.model.revision,
        **_adapter_args(spec.model.lora),
        **spec.rollout.engine_args,
    }
    variables = {"VLLM_SERVER_DEV_MODE": "1", "VLLM_NO_USAGE_STATS": "1", **_LISTEN, "VLLM_HOST_IP": env.LOOPBACK}
    variables |= env.on_loopback(nccl=backend != "nccl")  # its workers share its pod
    variables[env.ALLOCATOR_URL] = site.allocator_url
    variables |= _GPU_SERVER if on_gpu else _CPU_SERVER
    if spec.rollout.shares_gpus:
        variables[env.JOB_FILE] = site.job_file
    if spec.code is not None:  # also if they do not mount it, because an adapter may name a model there
        variables[env.CODE_PATH] = spec.code.path
    command = ["python", "-m", "gvm_vllm.serve", *_flags(args)]
    # Not in `args`: vLLM accepts the flag several times, and a value from the user must not replace ours.
    middlewares = (*MIDDLEWARE, ADAPTER_MIDDLEWARE) if spec.serves_adapter else MIDDLEWARE
    command += [part for middleware in middlewares for part in ("--middleware", middleware)]
    return _container("vllm", site.images.rollout, site, spec.rollout, command, [*_values(variables), _token(job)])


def allocator(job: GVMTrainingJob, site: Site) -> dict[str, Any]:
    """The allocator's HTTP service."""
    variables = {env.RUN_DIR: site.run_dir, **_LISTEN, env.NAMESPACE: job.metadata.namespace}
    command = ["python", "-m", "gvm_allocator"]
    operator_env = [*_values(variables), _token(job)]
    return _container("allocator", site.images.allocator, site, job.spec.allocator, command, operator_env)


def learner(job: GVMTrainingJob, site: Site) -> dict[str, Any]:
    """One node of the torchrun gang."""
    variables = {
        env.JOB_FILE: site.job_file,
        env.RUN_DIR: site.run_dir,
        env.ALLOCATOR_URL: site.allocator_url,
        env.ROLLOUT_URLS: ",".join(site.rollout_urls),
        env.WEIGHTS_HOST: site.weights_host,
        env.WEIGHTS_PORT: str(site.weights_port),
        env.RENDEZVOUS_HOST: site.rendezvous_host,
        env.RENDEZVOUS_PORT: str(site.rendezvous_port),
        env.TERMINATION_LOG: site.termination_log,
        **_LISTEN,  # for /metrics
    }
    command = of_this_release("gvm_trainer.launch") if site.has_pods else ["python", "-m", "gvm_trainer.launch"]
    operator_env = [*_values(variables), _token(job), _LEARNER_ID]
    return _container("learner", site.images.learner, site, job.spec.learner, command, operator_env)


def of_this_release(module: str) -> list[str]:
    """Run a module in the learner's image, unless that is of another release, which would skip fields that it lacks."""
    return ["python", "-c", _OF_THIS_RELEASE.format(release=version("gvm-operator"), module=module, env=env)]


def like_learner(job: GVMTrainingJob, site: Site, command: list[str]) -> dict[str, Any]:
    """Copies or exports a model. It has the learner's name and image, which may contain an adapter's model."""
    variables = {env.RUN_DIR: site.run_dir, env.TERMINATION_LOG: site.termination_log}
    return _container("learner", site.images.learner, site, job.spec.learner, command, _values(variables))


_OF_THIS_RELEASE = """import importlib.metadata, os, pathlib, runpy, sys
if (own := importlib.metadata.version('gvm-operator')) != '{release}':
    message = '{env.INVALID_INPUT}spec.learner.image: has gvm ' + own + '; build it again on the image of {release}'
    pathlib.Path(os.environ['{env.TERMINATION_LOG}']).write_text(message)
    sys.exit(message)
runpy.run_module('{module}', run_name='__main__', alter_sys=True)
"""
# All interfaces, because other pods connect from other machines. The local runner restricts it to the loopback.
_LISTEN = {env.HOST: "0.0.0.0", env.PORT: str(PORT)}
# The pod's UID, because an attempt has several pods if somebody deletes one, and their reports must not be mixed up.
_LEARNER_ID = {"name": env.LEARNER_ID, "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}}
# vLLM's warm-up would compile this sampler with nvcc. Requests with a seed, as all of ours are, never use it.
_GPU_SERVER = {"VLLM_USE_FLASHINFER_SAMPLER": "0"}
_CPU_SERVER = {
    "VLLM_CPU_KVCACHE_SPACE": "1",  # GiB; vLLM's default is half of the machine's memory
    "VLLM_CPU_OMP_THREADS_BIND": "nobind",  # pinned threads would compete with the learner for the same cores
    # By default OpenMP's idle threads spin, and take the cores from the learner and the server's own other process.
    "OMP_WAIT_POLICY": "PASSIVE",
    # Even with --enforce-eager vLLM compiles the function that ranks logprobs, and crashes without a C++ compiler.
    "TORCH_COMPILE_DISABLE": "1",
    # vLLM loads new weights through new tensors. Without huge pages, most of that time goes into page faults.
    "THP_MEM_ALLOC_ENABLE": "1",
}


# On CPUs vLLM runs even a single worker in a separate process, to pin its threads, which is disabled here. In the
# engine's process, a step of a small model takes half of the processor time, and the server starts faster. vLLM accepts
# this name, but would ignore "uni".
_IN_ENGINE = "vllm.v1.executor.uniproc_executor.UniProcExecutor"


def _tokens_per_step(longest: int, places: int, *, on_gpu: bool) -> int | None:
    """A token for each place at least, and on CPUs a whole prompt. None for vLLM's default, which is 2048 or more."""
    if on_gpu:
        return max(8192, places) if places > 2048 else None
    return max(8192, longest, places)


def _image_args(spec: JobSpec, *, on_gpu: bool) -> dict[str, Any]:
    """vLLM's arguments for image inputs, which are disabled if the job has no images."""
    if not spec.has_images:
        return {"language-model-only": True}  # other models ignore it
    settings = spec.model.processor_kwargs
    return {
        "limit-mm-per-prompt": json.dumps({"video": 0}),
        "mm-processor-kwargs": json.dumps(settings, sort_keys=True) if settings else None,
        "mm-device-do-normalize": False,  # it would leave out the defaults of the processor
        "skip-mm-profiling": True if not on_gpu else None,  # the size of their cache is given
    }


def _adapter_args(lora: LoraSpec | None) -> dict[str, Any]:
    """vLLM's LoRA support, if the job uses it."""
    if lora is None or lora.serving == "merged":
        return {}
    return {"enable-lora": True, "max-lora-rank": next(rank for rank in SERVED_RANKS if rank >= lora.rank)}


def _is_split(engine_args: Mapping[str, object]) -> bool:
    """Whether the user distributes one server over several workers."""
    return any(engine_args.get(f"{kind}-parallel-size", 1) != 1 for kind in ("tensor", "pipeline"))


def _values(variables: dict[str, str]) -> list[EnvEntry]:
    return [{"name": name, "value": value} for name, value in variables.items()]


def _token(job: GVMTrainingJob) -> EnvEntry:
    reference = {"name": names.token_secret(job.metadata.name), "key": TOKEN_KEY}
    return {"name": env.ALLOCATOR_TOKEN, "valueFrom": {"secretKeyRef": reference}}


def _container(
    name: str, image: str, site: Site, role: PodSpec, command: list[str], operator_env: list[EnvEntry]
) -> dict[str, Any]:
    user_names = {entry["name"] for entry in role.env}
    if role.resources.num_gpus:
        operator_env = [*operator_env, *_values({gpus.IMAGE: role.image or image})]
    container: dict[str, Any] = {
        "name": name,
        "image": role.image or image,
        "command": command,
        "env": [entry for entry in operator_env if entry["name"] not in user_names] + [dict(e) for e in role.env],
    }
    if role.env_from:
        container["envFrom"] = [dict(e) for e in role.env_from]
    if pull_policy := role.image_pull_policy or site.images.pull_policy:
        container["imagePullPolicy"] = pull_policy
    resources = role.resources.model_dump(mode="json", exclude_none=True)
    if resources := {key: value for key, value in resources.items() if value}:
        container["resources"] = resources
    return container


def _flags(args: dict[str, Any]) -> list[str]:
    """vLLM's command line: true becomes a bare flag, false its negation, and None is omitted."""
    flags: list[str] = []
    for name, value in args.items():
        if value is False:
            flags.append(f"--{name.removeprefix('no-')}" if name.startswith("no-") else f"--no-{name}")
        elif value is not None:
            flags += [f"--{name}"] if value is True else [f"--{name}", str(value)]
    return flags
