"""Each benchmark program at a tiny size, from the command line. No test asserts on a time."""

import gzip
import json
import os
import re
import subprocess
import sys

import pytest
import yaml
from job_cases import ROOT
from tests.support.job_files import RAFT_JOB, read_job

pytestmark = pytest.mark.slow

TINY_MODEL = "examples/arithmetic/policy"
PRETRAINED = "HuggingFaceTB/SmolLM2-135M-Instruct"
TESTED_ELSEWHERE = {
    "allocator_load": "test_allocator_under_load.py",
    "chaos": "test_chaos.py",
    "first_hour": "benchmarks/test_gpu_jobs.py",
    "gpu": "benchmarks/test_gpu_jobs.py",
    "lab": "test_mirror_on_s3.py",
    "many_jobs": "test_many_jobs.py",
    "rehearsal": "test_rehearsal.py",
    "studies.probes": "benchmarks/test_studies.py",
    "studies.summary": "benchmarks/test_studies.py",
}


def output(program, *arguments):
    command = [sys.executable, "-m", f"benchmarks.{program}", *map(str, arguments)]
    variables = os.environ | {"OMP_NUM_THREADS": "1"}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=1800, check=False)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
    return done.stdout


def results(program, *arguments):
    return [json.loads(line) for line in output(program, *arguments).splitlines() if line.startswith("{")]


def rows(program, *arguments):
    lines = [line for line in output(program, *arguments).splitlines() if line.startswith("| ")]
    return {cells[0]: cells[1:] for cells in (line.strip("| ").split(" | ") for line in lines)}


def test_every_program_has_a_case():
    files = [file for file in (ROOT / "benchmarks").rglob("*.py") if '__name__ == "__main__"' in file.read_text()]
    names = {".".join(file.relative_to(ROOT / "benchmarks").with_suffix("").parts) for file in files}
    programs = {name.removesuffix(".__main__") for name in names}
    started_by_others = {"chaos.gateway", "chaos.server", "pretrained.bare", "versus_trl.trainer"}
    here = re.findall(r'(?:output|results|rows)\(\s*"([\w.]+)"', (ROOT / __file__).read_text())
    assert programs - started_by_others == {*here, *TESTED_ELSEWHERE}
    assert all((ROOT / "tests/integration" / file).exists() for file in TESTED_ELSEWHERE.values())


def test_shared_prefixes_give_the_same_gradient():
    table = rows("shared_prefixes", "--model", TINY_MODEL, "--prompt=40", "--response=8", "--repeats=1")
    assert float(table["gradient norm"][2].split()[0]) == pytest.approx(1, abs=1e-3)


@pytest.mark.parametrize("api", ["chat/completions", "responses", "messages"])
def test_an_agents_turns_are_timed_beside_the_whole_rendering(api):
    (result,) = results("agent_endpoint", "--episodes=2", "--turns=3", f"--api={api}", "--json")
    assert min(result["our_ms_2_episodes_3_turns"], result["peers_ms_3_turns"]) > 0


def test_sampling_is_compared_with_the_plain_endpoint():
    (result,) = results("sampling", "--repeats=1", "--json")
    assert min(shape["ratio"][1] for shape in result["shapes"]) > 0


def test_rollouts_are_drawn_for_the_chosen_prompts():
    (result,) = results("rollout", "--repeats=1", "--json")
    assert 0 < result["samples"][1] < result["prompts"]


def test_a_weight_sync_sends_the_whole_model():
    (result,) = results("weight_sync", "--layers=1", "--repeats=1", "--json")
    assert result["gigabytes"] == pytest.approx(4 * (136.1e6 + 14.9e6) / 1e9, abs=0.01)


def test_an_adapter_is_served_in_both_ways():
    (result,) = results("adapter", "--model", PRETRAINED, "--dtype=float32", "--repeats=1", "--json")
    assert min(result[f"{serving}_tokens_per_second"][1] for serving in ("merged", "adapter")) > 0


