"""`gvm probe` and `gvm doctor` around processes that are tiny programs."""

import json
import re
import signal
from pathlib import Path

import pytest
from job_cases import ROOT, job_with
from local_runs import FOREVER, manifest
from rich.console import Console
from typer.testing import CliRunner

from gvm_api import names
from gvm_api.load import load_job, validate_job
from gvm_api.trial import Check, Forecast, Interval, Probe, Quantiles, Responses, as_line, read_findings
from gvm_cli.doctor import STEPS
from gvm_cli.main import app
from gvm_cli.probe.advice import Advice, advise, changed_manifest
from gvm_cli.probe.command import print_probe
from gvm_cli.probe.verdict import Conclusion, verdict_on
from gvm_cli.trials.running import trial_job


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # the handlers would outlast the command


def probe_of(breadth=2.0, ceiling=1.5, realised=1.3, **changes):
    savings = {"breadth": breadth, "ceiling": ceiling, "realised": realised}
    intervals = {name: Interval(value=x, low=x - 0.1, high=x + 0.1) for name, x in savings.items()}
    spread = Quantiles(p10=1, median=2, p90=3)
    fields = {
        "num_training_prompts": 10**5,
        "num_samples": 512,
        "num_unjudged": 0,
        "prompts_by_accepted": (64, 32, 16, 8, 8),
        "accepted": Responses(count=120, tokens=spread, grad_norm=spread),
        "rejected": Responses(count=392, tokens=spread, grad_norm=spread),
        "cut_off_share": 0.3,
        "accepted_token_share": 0.14,
        "prices": {"prefilled": 0.1, "trained": 0.4},
        "forecast": Forecast(width=8, share=0.25, **intervals),
    }
    return Probe(**fields | changes)


def call(command, *options, spec=None, **programs):
    job = manifest(**programs)
    job["spec"] |= {"model": {"path": "org/model"}, **(spec or {})}
    Path("job.yaml").write_text(json.dumps(job))
    return CliRunner().invoke(app, [command, "job.yaml", *options])


def saying(*findings):
    return "".join(f"print({as_line(each)!r})\n" for each in findings)


def ending_with(message):
    return f"import os; open(os.environ['GVM_TERMINATION_LOG'], 'w').write({message!r}); exit(1)"


UNDECIDED = Conclusion(baseline="undecided", reason="too close to call", settings={})


def test_a_probe_prints_forecast_and_settings_and_leaves_the_run_alone():
    Path("runs/a").mkdir(parents=True)
    Path("runs/a/metrics.jsonl").write_text("mine")
    asked = "import os; assert (os.environ['TRIAL_OF_GVM'], os.environ['TRIAL_OF_GVM_PROMPTS']) == ('probe', '50')\n"
    spec = {"algorithm": {"name": "raftpp"}, "allocation": {"policy": "uniform", "samplesPerPrompt": 1}}
    result = call("probe", "--prompts", "50", spec=spec, learner=asked + saying(probe_of()))
    assert result.exit_code == 0, result.output
    assert "1.30 (1.20 to 1.40)" in result.stdout
    assert "samplesPerPrompt: 0.125" in result.stdout
    assert [str(path) for path in sorted(Path("runs").rglob("*"))] == ["runs/a", "runs/a/metrics.jsonl"]


def test_a_probe_first_says_whether_there_is_something_to_learn_and_calls_a_loss_a_loss():
    console = Console(record=True, width=200)
    print_probe(console, probe_of(ceiling=1.05, realised=0.65), Advice(settings={}, reasons=[]), UNDECIDED)
    text = console.export_text()
    assert text.startswith("The reward accepts 23 % of the model's responses, and 44 % of the prompts get both")
    assert "56 % of these groups have no gradient" in text
    assert re.findall(r"saves \d+ %|a loss: .* more|no clear difference", text) == [
        "saves 50 %",
        "a loss: costs 54 % more",
        "no clear difference",
    ]


