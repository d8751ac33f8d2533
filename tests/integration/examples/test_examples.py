"""The example jobs: each is valid, admitted, renders, and shows what its name says."""

from pathlib import Path
from typing import Any

import pytest
from kubernetes.utils import parse_quantity
from typer.testing import CliRunner
from validate_output import without_defaults

from gvm_api import yaml_format
from gvm_api.load import load_job
from gvm_api.selection import selected_group_size
from gvm_api.spec import JobSpec
from gvm_cli.main import app

ROOT = Path(__file__).parents[3]
EXAMPLES = [*sorted((ROOT / "examples").glob("*.yaml")), *sorted((ROOT / "examples/paper").glob("*/*.yaml"))]
NAMES = [path.relative_to(ROOT / "examples").with_suffix("").as_posix() for path in EXAMPLES]
SIZED = [path for path in EXAMPLES if path.stem != "first"]
"""The first job leaves storage and resources to the cluster's defaults. The cluster tutorial shows how to set them."""


def spec_of(name: str) -> JobSpec:
    return load_job(ROOT / f"examples/{name}.yaml").spec


def test_example_list_is_complete_and_job_names_are_unique() -> None:
    single = [name for name in NAMES if not name.startswith("paper/")]
    assert single == [
        "32b-long-responses",
        "7b-two-nodes",
        "arithmetic",
        "calculator",
        "countdown",
        "distillation",
        "first",
        "private-model",
        "queue",
        "qwen2.5-math-1.5b",
        "reasoning",
        "reverse",
        "shapes",
        "skills",
        "sorting",
        "spot",
        "topology",
        "word-problems",
    ]
    assert len({load_job(path).metadata.name for path in EXAMPLES}) == len(EXAMPLES), "all may run at once"


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_begins_with_what_it_shows_and_passes_gvm_validate(path: Path) -> None:
    assert path.read_text().startswith("# ")
    result = CliRunner().invoke(app, ["validate", str(path)])
    assert (result.exit_code, without_defaults(result.stdout)) == (0, f"{path}: OK ({load_job(path).metadata.name})\n")
    remarks = [line for line in result.stderr.splitlines() if not line.startswith("gvm: advice: ")]
    is_recommended = path.parent.name == "examples" and load_job(path).spec.learner.resources.num_gpus
    assert not (is_recommended and "advice" in result.stderr)
    is_elsewhere = path.is_relative_to(ROOT / "examples/paper") or path.stem == "private-model"
    assert bool(remarks) == is_elsewhere, "a script of its own prepares the data, and a volume has the model"
    assert all(remark.endswith("was not checked, because it is not on this machine") for remark in remarks)


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_is_admitted_with_no_unknown_field(api_server: Any, path: Path) -> None:
    (job,) = yaml_format.load_all(path.read_text())
    assert api_server.admit(job) == []


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_with_the_schema_s_defaults_is_the_job_that_gvm_run_runs(api_server: Any, path: Path) -> None:
    (job,) = yaml_format.load_all(path.read_text())
    defaulted = JobSpec.model_validate(api_server.defaulted(job)["spec"])
    assert defaulted.model_dump() == load_job(path).spec.model_dump()


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_renders(path: Path) -> None:
    result = CliRunner().invoke(app, ["render", str(path)])
    assert result.exit_code == 0, result.output
    kinds = [document["kind"] for document in yaml_format.load_all(result.output)]
    assert {"Deployment", "Job", "Service", "ConfigMap"} <= set(kinds)


@pytest.mark.parametrize("path", [*SIZED, *sorted(ROOT.glob("examples/*/job.yaml"))], ids=lambda path: path.stem)
def test_only_claims_shared_across_nodes_are_read_write_many(path: Path) -> None:
    spec = load_job(path).spec
    spans_nodes = spec.learner.replicas > 1 or spec.learner.node_selector != spec.allocator.node_selector
    assert ("ReadWriteMany" in spec.storage.access_modes) == spans_nodes


def num_gpus(spec: JobSpec) -> tuple[int, int]:
    """GPUs of all servers, and of the learner's whole gang."""
    servers = spec.rollout.replicas * spec.rollout.resources.num_gpus
    return servers, spec.learner.replicas * spec.learner.resources.num_gpus


