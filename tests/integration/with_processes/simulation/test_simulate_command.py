"""`gvm simulate`: tables, JSON and a page; a run that was recorded, simulated; refusals in one line."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import psutil
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from cluster_in_memory import new_job
from scipy.special import logit
from typer.testing import CliRunner

from gvm_api import yaml_format
from gvm_api.limits import MAX_LINE_LENGTH
from gvm_api.load import validate_job
from gvm_api.spec import JobSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, Rules, RulesRequest
from gvm_cli.main import app
from gvm_cli.records.run import read_run
from gvm_cli.simulate import run as run_module
from gvm_cli.simulate.allocator import InMemoryAllocator
from gvm_cli.simulate.figures import hopeless_share, samples_by_difficulty
from gvm_cli.simulate.rates_file import read_pool
from gvm_cli.simulate.record import RecordedWorld, read_record, recorded_outcomes
from gvm_cli.simulate.run import Outcome, simulate
from gvm_cli.simulate.worlds import Estimate, Mixture, Nature, PromptBatch, Spread, SyntheticWorld, draw_pool

SMALL = ["--prompts-per-iteration", "64", "--max-iterations", "2", "--seeds", "2"]


def gvm(*arguments: str) -> tuple[int, str, str]:
    result = CliRunner().invoke(app, ["simulate", *arguments])
    return result.exit_code, result.stdout, result.stderr


def test_the_tables_name_policies_figures_and_what_was_assumed() -> None:
    code, out, err = gvm(*SMALL)
    assert (code, err) == (0, "")
    for part in ("gvm", "uniform", "prompts sampled", "gradient error", "mean p at the end", "80–100%", "512 prompts"):
        assert part in out, part
    assert "predicted log odds have a correlation of 0.7 to the true ones" in out


@pytest.mark.slow
@pytest.mark.skipif((os.cpu_count() or 1) < 2, reason="one processor runs all in one process")
@pytest.mark.parametrize(
    ("number", "wait_for"),
    [(signal.SIGINT, 0.0), (signal.SIGINT, 4.0), (signal.SIGTERM, 4.0)],
    ids=["at the start", "at work", "terminated"],
)
def test_stopped_simulation_leaves_no_process_and_prints_nothing(number: signal.Signals, wait_for: float) -> None:
    """After `wait_for` seconds of processor time in each worker; they need about two to start."""
    code = (
        "import signal; signal.signal(signal.SIGINT, signal.default_int_handler); from gvm_cli.main import app; "
        "app(['simulate', '--prompts-per-iteration', '4096', '--max-iterations', '100000'])"
    )
    run = psutil.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    workers: list[psutil.Process] = []
    try:
        while len(workers) < 2 and run.poll() is None:
            time.sleep(0.05)
            workers = [each for each in run.children() if "spawn_main" in " ".join(each.cmdline())]
        while min(sum(each.cpu_times()[:2]) for each in workers) < wait_for and run.poll() is None:
            time.sleep(0.05)
        run.send_signal(number)
        out, err = run.communicate(timeout=60)
        assert (run.returncode, out) == (130 if number == signal.SIGINT else -number, b"")
        assert b"Traceback" not in err
        assert psutil.wait_procs(workers, timeout=60)[1] == []
    finally:
        for process in (run, *workers):
            if process.is_running():
                process.kill()


def test_json_output_is_one_object_and_reproducible() -> None:
    options = [*SMALL, "--policy", "gvm", "--policy", "uniform,samplesPerPrompt=2", "--json"]
    code, out, err = gvm(*options)
    assert (code, err) == (0, "")
    simulation = json.loads(out)
    assert simulation["seeds"] == [0, 1]
    assert [each["label"] for each in simulation["policies"]] == ["gvm", "uniform,samplesPerPrompt=2"]
    even = simulation["policies"][1]
    assert even["figures"]["num_samples"] == {"mean": 256.0, "deviation": 0.0, "values": [256.0, 256.0]}
    assert even["figures"]["num_sampled"]["mean"] == 64
    assert sum(even["samples_by_p"].values()) == pytest.approx(1.0)
    assert len(even["iterations"]) == 2
    assert gvm(*options)[1] == out


def test_values_are_written_as_in_a_job_file() -> None:
    _, out, _ = gvm(*SMALL, "--policy", "gvm,samplesPerPrompt=.5", "--json")
    assert json.loads(out)["policies"][0]["allocation"]["samplesPerPrompt"] == 0.5


def test_fields_may_be_written_with_their_section_as_error_messages_do() -> None:
    _, out, _ = gvm(*SMALL, "--policy", "cures,algorithm.name=grpo,spec.allocation.groupSize=4", "--json")
    (policy,) = json.loads(out)["policies"]
    assert (policy["algorithm"]["name"], policy["allocation"]["groupSize"]) == ("grpo", 4)


def test_paper_policy_gets_the_same_budget_on_fewer_prompts() -> None:
    simulation = json.loads(gvm(*SMALL, "--policy", "gvm_paper", "--policy", "uniform", "--json")[1])
    paper, uniform = simulation["policies"]
    assert paper["figures"]["num_samples"] == uniform["figures"]["num_samples"]
    assert "gvm_paper: spends the same budget as whole samples, 8 on each of 8 prompts." in simulation["remarks"]


def test_fixed_weight_pilot_is_simulated_as_pooled_with_a_remark() -> None:
    policies = ["--policy", "gvm_paper,gradNorm.source=current", "--policy", "gvm_paper"]
    simulation = json.loads(gvm(*SMALL, "--samples-per-prompt", "8", *policies, "--json")[1])
    fixed, pooled = simulation["policies"]
    assert fixed["figures"] == pooled["figures"]
    (remark,) = [remark for remark in simulation["remarks"] if "pilotReuse pooled" in remark]
    assert remark.startswith("gvm_paper,gradNorm.source=current: ")


def test_a_job_file_s_budget_is_taken_and_options_take_its_place(tmp_path: Path) -> None:
    write_job(tmp_path / "job.yaml", {"promptsPerIteration": 32, "maxIterations": 3}, {"samplesPerPrompt": 2.0})
    (policy,) = json.loads(gvm(str(tmp_path / "job.yaml"), "--policy", "uniform", "--json", "--seeds", "1")[1])[
        "policies"
    ]
    assert policy["figures"]["num_samples"]["mean"] == 3 * 64
    fewer = ("--policy", "uniform", "--json", "--seeds", "1", "--max-iterations", "1", "--samples-per-prompt", "1")
    (policy,) = json.loads(gvm(str(tmp_path / "job.yaml"), *fewer)[1])["policies"]
    assert policy["figures"]["num_samples"]["mean"] == 32
    (policy,) = json.loads(gvm(str(tmp_path / "job.yaml"), *fewer, "--set", "algorithm.promptsPerIteration=8")[1])[
        "policies"
    ]
    assert policy["figures"]["num_samples"]["mean"] == 8


def test_a_page_has_the_tables_and_the_plots(tmp_path: Path) -> None:
    page = tmp_path / "page.html"
    code, out, _ = gvm(*SMALL, "-o", str(page))
    assert (code, out.splitlines()[-1]) == (0, str(page))
    text = page.read_text()
    assert text.count("<svg") == 5
    assert "Samples by difficulty" in text


def test_rates_of_a_file_are_the_population(tmp_path: Path) -> None:
    lines = [{"id": f"a{at}", "accept_rate": at % 2, "grad_norm": 1.0, "tokens": 50} for at in range(64)]
    (tmp_path / "rates.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    options = ["--rates", str(tmp_path / "rates.jsonl"), "--policy", "uniform", "--learning-rate", "0", "--json"]
    (policy,) = json.loads(gvm(*SMALL, *options)[1])["policies"]
    assert policy["figures"]["accept_rate"]["values"] == [0.5, 0.5]
    assert policy["figures"]["num_tokens"]["mean"] == pytest.approx(2 * 64 * 50, rel=0.15)
    assert policy["samples_by_p"] == {
        "0.0-0.2": 0.5,
        "0.2-0.4": 0.0,
        "0.4-0.6": 0.0,
        "0.6-0.8": 0.0,
        "0.8-1.0": 0.5,
    }


def test_the_pool_has_as_many_prompts_as_a_job_s_sources_have_rows(tmp_path: Path) -> None:
    sources = [{"name": name, "path": str(tmp_path / f"{name}.jsonl")} for name in "ab"]
    for source, num_rows in zip(sources, (70, 41), strict=True):
        Path(source["path"]).write_text("".join(f'{{"prompt": "{n}", "answer": "1"}}\n' for n in range(num_rows)))
    job = new_job()
    job["spec"]["dataset"] = {"sources": sources}
    (tmp_path / "job.yaml").write_text(json.dumps(job))
    code, out, _ = gvm(str(tmp_path / "job.yaml"), *SMALL)
    assert code == 0
    assert " 111 " in out, out


def test_prompt_batches_may_be_narrower_than_a_job_s_updates(tmp_path: Path) -> None:
    (tmp_path / "rates.jsonl").write_text('{"accept_rate": 0.5}')
    code, out, err = gvm(
        "--prompts-per-iteration", "1", "--max-iterations", "2", "--rates", str(tmp_path / "rates.jsonl")
    )
    assert (code, err) == (0, "")
    assert "mean p 0.50 at the start" in out


REFUSED = [
    (["--policy", "foo"], "policy 'foo' is neither built in nor installed here; "),
    (
        ["--policy", "gvm_paper,samplesPerPrompt=1"],
        "spec.allocation.pilotSamples: 4 and minSamples 1 exceed samplesPerPrompt 1, which includes ",
    ),
    (
        ["--policy", "uniform,maxSample=1"],
        "policy 'uniform,maxSample=1': unknown field 'maxSample'; did you mean maxSamples?",
    ),
    (
        ["--policy", "uniform,policy.x=3"],
        "policy 'uniform,policy.x=3': policy has no fields such as policy.x; set policy itself",
    ),
    (["--policy", "uniform,x"], "policy 'uniform,x': 'x' is not a field; write NAME,field=value"),
    (["--policy", "uniform,maxSamples=@"], "policy 'uniform,maxSamples=@': 'maxSamples=@' has no value"),
    (["--policy", "gvm", "--policy", "gvm"], "policy 'gvm' is given twice; remove one, or change one of its fields"),
    (["--samples-per-prompt", "99"], "spec.allocation.samplesPerPrompt: 99 exceeds maxSamples 8; raise maxSamples"),
    (["--seeds", "0"], "--seeds 0 is not valid; give 1 or more"),
    (["--noise", "-1"], "--noise -1 is not valid; give a number from 0 to 10000"),
    (["--similarity", "0"], "--similarity 0 is not valid; give a cosine from 0.0001 to 1"),
    (["--prediction-quality", "2"], "--prediction-quality 2 is not valid; give a correlation from 0 to 1"),
    (["--population", "x"], "--population 'x' is unknown; use one of: reasoning, early, late"),
    (["--population", "late", "--beta", "1", "1"], "--population and --beta both describe the prompts; remove one"),
    (["--beta", "0", "1"], "--beta 0 1 is not valid; give two numbers above 0, e.g. --beta 2 1"),
    (
        ["--pool", "9"],
        "promptsPerIteration 64 exceeds the 9 prompts that there are; lower it (--prompts-per-iteration), or raise",
    ),
    (
        ["--what-if", "policy=uniform"],
        "--what-if 'policy=uniform' needs a run directory; add one, or use --policy",
    ),
    (["--rates", "none.jsonl"], "--rates none.jsonl: cannot be read ("),
    (["--output", "page.png"], "--output 'page.png': does not end in .html; write for example page.html"),
    (["none.yaml"], "none.yaml: cannot be read ("),
]


@pytest.mark.parametrize(("options", "start"), REFUSED, ids=[" ".join(options) for options, _ in REFUSED])
def test_bad_input_is_exit_2_and_one_line(options: list[str], start: str) -> None:
    code, out, err = gvm(*SMALL, *options)
    assert (code, out) == (2, "")
    (line,) = err.splitlines()
    assert line.startswith("gvm: " + start), line


BAD_RATES = [
    ("", "is empty; write one line"),
    ("{", "line 1, column 2 is not valid JSON"),
    (
        '{"accept_rate": 0.5}\n{"accept_rate": 1.5}',
        "line 2: accept_rate: 1.5 is not valid; input should be less than or",
    ),
    ("[0.5]", "row 1 is 0.5, not an object"),
    pytest.param('{"accept_rate": 1}\n{"id": ' + "[" * 100_000, "line 2: lists and objects are nested", id="deep"),
    ('{"p": 0.5}', "line 1: accept_rate: is missing; add accept_rate"),
    (
        '{"accept_rate": 0.5, "tokens": 9}\n{"accept_rate": 1}',
        "line 2: tokens: is missing; add it to every line or to",
    ),
    (
        '\n{"accept_rate": 0.5}\n\n{"accept_rate": 2}',
        "line 4: accept_rate: 2 is not valid; input should be less than or",
    ),
    (
        '{"accept_rate": 0.5, "tokens": 1e300}',
        "line 1: tokens: 1e+300 is not valid; input should be less than or equal",
    ),
    (
        '{"accept_rate": 0.5, "id": "a"}\n{"accept_rate": 1, "id": "b"}\n{"accept_rate": 1, "id": "a"}',
        "line 3: id: 'a' is also used in line 1; use a different one for each prompt, or omit id",
    ),
]


@pytest.mark.parametrize(("text", "part"), BAD_RATES)
def test_a_bad_file_of_rates_is_named_by_line_and_field(tmp_path: Path, text: str, part: str) -> None:
    (tmp_path / "r.jsonl").write_text(text)
    code, out, err = gvm(*SMALL, "--rates", str(tmp_path / "r.jsonl"))
    assert (code, out) == (2, "")
    (line,) = err.splitlines()
    assert line.startswith(f"gvm: --rates {tmp_path / 'r.jsonl'}: "), line
    assert part in line, line


def test_a_line_of_rates_beyond_the_limit_is_refused_by_its_number(tmp_path: Path) -> None:
    with (tmp_path / "r.jsonl").open("w") as file:
        file.write('{"accept_rate": 1}\n')
        file.truncate(4 * MAX_LINE_LENGTH)
    code, _, err = gvm(*SMALL, "--rates", str(tmp_path / "r.jsonl"))
    assert code == 2
    assert "r.jsonl: line 2: is longer than 64 MiB" in err


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        ('{"accept_rate": 0.25, "tokens": 9, "id": "7"}\r\n\r\n', "utf-16"),
        ('{"Accept Rate": "0.25", "Tokens": 9, "ID": 7}', "utf-8-sig"),
        ('{"acceptRate": 0.25, "tokens": 9, "id": "7", "note": "a\u2028b"}\r', "utf-8"),
    ],
)
def test_rates_are_read_as_people_save_them(tmp_path: Path, text: str, encoding: str) -> None:
    (tmp_path / "r.jsonl").write_bytes(text.encode(encoding))
    pool = read_pool(tmp_path / "r.jsonl", Spread(), 0)
    assert (pool.rates.tolist(), pool.tokens.tolist(), pool.ids) == ([0.25], [9], ("7",))


def test_synthetic_prompts_are_disclosed_first_and_match_the_job_rows_and_length(tmp_path: Path) -> None:
    (tmp_path / "train.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(40)))
    manifest = new_job(
        dataset={"path": str(tmp_path / "train.csv")},
        algorithm={"name": "raftpp", "promptsPerIteration": 36, "maxIterations": 2},
        allocation={"policy": "gvm", "samplesPerPrompt": 2},
        rollout={"maxResponseTokens": 32},
    )
    (tmp_path / "job.yaml").write_text(yaml_format.dump(manifest))
    code, out, _ = gvm(str(tmp_path / "job.yaml"))
    assert code == 0
    assert out.startswith("Simulated on made-up prompts")
    assert "Assumed: 40 prompts" in out
    assert "responses of 11 (solved) to 32 (hopeless) tokens" in out
    simulation = json.loads(gvm(str(tmp_path / "job.yaml"), "--json")[1])
    assert simulation["remarks"][0].startswith("Simulated on made-up prompts")
    for figures in (policy["figures"] for policy in simulation["policies"]):
        assert 11 < figures["num_tokens"]["mean"] / figures["num_samples"]["mean"] < 32


def write_job(path: Path, algorithm: dict[str, Any], allocation: dict[str, Any]) -> JobSpec:
    manifest = new_job(algorithm={"name": "raftpp"} | algorithm, allocation={"policy": "gvm"} | allocation)
    path.write_text(yaml_format.dump(manifest))
    return validate_job(manifest).spec


class Recorder(InMemoryAllocator):
    """Keeps what was asked and told."""

    def __init__(self, spec: JobSpec) -> None:
        super().__init__(spec.allocation)
        self.answers: list[Rules] = []
        self.told: list[dict[str, PromptOutcome]] = []

    def rules(self, request: RulesRequest) -> Rules:
        self.answers.append(super().rules(request))
        return self.answers[-1]

    def observe(self, request: ObserveRequest) -> None:
        self.told.append({outcome.id: outcome for outcome in request.outcomes})
        super().observe(request)


class Remembering(SyntheticWorld):
    """Keeps the truth."""

    batches: list[PromptBatch]

    def batch(self, iteration: int, num_prompts: int) -> PromptBatch:
        self.batches = [*getattr(self, "batches", []), super().batch(iteration, num_prompts)]
        return self.batches[-1]

    def learn(self, batch: PromptBatch, estimate: Estimate) -> None:
        super().learn(batch, estimate)


NUM_ITERATIONS = 6


def record_a_run(run_dir: Path) -> tuple[list[PromptBatch], list[Outcome]]:
    """A directory as a run of 512 prompts an iteration would leave it, and the truth behind it."""
    run_dir.mkdir()
    spec = write_job(
        run_dir / "job.yaml",
        {"promptsPerIteration": 512, "maxIterations": NUM_ITERATIONS},
        {"policy": "gvm", "samplesPerPrompt": 1.0, "maxSamples": 8},
    )
    pool = draw_pool(Mixture(kinds=((0.6, 19.0, 1.0), (0.3, 2.0, 2.0), (0.1, 1.0, 49.0))), 1024, Spread(), 11)
    truth = Remembering(pool=pool, nature=Nature(learning_rate=0.1, response_tokens=60.0), seed=0)
    kept = Recorder(spec)
    outcomes = simulate(spec, truth, kept, seed=0, num_iterations=NUM_ITERATIONS)
    for folder in ("plans", "samples"):
        (run_dir / folder).mkdir()
    lines = []
    for iteration, (batch, rules, told) in enumerate(zip(truth.batches, kept.answers, kept.told, strict=True), start=1):
        first = np.random.default_rng((0, iteration, run_module._VERDICTS)).random(batch.rates.size) < batch.rates
        sizes = [told[each].num_samples if each in told else 0 for each in batch.ids]
        opened = [min(size, 1) for size in sizes]
        plan = {
            "iteration": iteration,
            "policy": "gvm",
            "prompt_ids": batch.ids,
            "pilot_sizes": [0] * len(sizes),
            "sample_sizes": sizes,
            "accept_rates": rules.accept_rates,
            "grad_norms": rules.grad_norms,
            "first_judged": opened,
            "first_accepted": [int(each and ok) for each, ok in zip(opened, first.tolist(), strict=True)],
        }
        (run_dir / "plans" / f"{iteration:06}.json").write_text(json.dumps(plan))
        write_samples(run_dir / "samples" / f"{iteration:06}.parquet", list(told.values()))
        noise = rules.gradient_noise
        lines.append({"iteration": iteration, "price": rules.price, "gradient_noise": noise, "prior": rules.prior})
    (run_dir / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in [{"iteration": 0}, *lines]))
    return truth.batches, outcomes


def write_samples(path: Path, told: Sequence[PromptOutcome]) -> None:
    rows = [
        {
            "prompt_id": each.id,
            "outcome": "accepted" if at < each.num_accepted else "rejected",
            "num_tokens": each.num_tokens // each.num_samples + (at < each.num_tokens % each.num_samples),
            "accept_rate": 0.5,
            "grad_norm": 1.0,
            "sample_size": each.num_samples,
        }
        for each in told
        for at in range(each.num_samples)
    ]
    pq.write_table(pa.Table.from_pylist(rows), path)


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, list[PromptBatch], list[Outcome]]:
    run_dir = tmp_path_factory.mktemp("runs") / "a"
    return run_dir, *record_a_run(run_dir)


Recorded = tuple[Path, list[PromptBatch], list[Outcome]]


def test_rates_are_estimated_without_taking_one_lucky_sample_for_the_truth(recorded: Recorded) -> None:
    """Where p is estimated to be x it is x on average, and drawn rates spread over 0 to 1 as true ones do."""
    run_dir, truth, outcomes = recorded
    record = read_record(read_run(run_dir), None)
    worlds = [RecordedWorld(record=record, seed=seed) for seed in range(40)]
    drawn_rates = [[world.batch(at + 1, 512).rates for at in range(NUM_ITERATIONS)] for world in worlds]
    estimates = np.mean(drawn_rates, axis=0).ravel()
    rates = np.concatenate([batch.rates for batch in truth])
    fifth = np.minimum((5 * estimates).astype(int), 4)
    for each in range(5):
        assert estimates[fifth == each].mean() == pytest.approx(rates[fifth == each].mean(), abs=0.1)
    drawn = [RecordedWorld(record=record, seed=0).batch(at, 512).rates for at in range(1, NUM_ITERATIONS + 1)]
    shares = [np.histogram(each, bins=5, range=(0.0, 1.0))[0] / rates.size for each in (np.concatenate(drawn), rates)]
    # Some solved prompts look harder than they are: the last band is 3 to 7 points too small, the one before too large.
    # Few results per prompt cannot tell a p of 0.95 from 0.75.
    assert shares[0] == pytest.approx(shares[1], abs=0.06)
    once = np.concatenate([each.sizes for each in outcomes]) == 1
    lucky = once & (np.concatenate([each.accepted for each in outcomes]) == 1)
    assert estimates[lucky].mean() == pytest.approx(rates[lucky].mean(), abs=0.03)
    assert estimates[lucky].mean() < 0.9, "k/n is 1 of all of these"


def test_the_run_s_own_policy_simulated_gives_what_was_recorded(recorded: Recorded) -> None:
    run_dir, _, outcomes = recorded
    run = read_run(run_dir)
    record = read_record(run, None)
    spec, bands, totals, ratios, failed = run.job.spec, [], [], [], []
    for seed in range(6):
        world = RecordedWorld(record=record, seed=seed)
        again = simulate(spec, world, InMemoryAllocator(spec.allocation), seed=seed, num_iterations=NUM_ITERATIONS)
        as_recorded = recorded_outcomes(record, "raft", seed)
        assert [each.sizes.tolist() for each in as_recorded] == [each.sizes.tolist() for each in outcomes]
        assert [each.num_tokens for each in as_recorded] == [each.num_tokens for each in outcomes]
        bands.append(samples_by_difficulty(again) - samples_by_difficulty(as_recorded))
        totals.append(sum(each.sizes.sum() for each in again) / sum(each.sizes.sum() for each in outcomes))
        failed.append(hopeless_share(again))
        ratios.append(sum(each.error for each in again) / sum(each.error for each in as_recorded))
    # A seed's own spread is some .02 of the samples in a band.
    assert np.mean(bands, axis=0) == pytest.approx(np.zeros(5), abs=0.05)
    assert np.mean(totals) == pytest.approx(1.0, abs=0.03)
    assert np.mean(ratios) == pytest.approx(1.0, abs=0.1)
    assert np.mean(failed) == pytest.approx(hopeless_share(outcomes), abs=0.03)


def test_predictions_are_the_recorded_beliefs_where_the_run_used_the_predictor(recorded: Recorded) -> None:
    run = read_run(recorded[0])
    record = read_record(run, None)
    went = [line.prior == "predicted" for line in run.trained]
    assert 0 < sum(went) < NUM_ITERATIONS
    world = RecordedWorld(record=record, seed=0)
    for at, (predicted, plan) in enumerate(zip(went, run.plans, strict=True), start=1):
        assert world.batch(at, 512).predicted == pytest.approx(plan.accept_rates if predicted else (), abs=0.005)
    made_up = RecordedWorld(record=record, seed=0, prediction_quality=0.8).batch(2, 512)
    assert np.corrcoef(logit(np.array(made_up.predicted)), logit(made_up.rates))[0, 1] > 0.6
    assert RecordedWorld(record=record, seed=0, prediction_quality=0.0).batch(6, 512).predicted == ()


def test_gradients_differ_between_prompts_as_the_run_s_norms_do(recorded: Recorded) -> None:
    run = read_run(recorded[0])

    rates = np.array(run.plans[-1].accept_rates)
    is_hard, is_easy = rates < 0.5, rates > 0.9

    def batch(norms: Any) -> PromptBatch:
        plans = tuple(replace(plan, grad_norms=tuple(norms)) for plan in run.plans)
        record = read_record(replace(run, plans=plans), 1e6)  # with this much noise, G² does not depend on p
        return RecordedWorld(record=record, seed=0).batch(NUM_ITERATIONS, 512)

    scatter = np.resize([0.5, 1.5, np.nan], 512)
    measured_batch = batch(np.where(rates < 0.8, 6.0, 3.0) * np.sqrt(scatter))
    assert measured_batch.square[is_hard].mean() / measured_batch.square[is_easy].mean() == pytest.approx(4.0, rel=0.25)
    assert np.ptp(measured_batch.square[is_easy]) == 0.0, (
        "the scatter of single measurements is not taken for the truth"
    )
    assert measured_batch.square.mean() == pytest.approx(1.0)
    assert measured_batch.noise == pytest.approx(1e6 * measured_batch.square)
    assert (batch(np.full(512, 3.0)).square == 1.0).all(), "one norm for all prompts says nothing about them"


def test_what_if_shows_the_recorded_simulated_and_alternative_policies(recorded: Recorded) -> None:
    run_dir, _, outcomes = recorded
    code, out, err = gvm(
        str(run_dir), "--what-if", "policy=uniform,samplesPerPrompt=2,promptsPerIteration=256", "--json"
    )
    assert (code, err) == (0, "")
    simulation = json.loads(out)
    labels = [each["label"] for each in simulation["policies"]]
    assert labels == ["recorded", "gvm", "uniform,samplesPerPrompt=2,promptsPerIteration=256"]
    samples = [each["figures"]["num_samples"]["mean"] for each in simulation["policies"]]
    assert samples[0] == sum(int(each.sizes.sum()) for each in outcomes)
    assert samples[1] == pytest.approx(6 * 512, rel=0.05)
    assert samples[2] == 6 * 512
    assert any(line.startswith("Estimated: ") for line in simulation["remarks"])
    assert any(line.startswith("Unknown: ") for line in simulation["remarks"])


@pytest.mark.parametrize(
    ("options", "part"),
    [
        (["--pool", "9"], "--pool does not apply to "),
        (
            ["--what-if", "promptsPerIteration=600"],
            "promptsPerIteration 600 exceeds the 512 prompts of a recorded iter",
        ),
        (["--what-if", "uniform", "--what-if", "uniform"], "policy 'uniform' is given twice"),
        (["--what-if", "replay.responsesPerIteration=0"], "policy 'replay.responsesPerIteration=0': replay has no eff"),
        (["--what-if", "maxIterations=48"], "maxIterations: "),
    ],
)
def test_options_that_a_recorded_run_cannot_support_are_refused(
    recorded: Recorded, options: list[str], part: str
) -> None:
    code, out, err = gvm(str(recorded[0]), *options)
    assert (code, out) == (2, "")
    (line,) = err.splitlines()
    assert line.startswith("gvm: " + part), line


def test_what_if_with_the_run_s_own_policy_shows_it_once(recorded: Recorded) -> None:
    _, out, _ = gvm(str(recorded[0]), "--what-if", "policy=gvm", "--seeds", "1", "--max-iterations", "1", "--json")
    assert [each["label"] for each in json.loads(out)["policies"]] == ["recorded", "gvm"]


def test_a_folder_without_a_run_is_refused(tmp_path: Path) -> None:
    said = f"gvm: {tmp_path}: is not a run directory (it has no job.yaml); give the directory that gvm run printed\n"
    assert gvm(str(tmp_path)) == (2, "", said)