@pytest.mark.parametrize(
    ("num_prompts", "words"), [(16, "could still be up to 19 %; raise --prompts"), (128, "there is little to learn")]
)
def test_a_probe_does_not_give_up_on_a_task_after_a_few_prompts(num_prompts, words):
    console = Console(record=True, width=400)
    print_probe(
        console, probe_of(prompts_by_accepted=(num_prompts, 0, 0, 0, 0)), Advice(settings={}, reasons=[]), UNDECIDED
    )
    assert words in console.export_text().splitlines()[0]


def test_a_probe_without_a_forecast_says_why_in_json_and_keeps_its_samples():
    probe = probe_of(forecast=None, accepted=None, remarks=("all 512 responses were rejected",))
    printed = json.loads(call("probe", "--json", learner=saying(probe)).stdout)
    assert (printed["forecast"], printed["settings"]) == (None, {})
    assert "too few responses are accepted" in printed["reasons"][0]
    assert len(list(Path("runs").glob("a-probe-*"))) == 1


@pytest.mark.parametrize(
    ("learner", "code", "words"),
    [(ending_with("InvalidInput: spec.reward: raises; correct it"), 2, "spec.reward: raises"), ("", 1, "same release")],
)
def test_a_probe_that_finds_nothing_fails(learner, code, words):
    result = call("probe", learner=learner)
    assert (result.exit_code, result.stdout) == (code, "")
    assert words in result.stderr


def test_the_doctor_passes_if_every_check_does_and_text_stays_text():
    checks = [Check(name=name, found="[red]\x1b[2J") for name in STEPS]
    result = call("doctor", learner=saying(*checks))
    assert result.exit_code == 0, result.output
    assert result.stdout.count(r"[red]\x1b[2J") == len(STEPS)
    assert list(Path("runs").iterdir()) == []


@pytest.mark.parametrize(("needs_samples", "num_kept"), [(True, 1), (False, 0)])
def test_the_doctor_keeps_its_run_if_a_remedy_needs_the_samples(needs_samples, num_kept):
    reward = Check(name="reward").warned("in any words", needs_samples=needs_samples)
    result = call("doctor", "--json", learner=saying(*(Check(name=name) for name in STEPS), reward))
    assert {tuple(check) for check in json.loads(result.stdout)} == {("name", "result", "found", "remedy")}
    assert len(list(Path("runs").iterdir())) == num_kept


OUT_OF_MEMORY = Check(name="update", found="OutOfMemoryError").failed("lower learner.microBatchTokens")
GPU = {"limits": {"nvidia.com/gpu": 1}}
FAULTS = [
    ("model", "does not exist", {"spec": {"model": {"path": "./missing"}}}),
    ("data", "missing.jsonl", {"spec": {"dataset": {"path": "missing.jsonl"}}}),
    ("reward", "spec.code.path", {"spec": {"code": {"path": "missing"}}}),
    ("learner's GPUs", "nvidia-smi", {"spec": {"learner": {"resources": GPU}}}),
    ("servers", "no CUDA here", {"rollout": "raise RuntimeError('no CUDA here')", "learner": FOREVER}),
    ("volume", "No space", {"learner": ending_with("StorageUnusable: /x cannot be written: No space; free some")}),
    ("update", "microBatchTokens", {"learner": saying(OUT_OF_MEMORY) + "exit(1)"}),
    ("processes", "SIGKILL", {"learner": saying(Check(name="model")) + "import os; os.kill(os.getpid(), 9)"}),
    ("versions", "same release", {"learner": ""}),
]


@pytest.mark.parametrize(("name", "words", "fault"), FAULTS)
def test_the_doctor_names_each_fault_with_a_remedy(name, words, fault, monkeypatch):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "")
    result = call("doctor", "--json", **fault)
    checks = json.loads(result.stdout)
    (failed,) = [check for check in checks if check["result"] == "failed"]
    assert (result.exit_code, failed["name"]) == (1, name)
    assert failed["remedy"]
    assert words in failed["found"] + failed["remedy"]
    assert {check["name"] for check in checks} >= set(STEPS)