def test_parity_tells_faults_from_rounding():
    cases = results("parity", PRETRAINED, "--repeats=1")
    assert {"dropped adapter", "zeroed tensor"} < {case["case"] for case in cases}
    assert cases[0]["share"] < 1


def test_the_learner_s_memory_is_close_to_the_plan():
    (result,) = results("learner_memory", "--shape=Qwen2.5-Math-1.5B", "--dtype=float32", "--json")
    assert result["measured"] == pytest.approx(result["planned"], rel=0.2)


def test_the_learner_s_updates_are_timed():
    small = ("--set=model.dtype=float32", "--set=learner.compile=false", "--case=8", "--tokens=16")
    (result,) = results("learner_speed", "--model", PRETRAINED, *small)
    assert [rate > 0 for rate in result["tokens_per_second"]] == [True] * 3


def test_the_wait_of_a_job_for_gpus_is_measured(tmp_path):
    job = read_job(RAFT_JOB)
    on_a_gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    changes = {"rollout": on_a_gpu, "learner": on_a_gpu, "algorithm": {"name": "grpo", "promptsPerIteration": 64}}
    job["spec"] |= changes | {"allocation": {"policy": "gvm_auto"}}
    (file := tmp_path / "job.yaml").write_text(json.dumps(job))
    (result,) = results("planning", file, "--response-tokens=20", "--iterations=4", "--json")
    assert [len(result[f"{name}_seconds"]) for name in ("wait", "stall", "rival")] == [3, 3, 3]


def test_the_recommended_job_is_simulated_on_rates_from_a_file(tmp_path):
    (file := tmp_path / "rates.csv").write_text("model\n" + "0\n25\n50\n" * 20)
    (_, _, row) = output("real_rates", file, "model:8000", "--iterations=20", "--seeds=1").splitlines()[-3:]
    _, groups, ours, *_ = row.strip("| ").split(" | ")[1:]
    assert min(float(groups), float(ours)) > 1.2, "two of three prompts teach nothing"


def test_planned_times_are_compared_with_published_ones():
    assert {"sampling", "training"} <= rows("plan").keys()


def test_planned_tokens_are_compared_with_counted_ones():
    assert len(rows("plan", "--lab", "examples/sorting.yaml")) == 5


def test_idle_servers_are_simulated():
    (result,) = results("scale", "idle", "--servers=2", "--prompts=16", "--json")
    assert 0 <= result["idle_percent"][1] <= result["unused_percent"][1] < 100


def test_a_fleet_is_simulated_with_the_real_loop(tmp_path):
    options = ["--gpus=16", "--settings=2/2", "--layouts=1", f"--records={tmp_path / 'fleet.jsonl'}", "--json"]
    *prices, _ = results("scale", "fleet", *options)
    assert [0.5 < price["age"] < 5 and 0 < price["unused"] < 1 for price in prices] == [True] * 3


def test_servers_have_work_beside_stragglers():
    (result,) = results("stragglers", "--leads=2", "--iterations=6", "--json")
    assert 0 < result["long_percent"] < 5
    assert result["mean_requests"] > 0


def test_a_design_that_needs_twice_the_samples_has_half_the_speed(tmp_path):
    with (tmp_path / "overlap-digits.jsonl").open("w") as file:
        for design, slope in (("lead-1", 0.2), ("lead-2", 0.1)):
            curve = [[n, 128 * n, n, min(0.1 + slope * n, 0.5)] for n in range(5)]
            for seed in (9200, 9201):
                record = {"trial": [design, 1e-4, "eval", seed, 4], "curve": curve, "final": {"age": 2.5}}
                print(json.dumps(record), file=file)
    assert "0.50 (0.50 to 0.50)" in rows("studies.overlap", f"--records={tmp_path}")["lead-2"]


def test_worked_examples_are_read_by_both_trainers():
    assert len(results("sft_start", "--examples=4", "--tokens=50", "--trl")) == 2


