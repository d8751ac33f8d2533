"""The jobs that `gvm init` sizes for GPUs, as `gvm validate`, `gvm plan` and the operator see them."""

import itertools
import json
import re
from datetime import UTC, datetime

import pytest
import yaml
from nvidia_stand_in import nvidia_driver
from tests.support.public_configs import CONFIGS
from typer.testing import CliRunner

from gvm_api.grace_period import stop_seconds
from gvm_api.job_file.small_data import fitting_warnings
from gvm_api.load import load_with_warnings, parse_job
from gvm_checks.plan.cpus import estimate_on_cpus
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.learner import checkpoint_bytes
from gvm_checks.plan.machine import Machine
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import Assumptions, default_assumptions, workload
from gvm_cli.init.machine import choose_machine
from gvm_cli.init.model import Model, read_model
from gvm_cli.init.plan import DataPlan, RewardPlan
from gvm_cli.init.recipe import Recipe
from gvm_cli.init.sizing import sized_job
from gvm_cli.main import app
from gvm_operator.decision.acceptance import VALID, accept
from gvm_operator.decision.observed import Observed

MODELS = ("Qwen2.5-0.5B", "Qwen2.5-1.5B", "Qwen3-4B", "Qwen2-7B", "Qwen2.5-14B", "Qwen3-32B")
MATRIX = itertools.product(MODELS, (1, 2, 3, 8, 16), ("RTX-4090", "A100-40", "L40S", "H100"), (200, 7000, 500_000))


def gvm(*arguments):
    return CliRunner().invoke(app, list(map(str, arguments)))


def model_folder(parent, name):
    (folder := parent / name).mkdir(exist_ok=True)
    config = CONFIGS[name] | {"max_position_embeddings": 32_768, "architectures": ["Qwen2ForCausalLM"]}
    (folder / "config.json").write_text(json.dumps(config))
    for file in ("model.safetensors", "vocab.json"):
        (folder / file).touch()
    return folder


def detected(folder, monkeypatch, *gpus, num_gpus=1, **options):
    nvidia_driver(folder, monkeypatch, *gpus, **options)
    return choose_machine(num_gpus, "")


def sized(parent, name, machine, num_rows=500_000, lengths=(), **options):
    return sized_job(recipe_of(parent, name, num_rows, lengths, **options), machine)