def test_the_doctor_gets_the_parts_of_a_learner_s_error_whatever_its_text_contains():
    learner = (
        "from gvm_api.errors import SpecError\n"
        "from gvm_trainer.process.termination import as_invalid_input, termination_message\n"
        "with termination_message(), as_invalid_input():\n"
        "    raise SpecError('spec.dataset.path', 'a; b.csv has no rows', 'add some')"
    )
    checks = json.loads(call("doctor", "--json", learner=learner).stdout)
    (failed,) = [check for check in checks if check["result"] == "failed"]
    assert (failed["name"], failed["found"]) == ("data", "spec.dataset.path: a; b.csv has no rows")
    assert failed["remedy"].splitlines()[0] == "add some"


def test_the_doctor_gives_up_at_its_deadline():
    result = call("doctor", "--timeout", "1", learner=FOREVER)
    assert result.exit_code == 1
    assert "longer than --timeout (1)" in result.stdout


def test_trial_copy_shares_no_mirror_tracker_or_name_with_the_job():
    storage = {"mirror": {"url": "s3://b/run"}, "claimRetentionPolicy": "Retain"}
    changes = {"spec/storage": storage, "spec/learner/reportTo": ["wandb"], "spec/suspend": True}
    queue = {"kueue.x-k8s.io/queue-name": "q"}
    metadata = {"name": "a" * names.MAX_JOB_NAME, "labels": queue, "resourceVersion": "7"}
    job = validate_job(job_with(changes) | {"metadata": metadata})
    copy = trial_job(job, "doctor", timeout=60)
    assert copy.metadata.name != job.metadata.name
    assert copy.metadata.model_extra == {"labels": queue}
    assert (copy.spec.storage.mirror, copy.spec.storage.claim_retention_policy) == (None, "Delete")
    assert (copy.spec.learner.report_to, copy.spec.suspend) == ((), False)
    assert (copy.spec.model, copy.spec.reward, copy.spec.rollout) == (job.spec.model, job.spec.reward, job.spec.rollout)


def test_findings_are_read_among_other_output_and_not_before_their_line_is_complete():
    check = Check(name="sample", found="two\nlines \u2028 é")
    log = f"loading\n 50%|██{as_line(check)}\n{as_line(probe_of())}\n{as_line(check)[:30]}"
    assert read_findings(log, Check) == [check]


GROUPS = {
    "spec/algorithm/name": "raftpp",
    "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 8},
    "spec/algorithm/promptsPerIteration": 64,
}
GRPO = GROUPS | {"spec/algorithm/name": "grpo"}
KNOWN = {"policy": "gvm_auto", "samplesPerPrompt": 8, "knownRates": {"column": "rate"}}
PAPER = GROUPS | {"spec/allocation": {"policy": "gvm_paper"}}


@pytest.mark.parametrize(
    ("job", "probe", "expected"),
    [
        (GROUPS, probe_of(), ("gvm_auto", 0.125, 4096, False)),
        (GROUPS, probe_of(ceiling=1.05, realised=0.9), ("gvm_auto", 0.125, 4096, False)),
        (GROUPS, probe_of(num_training_prompts=1000), ("gvm_auto", 0.512, 1000, False)),
        (GROUPS, probe_of(num_training_prompts=20_000), ("gvm_auto", 0.125, 4096, False)),
        (GROUPS | {"spec/allocation": KNOWN}, probe_of(), ("gvm_auto", 0.125, 4096, False)),
        (GROUPS | {"spec/algorithm/weights": "token_mean"}, probe_of(), ("gvm_auto", 0.125, 4096, False)),
        (PAPER, probe_of(), ("gvm_auto", 0.125, 4096, False)),
        (GRPO, probe_of(), ("gvm_auto", 0.5, 1024, False)),
        (GRPO | {"spec/rollout/maxResponseTokens": 64}, probe_of(), ("gvm_auto", 0.5, 1024, False)),
        (GRPO | {"spec/algorithm": {"samplesPerIteration": 64}}, probe_of(), ("gvm_auto", 0.5, 128, False)),
        (GRPO, probe_of(realised=1.05), ("gvm_auto", 0.5, 1024, False)),
        (GRPO, probe_of(ceiling=1.05, realised=0.9), ("gvm_auto", 0.5, 1024, False)),
        (GRPO, probe_of(breadth=0.8), ("gvm_auto", 0.5, 1024, False)),
        (GRPO, probe_of(num_training_prompts=256), ("gvm_auto", 2, 256, False)),
        (GRPO | {"spec/algorithm/weights": "token_mean"}, probe_of(), ("gvm_auto", 0.5, 1024, False)),
        (GRPO | {"spec/algorithm/name": "maxrl"}, probe_of(), ("gvm_auto", 0.5, 1024, False)),
        (GRPO | {"spec/algorithm/baseline": "weighted"}, probe_of(), ("gvm_auto", 0.125, 4096, True)),
    ],
)
def test_the_advice_follows_the_forecast_keeps_the_budget_and_is_a_valid_job(job, probe, expected):
    written = job_with(job)
    for part, fields in advise(validate_job(written), probe).settings.items():
        written["spec"][part] = written["spec"][part] | fields
    spec = validate_job(written).spec
    chosen = (spec.allocation.policy, spec.allocation.samples_per_prompt, spec.algorithm.prompts_per_iteration)
    assert (*chosen, spec.algorithm.fits_baseline) == expected