def samples_per_iteration(spec: JobSpec) -> float:
    return spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt


def test_the_1_5b_run_takes_two_gpus_and_a_quarter_of_the_paper_s_samples() -> None:
    spec = spec_of("qwen2.5-math-1.5b")
    assert num_gpus(spec) == (1, 1)
    assert (spec.algorithm.name, spec.learner.learning_rate, spec.algorithm.kl_coefficient) == ("grpo", 1.3e-6, 0)
    assert samples_per_iteration(spec) * spec.algorithm.max_iterations == 1024 * 8 / 4 * 10 * 9
    assert (spec.dataset.max_prompt_tokens, spec.rollout.max_response_tokens) == (1024, 3072)
    assert (spec.algorithm.max_staleness, spec.algorithm.updates_per_iteration) == (1, 5)


def test_the_example_of_two_nodes_shards_over_sixteen_gpus() -> None:
    spec = spec_of("7b-two-nodes")
    assert (spec.learner.replicas, spec.learner.processes_per_node, spec.learner.zero_stage) == (2, 8, 3)
    assert num_gpus(spec) == (8, 16)


def test_the_1_5b_run_gives_every_sampled_prompt_a_group() -> None:
    spec = spec_of("qwen2.5-math-1.5b")
    assert (spec.algorithm.name, spec.allocation.policy) == ("grpo", "gvm_auto")
    budget = samples_per_iteration(spec) / spec.algorithm.prompts_per_iteration
    assert selected_group_size("rloo", budget, spec.allocation) == 4


def test_the_arithmetic_example_considers_more_prompts_than_it_draws_samples() -> None:
    spec = spec_of("arithmetic")
    assert samples_per_iteration(spec) == 128
    with (ROOT / spec.dataset.path).open() as lines:
        assert spec.algorithm.prompts_per_iteration <= sum(1 for _ in lines)


def test_the_private_model_is_mounted_read_only_where_the_job_looks_for_it() -> None:
    spec = spec_of("private-model")
    for role in (spec.rollout, spec.learner):
        (mount,) = role.volume_mounts
        (volume,) = role.volumes
        assert (mount["name"], mount["readOnly"]) == (volume["name"], True)
        assert spec.model.path.startswith(f"{mount['mountPath']}/")
        assert role.image_pull_secrets == ({"name": "images"},)


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_with_gpus_restarts_a_frozen_learner(path: Path) -> None:
    spec = load_job(path).spec
    assert spec.run_policy.restart_after_silence_seconds == 600 or not spec.learner.resources.num_gpus


@pytest.mark.parametrize("path", EXAMPLES, ids=NAMES)
def test_an_example_with_gpus_keeps_its_checkpoints_when_it_is_deleted(path: Path) -> None:
    spec = load_job(path).spec
    is_kept = spec.storage.claim_retention_policy == "Retain" or spec.storage.existing_claim
    assert is_kept or not spec.learner.resources.num_gpus


def test_spot_example_checkpoints_every_iteration_and_tolerates_preemption() -> None:
    spec = spec_of("spot")
    assert spec.storage.checkpoint_every_iterations == 1
    assert spec.run_policy.backoff_limit == 100
    assert spec.rollout.tolerations == spec.learner.tolerations != ()
    assert spec.rollout.node_selector == spec.learner.node_selector != {}
    assert spec.allocator.node_selector == {}


@pytest.mark.parametrize("path", [*SIZED, ROOT / "examples/procedural/job.yaml"], ids=lambda path: path.stem)
def test_an_example_starts_under_default_limits_of_one_cpu_and_512_mebibytes(path: Path) -> None:
    spec = load_job(path).spec
    for role in (spec.rollout, spec.learner, spec.allocator):
        requests, limits = role.resources.requests, role.resources.limits
        assert parse_quantity(requests["memory"]) <= parse_quantity(limits["memory"])
        assert parse_quantity(requests["cpu"]) <= parse_quantity(limits.get("cpu", 1))