def recipe_of(parent, name, num_rows, lengths=(), **options):
    held_out = min(500, num_rows // 10)
    data = DataPlan(
        path="org/data",
        question="prompt",
        answer="answer",
        rates="pass_rate",
        num_held_out=held_out,
        num_prompts=num_rows - held_out,
        is_counted=True,
        lengths=lengths,
    )
    model, reward = read_model(str(model_folder(parent, name))), RewardPlan(type="math", note="")
    return Recipe(model=model, data=data, reward=reward, **{"algorithm": "grpo", **options})


@pytest.mark.parametrize("shares_gpus", [False, True])
def test_the_planner_decides_whether_servers_and_learner_share_their_gpus(tmp_path, monkeypatch, shares_gpus):
    monkeypatch.setattr(Estimate, "run_seconds", property(lambda plan: 1 + 99 * (plan.is_shared != shares_gpus)))
    text, _ = sized(tmp_path, "Qwen2.5-1.5B", Machine(num_gpus=8, gpu="H100"), 7000)
    assert parse_job(text, source="job").spec.rollout.colocate == shares_gpus


def test_shorter_responses_move_gpus_from_the_servers_to_the_learner(tmp_path):
    file, model = tmp_path / "job.yaml", model_folder(tmp_path, "Qwen3-4B")
    (data := tmp_path / "sums.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(3000)))
    command = ("init", file, "--force", "--model", model, "--dataset", data, "--reward=exact")
    servers = []
    for options in ([], ["--response-tokens=2000"]):
        done = gvm(*command, "--gpus=8", "--gpu=H100", *options)
        planned = " ".join(gvm("plan", file).stdout.split())
        assert re.search(r"The run takes .*? idle", planned)[0] in done.stdout
        servers.append(parse_job(file.read_text(), source="job").spec.rollout)
    assert "responses of 2,000." in done.stdout
    guessed, given = (rollout.replicas * rollout.resources.num_gpus for rollout in servers)
    assert given < guessed
    for options, fault in ((["--gpus=8"], "maxResponseTokens (31744)"), (["--gpus=0"], "does not apply to --gpus 0")):
        refused = gvm(*command, "--response-tokens=40000", *options)
        assert (refused.exit_code, fault in refused.stderr) == (2, True)


@pytest.mark.parametrize(
    ("name", "num_gpus", "gpu", "num_rows"),
    # Every seventh case still has each pair of model and number of GPUs.
    [pytest.param(*case, marks=[pytest.mark.slow] if index % 7 else []) for index, case in enumerate(MATRIX)],
)
def test_each_job_passes_without_a_warning_or_init_says_what_would_fit(tmp_path, name, num_gpus, gpu, num_rows):
    try:
        text, notes = sized(tmp_path, name, Machine(num_gpus=num_gpus, gpu=gpu), num_rows)
    except ValueError as error:
        assert num_gpus <= 3, "every model fits eight GPUs"
        count, gpu = re.search(r"nothing fits .* would fit with --gpus (\d+) --gpu ([\w-]+)", str(error)).groups()
        text, notes = sized(tmp_path, name, Machine(num_gpus=(num_gpus := int(count)), gpu=gpu), num_rows)
    (file := tmp_path / "job.yaml").write_text(text)
    validated, planned = gvm("validate", "--static", file), gvm("plan", file)
    assert (validated.exit_code, planned.exit_code, planned.stderr) == (0, 0, "")
    assert validated.stderr == "not tried: the prompts, rewards and tools, because --static skips the dry run\n"
    said = " ".join(planned.stdout.split())
    assert "too small" not in said
    assert "inefficient" not in said
    assert int(said.split()[0]) <= num_gpus
    if num_rows > 7000:  # gvm plan cannot count these rows, and assumes that they fill an iteration
        assert re.search(r"The run takes .*? idle", said)[0] in " ".join(notes)
    manifest = yaml.safe_load(text)
    accepted = accept(Observed(job=manifest, now=datetime.now(UTC)))
    assert accepted.message == VALID
    spec = accepted.job.spec
    assert fitting_warnings(spec, num_rows - min(500, num_rows // 10)) == []
    assert spec.algorithm.max_staleness in ((0,) if spec.rollout.colocate else (1, 2))
    assert (spec.algorithm.max_staleness + 1 / 2) * spec.algorithm.updates_per_iteration <= 8
    batches = min(max(spec.algorithm.samples_per_iteration / spec.algorithm.updates_per_iteration / 256, 1), 8)
    assert spec.learner.learning_rate == pytest.approx((3e-5 if spec.model.lora else 1e-6) * batches**0.5, rel=0.05)
    assert (spec.rollout.max_response_tokens >= 8192) == name.startswith("Qwen3")
    shape, assumed = model_shape(CONFIGS[name]), default_assumptions(spec)
    _, updates, _ = Estimate(accepted.job, shape, gpu, assumed).stages
    stop = updates.seconds + checkpoint_bytes(spec, shape) / assumed.disk
    grace = spec.learner.pod_template["spec"]["terminationGracePeriodSeconds"]
    assert stop < grace <= stop_seconds(spec.learner) <= spec.run_policy.startup_deadline_seconds - 1200


def test_a_thinking_model_gets_32768_tokens_or_what_fits_unless_the_limit_is_given():
    def limit(machine, **options):
        model = Model(path="org/model", config=CONFIGS["Qwen3-8B"] | {"max_position_embeddings": 40_960}, thinks=True)
        data, reward = DataPlan(path="org/data", question="q", answer="a"), RewardPlan(type="math", note="")
        text, _ = sized_job(Recipe(model=model, data=data, reward=reward, **options), machine)
        return parse_job(text, source="job").spec.rollout.max_response_tokens

    large, small = Machine(num_gpus=2, gpu="H100"), Machine(num_gpus=2, gpu="RTX-4090")
    assert (limit(large), limit(large, max_response_tokens=5000)) == (32_768, 5000)
    assert limit(small) in (8192, 16_384)
    with pytest.raises(ValueError, match=r"--max-response-tokens 40960 .* give at most 39936"):
        limit(large, max_response_tokens=40_960)


def test_init_names_fewer_gpus_only_if_they_cost_much_less(tmp_path):
    def said(num_gpus):
        machine = Machine(num_gpus=num_gpus, gpu="H100")
        notes = " ".join(sized(tmp_path, "Qwen3-4B", machine, response_tokens=4000)[1])
        return int(re.search(r"most likely (\d+)", notes)[1]), re.findall(r"--gpus (\d+) it would cost (\d+)%", notes)

    hours, suggestions = said(64)
    num_gpus, saved = map(int, suggestions[-1])
    fewer_hours, further = said(num_gpus)
    assert (saved >= 20, further) == (True, [])
    assert fewer_hours / hours == pytest.approx(1 - saved / 100, abs=0.01)


def test_a_node_with_only_servers_must_have_memory_for_them(tmp_path):
    text, _ = sized(tmp_path, "Qwen2.5-1.5B", choose_machine(16, "H100", "64Gi"))
    rollout = parse_job(text, source="job").spec.rollout
    per_node = min(rollout.replicas, 8 // rollout.resources.num_gpus)
    assert per_node * int(rollout.resources.requests["memory"][:-2]) <= 64


@pytest.mark.parametrize(
    ("name", "machine", "options", "has_lora"),
    [
        ("Qwen2.5-1.5B", Machine(num_gpus=1, gpu="RTX-4090"), {}, False),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100"), {}, False),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100"), {"lora": True}, True),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100", host_memory=128 * 2**30), {}, True),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="RTX-4090"), {}, True),
    ],
)
def test_lora_is_used_if_asked_or_if_nothing_else_fits(tmp_path, name, machine, options, has_lora):
    text, notes = sized(tmp_path, name, machine, **options)
    assert (parse_job(text, source="job").spec.model.lora is not None) == has_lora
    assert ("all weights do not fit" in " ".join(notes)) == (has_lora and not options)


def test_a_fitted_baseline_is_planned_with_its_thinning_and_groups_of_four(tmp_path):
    text, _ = sized(tmp_path, "Qwen2.5-1.5B", choose_machine(8, "H100"), baseline="weighted")
    assumed = default_assumptions(spec := parse_job(text, source="job").spec)
    work = workload(spec, model_shape(CONFIGS["Qwen2.5-1.5B"]), assumed)
    assert work.num_samples == 4096
    assert work.tokens_trained == round(0.8 * 4096 * (assumed.prompt_tokens + assumed.response_tokens))
    assert 0 < work.tokens_shared <= 0.8 * 4096 * assumed.prompt_tokens * 3 / 4


@pytest.mark.parametrize(("options", "algorithm"), [([], "grpo"), (["--algorithm", "raftpp"], "raftpp")])
def test_the_command_writes_the_recipe_and_validate_names_what_wastes_it(tmp_path, options, algorithm):
    (data := tmp_path / "sums.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(1000)))
    file, model = tmp_path / "job.yaml", model_folder(tmp_path, "Qwen2.5-1.5B")
    done = gvm("init", file, "--model", model, "--dataset", data, "--reward=exact", "--gpus=16", "--gpu=h100", *options)
    assert ("GPU hours" in done.stdout, "samples per prompt" in done.stdout) == (True, True), done.output
    spec = parse_job(file.read_text(), source="job").spec
    assert (spec.algorithm.name, spec.allocation.policy) == (algorithm, "gvm_auto")
    assert spec.evaluation.datasets[0].temperature == 1
    assert gvm("validate", file).stderr == ""
    (turns,) = gvm("validate", file, "--set", "algorithm.maxStaleness=0").stderr.splitlines()
    assert "take turns" in turns
    shorter = ("validate", file, "--set", "algorithm.maxIterations=4", "--set", "learner.warmupSteps=1")
    assert gvm(*shorter).stderr == ""


@pytest.mark.parametrize(
    ("listed", "gpu", "origin"),
    [
        ("NVIDIA H100 80GB HBM3, 81559", "H100", "detected"),
        ("NVIDIA A100-SXM4-40GB, 40960", "A100-40", "detected"),
        ("NVIDIA A100 80GB PCIe, 81920", "A100-80", "detected"),
        ("NVIDIA GeForce RTX 4090, 24564", "RTX-4090", "detected"),
        ("NVIDIA L4, 23034", "L4", "detected"),
        ("NVIDIA H200, 143771", "H200", "detected"),
        ("NVIDIA RTX A6000, 49140", "L40S", "the closest"),
        (None, "A100-80", "assumed; give"),
    ],
)
def test_the_gpu_is_detected(tmp_path, monkeypatch, listed, gpu, origin):
    machine = detected(tmp_path, monkeypatch, *filter(None, [listed]))
    assert (machine.gpu, machine.origin[: len(origin)]) == (gpu, origin)


def test_a_job_for_a_smaller_gpu_than_all_known_ones_is_unsized(tmp_path, monkeypatch):
    _, notes = sized(tmp_path, "Qwen2.5-0.5B", detected(tmp_path, monkeypatch, "NVIDIA GeForce RTX 3060, 12288"))
    assert re.match("The job is unsized.*RTX 3060 has 12 GB", notes[-1])
    assert "A100" not in " ".join(notes)


@pytest.mark.parametrize(
    ("gpu", "reason"),
    [
        ("Tesla T4, 15360, 7.5", "T4 has compute capability 7.5, and bfloat16 needs 8.0"),
        ("Tesla V100-SXM2-32GB, 32768, 7.0", "has compute capability 7.0, and CUDA 13 needs 7.5"),
    ],
)
def test_a_gpu_that_cannot_run_the_job_is_refused_unless_the_job_is_for_more(tmp_path, monkeypatch, gpu, reason):
    with pytest.raises(ValueError, match=reason):
        detected(tmp_path, monkeypatch, gpu)
    assert reason in detected(tmp_path, monkeypatch, gpu, num_gpus=8).problem


def test_a_mig_slice_is_sized_by_its_profile_and_never_as_the_whole_gpu(tmp_path, monkeypatch):
    hidden = "NVIDIA A100-SXM4-80GB, [Insufficient Permissions], 8.0"
    assert detected(tmp_path, monkeypatch, hidden, slices=["3g.40gb"]).gpu == "A100-40"
    assert "MIG 2g.20gb" in detected(tmp_path, monkeypatch, hidden, slices=["2g.20gb"]).problem
    assert "does not tell the memory" in detected(tmp_path, monkeypatch, hidden).problem


@pytest.mark.parametrize(("size", "num_bytes"), [("32Gi", 2**35), ("32 GiB", 2**35), ("32", 2**35), ("1.5tb", 15e11)])
def test_host_memory_is_read_as_people_write_it(size, num_bytes):
    assert choose_machine(1, "L4", size).node_memory == num_bytes


@pytest.mark.parametrize("size", ["lots", "0", "-4Gi", "34359738368"])
def test_other_host_memory_is_refused(size):
    with pytest.raises(ValueError, match=r"--host-memory .* is not a size"):
        choose_machine(1, "L4", size)


def test_little_host_memory_gets_a_warning_and_is_refused_only_for_calculated_bytes(tmp_path):
    text, notes = sized(tmp_path, "Qwen2.5-1.5B", choose_machine(1, "RTX-4090", "32Gi"))
    spec = parse_job(text, source="job").spec
    assert sum(int(role.resources.requests["memory"][:-2]) for role in (spec.learner, spec.rollout)) <= 32
    assert "host memory is tight" in " ".join(notes)
    with pytest.raises(ValueError, match=r"host memory is the limit: .* the 4 GiB of --host-memory") as raised:
        sized(tmp_path, "Qwen2.5-1.5B", choose_machine(1, "RTX-4090", "4Gi"))
    enough = re.search(r"would fit with (\d+) GiB", str(raised.value))[1]
    assert "tight" not in " ".join(sized(tmp_path, "Qwen2.5-1.5B", choose_machine(1, "RTX-4090", enough))[1])
    with pytest.raises(ValueError, match="GPU memory is the limit"):
        sized(tmp_path, "Qwen2.5-14B", choose_machine(1, "RTX-4090", "1Ti"))


@pytest.mark.parametrize("num_gpus", [1, 4])
def test_an_unsized_job_requests_no_more_than_the_host_memory(tmp_path, num_gpus):
    machine = Machine(num_gpus=num_gpus, host_memory=32 * 2**30, problem="its memory is not known")
    spec = parse_job(sized(tmp_path, "Qwen2.5-0.5B", machine)[0], source="job").spec
    pods = (spec.learner, spec.allocator, *[spec.rollout] * spec.rollout.replicas)
    assert 28 <= sum(int(pod.resources.requests["memory"][:-2]) for pod in pods) <= 32


def test_requesting_more_gpus_than_detected_is_noted(tmp_path, monkeypatch):
    assert "has only 1" in detected(tmp_path, monkeypatch, "NVIDIA L4, 23034", num_gpus=4).origin


def sized_hub_model(config, machine):
    model, data = Model(path="org/model", config=config), DataPlan(path="org/data", question="q", answer="a")
    text, notes = sized_job(
        Recipe(model=model, data=data, reward=RewardPlan(type="math", note=""), algorithm="grpo"), machine
    )
    return parse_job(text, source="job").spec, " ".join(notes)


def test_135m_parameters_fit_in_8_gib_on_cpus():
    sizes = {"hidden_size": 576, "intermediate_size": 1536, "num_hidden_layers": 30, "vocab_size": 49_152}
    config = sizes | {"model_type": "llama", "num_attention_heads": 9, "num_key_value_heads": 3}
    config |= {"tie_word_embeddings": True}
    for gib, recomputes in ((8, True), (24, False)):
        spec, said = sized_hub_model(config, choose_machine(0, "", f"{gib}Gi"))
        assert estimate_on_cpus(spec, model_shape(config)).needs.memory <= gib * 2**30
        assert (spec.learner.gradient_checkpointing, "Warning" in said) == (recomputes, False)
    with pytest.raises(ValueError, match="--host-memory 2Gi: host memory is the limit"):
        sized_hub_model(config, choose_machine(0, "", "2Gi"))
    assert "Warning" in sized_hub_model(config, Machine(num_gpus=0, host_memory=2**31))[1]


def test_pods_request_disk_for_the_download_and_the_synced_weights():
    spec, _ = sized_hub_model(CONFIGS["Qwen2-7B"] | {"dtype": "bfloat16"}, Machine(num_gpus=1, gpu="H100"))
    # Three copies of 14.2 GiB, and 2 GiB of caches for each role.
    assert [role.resources.requests["ephemeral-storage"] for role in (spec.learner, spec.rollout)] == ["45Gi", "2Gi"]


def test_gradients_cross_gpus_once_where_they_fit_and_longer_responses_enlarge_the_micro_batch(tmp_path):
    (file := tmp_path / "job.yaml").write_text(sized(tmp_path, "Qwen2.5-1.5B", Machine(num_gpus=4, gpu="H100"))[0])
    job, _ = load_with_warnings(file, ["rollout.maxResponseTokens=30000"])
    assert (job.spec.learner.reduce_once_per_update, job.spec.learner.micro_batch_tokens) == (True, 31_024)


def test_a_hub_data_set_that_needs_a_configuration_is_refused_with_its_names(tmp_path, monkeypatch):
    """`datasets` reads a folder with a card in the same way as a repository."""
    for name in ("main", "socratic"):
        (tmp_path / f"{name}.jsonl").write_text('{"question": "1+1?", "answer": "2"}\n')
    configs = "".join(f"- {{config_name: {name}, data_files: {name}.jsonl}}\n" for name in ("main", "socratic"))
    (tmp_path / "README.md").write_text(f"---\nconfigs:\n{configs}---\n")
    monkeypatch.setattr("gvm_cli.init.data.is_here", lambda _: False)
    file, model = tmp_path / "job.yaml", model_folder(tmp_path, "Qwen2.5-0.5B")
    for options in ([], ["--dataset-config=mian"]):
        done = gvm("init", file, "--model", model, "--dataset", tmp_path, "--gpus=0", *options)
        assert (done.exit_code, file.exists()) == (2, False)
        assert "give --dataset-config with one of main, socratic" in done.stderr


def test_long_prompts_get_room_and_a_full_batch_or_a_note(tmp_path):
    machine = Machine(num_gpus=2, gpu="H100")
    text, notes = sized(tmp_path, "Qwen2.5-1.5B", machine, lengths=[15_000] * 4)
    spec = parse_job(text, source="job").spec
    assert (spec.dataset.max_prompt_tokens, spec.algorithm.prompts_per_iteration) == (8192, 4096)
    assert "may be longer" not in " ".join(notes)
    _, notes = sized(tmp_path, "Qwen2.5-1.5B", machine, lengths=[100, *[50_000] * 3])
    assert "75% of the prompts may be longer" in " ".join(notes)


@pytest.mark.parametrize(
    ("name", "template", "thinks"),
    [("ours", "<think>", True), ("ours", "{{ messages }}", False), ("Qwen3-4B-Base", "<think>", False)],
)
def test_the_chat_template_shows_whether_a_model_thinks(tmp_path, name, template, thinks):
    folder = model_folder(tmp_path, "Qwen3-4B").rename(tmp_path / name)
    (folder / "tokenizer_config.json").write_text(json.dumps({"chat_template": template}))
    assert read_model(str(folder)).thinks == thinks


@pytest.mark.parametrize("name", ["Qwen2.5-1.5B", "Qwen2-7B"])
@pytest.mark.parametrize("num_gpus", [2, 8])
def test_the_recommended_job_keeps_its_gpus_busy(name, num_gpus):
    data, reward = DataPlan(path="org/data", question="prompt", answer="answer"), RewardPlan(type="math", note="")
    recipe = Recipe(model=Model(path=name, config=CONFIGS[name]), data=data, reward=reward, algorithm="grpo")
    job = parse_job(sized_job(recipe, Machine(num_gpus=num_gpus, gpu="H100"))[0], source="job")
    planned = Estimate(job, recipe.model.shape(), "H100", Assumptions(prompt_tokens=512, response_tokens=1536))
    assert planned.idle_share <= 0.25


@pytest.mark.parametrize(("num_gpus", "lead"), [(16, 1), (64, 2)])
def test_only_a_fleet_that_would_wait_for_the_longest_responses_samples_further_ahead(tmp_path, num_gpus, lead):
    text, notes = sized(tmp_path, "Qwen3-8B", Machine(num_gpus=num_gpus, gpu="H100"), response_tokens=8192)
    assert parse_job(text, source="job").spec.algorithm.max_staleness == lead
    assert ("2 iterations ahead" in " ".join(notes)) == (lead == 2)


def test_a_fleet_gets_a_larger_batch_and_the_samples_that_it_costs(tmp_path):
    options = {"max_response_tokens": 30_000, "response_tokens": 4000}
    texts = (sized(tmp_path, "Qwen3-8B", Machine(num_gpus=num, gpu="H100"), **options)[0] for num in (8, 64))
    node, fleet = (parse_job(text, source="job").spec.algorithm for text in texts)
    assert (node.samples_per_iteration, node.max_iterations) == (2048, 90)
    # A lead of 2 costs five batches, and 85 batches of 2,048 are 21.25 of 8,192.
    assert (fleet.samples_per_iteration, fleet.max_staleness, fleet.max_iterations) == (8192, 2, 22 + 5)