@pytest.mark.parametrize("pattern", ["examples/[!q]*.yaml", "examples/paper/1.5b/*.yaml"])
def test_the_advice_for_every_example_needs_no_further_change(pattern):
    jobs = [load_job(path) for path in sorted(ROOT.glob(pattern))]
    jobs = [job for job in jobs if job.spec.algorithm.teacher is None]  # gvm probe refuses the others
    assert len(jobs) > 3
    for probe in (probe_of(), probe_of(ceiling=1.05, realised=0.9), probe_of(breadth=0.8)):
        assert [why for job in jobs for why in advise(job, probe).reasons if "with these settings" in why] == []


@pytest.mark.parametrize("algorithm", ["grpo", "raftpp"])
def test_the_recommended_job_is_not_advised_to_change(algorithm):
    job = validate_job(job_with({"spec/algorithm/name": algorithm, "spec/allocation": {"policy": "gvm_auto"}}))
    for probe in (probe_of(), probe_of(ceiling=1.05, realised=0.9), probe_of(breadth=0.8)):
        assert advise(job, probe).settings == {}


def with_baseline_saving(low, high):
    probe, saving = probe_of(), Interval(value=(low + high) / 2, low=low, high=high)
    return probe.model_copy(update={"forecast": probe.forecast.model_copy(update={"baseline": saving})})


@pytest.mark.parametrize("allocation", [{"policy": "gvm_auto"}, {"policy": "uniform", "samplesPerPrompt": 2}], ids=str)
@pytest.mark.parametrize(
    ("algorithm", "saving", "expected", "baseline"),
    [
        ({"name": "grpo"}, (1.5, 3), "weighted", "weighted"),
        ({"name": "raftpp"}, (1.5, 3), "weighted", "weighted"),
        ({"name": "rloo", "weights": "token_mean"}, (1.5, 3), "weighted", "weighted"),
        ({"name": "grpo", "baseline": "weighted"}, (1.5, 3), "weighted", "weighted"),
        ({"name": "grpo", "baseline": "weighted"}, (0.4, 0.6), "group", "group"),
        ({"name": "grpo"}, (0.4, 0.6), "group", "group"),
        ({"name": "grpo", "baseline": "weighted"}, (0.9, 3), "undecided", "weighted"),
        ({"name": "grpo"}, (1.05, 1.2), "undecided", "group"),
        ({"name": "grpo", "maskTruncated": True}, (1.5, 3), "group", "group"),
    ],
    ids=str,
)
def test_the_verdict_follows_the_measurement_and_keeps_the_budget(algorithm, allocation, saving, expected, baseline):
    job = validate_job(job_with({"spec/algorithm": algorithm, "spec/allocation": allocation}))
    verdict = verdict_on(job, with_baseline_saving(*saving))
    old, new = job.spec, validate_job(changed_manifest(job, verdict.settings)).spec
    assert (verdict.baseline, new.algorithm.baseline) == (expected, baseline)
    before, after = (spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt for spec in (old, new))
    assert after == pytest.approx(before, rel=0.01)


def test_the_advice_says_what_else_has_to_change():
    job = validate_job(job_with(GROUPS | {"spec/allocation/maxSamples": 8}))
    assert "raise maxSamples" in advise(job, probe_of(num_training_prompts=16)).reasons[-1]