def test_a_supervised_step_is_compared_with_trl():
    small = ("--set=sft.batchSize=2", "--steps=1", "--repeats=1")
    assert len(results("versus_trl.sft", "examples/reasoning.yaml", *small)) == 2


def test_updates_have_the_losses_of_trl(tmp_path):
    small = ("--samples=32", "--repeats=1", "--iterations=3", "--every=3", f"--folder={tmp_path}")
    job = read_job(RAFT_JOB)
    job["spec"]["learner"]["learningRate"] = 2e-5  # its own rate ruins the model with so few samples
    (tmp_path / "job.yaml").write_text(yaml.safe_dump(job))
    (result,) = results("versus_trl", f"--job={tmp_path / 'job.yaml'}", *small, "--json")
    assert result["updates"]["largest_difference_of_losses"] < 1e-4
    assert result["iterations"]


def test_an_iteration_is_timed_beside_trl_with_vllm_on_the_same_work():
    small = ("--set=algorithm.promptsPerIteration=2", "--set=rollout.maxResponseTokens=4", "--iterations=1")
    (result,) = results("versus_trl.with_vllm", *small, "--json")
    assert result["ours"]["response_tokens"] == result["trl"]["response_tokens"] == 4
    assert result["ours"]["groups_without_gradient"] < 1
    assert result["trl_over_ours"] > 0


def test_commands_are_timed_on_both_inputs(tmp_path):
    table = rows("commands", "--only", "allocate", "status", "--repeats=1", f"--folder={tmp_path}")
    assert [len(table[name]) for name in ("allocate", "status")] == [4, 4]


def test_an_iteration_is_timed_beside_a_bare_loop_and_trl():
    table = rows("pretrained.speed", "--iterations=2", "--trl-iterations=2", "--seeds=0")
    assert {"ours", "bare loop", "TRL"} < table.keys()


def test_trl_trains_with_and_without_a_choice_of_prompts(tmp_path):
    runs = results("inside_trl", f"--folder={tmp_path}", "--seeds=0", "--steps=2")
    assert len({run["trainer"] for run in runs}) == 3


def test_only_the_curve_that_collapses_raises_an_alarm(tmp_path):
    (tmp_path / "runs.csv").write_text("run,prompts,label,collapse_step\nfalls,256,collapse,30\nrises,256,healthy,\n")
    rewards = {"rises": [0.3 + step / 200 for step in range(60)]}
    rewards["falls"] = rewards["rises"][:30] + [0.01] * 30
    points = [f"{run},{step},{reward}\n" for run in rewards for step, reward in enumerate(rewards[run], start=1)]
    (tmp_path / "curves.csv.gz").write_bytes(gzip.compress(f"run,step,reward\n{''.join(points)}".encode()))
    printed = output("collapse.curves", tmp_path)
    assert "collapse: an alarm in 1 of 1 runs" in printed
    assert "healthy: an alarm in 0 of 1 runs" in printed


def test_a_rescue_is_compared_with_a_good_rate(tmp_path):
    output(
        "collapse.rescue", "arithmetic", "--seeds=1", "--iterations=3", f"--records={tmp_path}", f"--folder={tmp_path}"
    )
    assert len((tmp_path / "rescue.jsonl").read_text().splitlines()) == 3


def test_a_study_prints_its_table():
    assert "gvm_paper" in rows("studies", "reasoning-raftpp", "--only=read")


def test_the_studies_of_updates_print_their_tables():
    assert "samples to 50 %" in rows("studies.updates")["design"]


def test_sampled_problems_are_replayed(tmp_path):
    problems = [
        {"id": str(n), "source": "made up", "prompt": f"What is {n} + 2? Give only the number.", "answer": str(n + 2)}
        for n in range(64)
    ]
    (tmp_path / "train.jsonl").write_text("".join(f"{json.dumps(problem)}\n" for problem in problems))
    record = f"--record={tmp_path / 'record.jsonl'}"
    assert "has 64 problems" in output("prediction.sample", tmp_path, record)
    assert "the same, hidden states" in rows("prediction", record, "--shuffles=1")
