"""`gvm validate` tries a job on its rows. It refuses only what cannot train, and says what it could not try."""

import json
import shutil
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest
from job_cases import ROOT
from judging import judging_service
from local_runs import wait_for
from safetensors.numpy import load_file, save_file
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from typer.testing import CliRunner
from validate_output import without_defaults

from gvm_api.errors import SpecProblem
from gvm_api.load import load_job
from gvm_checks.dry_run import starting as dry_run
from gvm_checks.dry_run.findings import Note, Request
from gvm_cli.eval import command as eval_command
from gvm_cli.main import app

OWN = """
import os, pathlib, time

pathlib.Path("imported").touch()

def correct(completions, label, **kwargs):
    print("noise")
    return [float(label[0] in completions[0])]

def misnamed(completions, labels, **kwargs): return [1.0]
def elsewhere(completions, **kwargs): return [None]
def strict(completion, answer): return float(int(completion) == int(answer))
def with_key(completion, answer): return float(os.environ["JUDGE"])
def lenient(completion, answer): return float(answer.endswith("7") or answer in completion)

def asks_judge(completion, answer):
    from urllib.request import urlopen
    urlopen(os.environ["JUDGE"], b'{"response": "say 0"}').close()
    return float(answer in completion)

def undescribed(a, b): return a + b

def hangs(completion, answer):
    pathlib.Path("pid.new").write_text(str(os.getpid()))
    os.rename("pid.new", "pid")
    time.sleep(3600)

class Game:
    def reset(self, hint, **row):
        self.hint = hint
        return f" It is {hint}."

    def guess(self, number: int) -> str:
        '''Try a number.

        Args:
            number: the guess.
        '''
        return "no"

    def get_reward(self): return 0.25

def of_state(completions, environments, **kwargs): return [len(environments[0].hint)]

class InCluster:
    def __init__(self): raise ConnectionError("no sandbox")
"""


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, dry_runs):
    monkeypatch.chdir(tmp_path)
    Path("own.py").write_text(OWN)
    Path("rows.csv").write_text("prompt,label,hint\n3+4=,7,odd\n")


def gvm(command, *options, **spec):
    base = {
        "model": {"path": "/models/far"},
        "dataset": {"path": "rows.csv", "answerField": "label"},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        "reward": {"type": "exact", "timeoutSeconds": 600},
    }
    head = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
    Path("job.yaml").write_text(json.dumps(head | {"spec": base | spec}))
    return CliRunner().invoke(app, [command, "job.yaml", *options])


def parts(*functions, **more):
    listed = [{"name": name, "type": "python", "function": f"own:{name}"} for name in functions]
    return {"parts": listed, "acceptBy": functions[0], "timeoutSeconds": 600, **more}


def test_a_prompt_is_shown_as_its_tokens_spell_it_and_what_is_lost_is_named():
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    model = {"path": "model", "chatTemplate": "<|user|>{{ messages[-1].content[-3:] }}<|assistant|>"}
    dataset = {"path": "rows.csv", "answerField": "label", "maxPromptTokens": 32}
    result = gvm("validate", model=model, dataset=dataset, rollout={"maxResponseTokens": 32})
    assert (result.exit_code, without_defaults(result.stdout)) == (0, "job.yaml: OK (a)\n"), result.output
    assert "rows.csv: row 1, as the model reads it (5 tokens):\n  | <|user|>+4=<|assistant|>\n" in result.stderr
    assert "row 1: the chat template cuts or changes the column 'prompt'" in result.stderr
    assert "columns of rows.csv that the model does not see: hint\n" in result.stderr


def test_a_dry_run_knows_that_the_job_states_a_default_value():
    algorithm = {"name": "grpo", "promptsPerIteration": 1024, "updatesPerIteration": 1}
    for options in (["--static"], []):
        result = gvm("validate", *options, algorithm=algorithm)
        assert "spec.algorithm.promptsPerIteration: 1024 is more than" in result.stderr


def test_a_response_limit_that_fits_no_answer_is_refused():
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    Path("rows.csv").write_text("prompt,label\n1+1=,123456\n3+3=,12345\n")
    dataset = {"path": "rows.csv", "answerField": "label", "maxPromptTokens": 32}
    result = gvm("validate", model={"path": "model"}, dataset=dataset, rollout={"maxResponseTokens": 4})
    assert result.exit_code == 2, result.output
    assert "spec.rollout.maxResponseTokens: 4 is too few for the answer in 2 of 2 rows" in result.stderr


def test_answers_beyond_the_response_limit_are_counted():
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    Path("rows.csv").write_text("prompt,label\n1+1=,123456\n2+2=,1234\n3+3=,12345\n")
    dataset = {"path": "rows.csv", "answerField": "label", "maxPromptTokens": 32}
    Path("wide.csv").write_text(Path("rows.csv").read_text().replace("=", "+0="))
    held_out = {"name": "wide", "path": "wide.csv", "answerField": "label", "maxResponseTokens": 5}
    limits = {"rollout": {"maxResponseTokens": 4}, "evaluation": {"datasets": [held_out]}}
    result = gvm("validate", model={"path": "model"}, dataset=dataset, **limits)
    assert result.exit_code == 0, result.output
    assert "spec.rollout.maxResponseTokens: 4 is too few for the answer in 2 of 3 rows" in result.stderr
    assert "datasets[0].maxResponseTokens: 5 is too few for the answer in 1 of 3 rows" in result.stderr
    assert "raise it to at least 6" in result.stderr


@pytest.mark.slow
def test_a_policy_and_a_teacher_with_a_missing_weight_are_refused():
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    weights = load_file("model/model.safetensors")
    del weights["model.norm.weight"]
    save_file(weights, "model/model.safetensors")
    result = gvm(
        "validate",
        model={"path": "model"},
        dataset={"path": "rows.csv", "answerField": "label", "maxPromptTokens": 32},
        rollout={"maxResponseTokens": 32},
        algorithm={"name": "grpo", "promptsPerIteration": 1, "updatesPerIteration": 1, "teacher": {"path": "model"}},
        allocation={"policy": "uniform", "samplesPerPrompt": 2},
    )
    assert result.exit_code != 0
    for field in ("spec.model.path", "spec.algorithm.teacher.path"):
        assert f"{field}: 'model' lacks 1 of" in result.stderr


@pytest.mark.slow
def test_a_teacher_with_other_tokens_and_a_faulty_advantage_are_refused():
    policy, teacher = (str(ROOT / f"examples/{name}/policy") for name in ("arithmetic", "sorting"))
    algorithm = {"name": "grpo", "teacher": {"path": teacher}, "advantage": "own:strict"}
    result = gvm(
        "validate",
        model={"path": policy},
        dataset={"path": "rows.csv", "answerField": "label", "maxPromptTokens": 32},
        rollout={"maxResponseTokens": 32},
        algorithm=algorithm | {"promptsPerIteration": 1, "updatesPerIteration": 1},
        allocation={"policy": "uniform"},
    )
    assert result.exit_code == 2, result.output
    assert f"spec.algorithm.teacher.path: {teacher!r} has another vocabulary than the policy" in result.stderr
    assert "spec.algorithm.advantage: own:strict needs the argument 'completion'" in result.stderr


def test_each_part_judges_real_rows_and_an_error_on_a_made_up_response_is_only_a_warning():
    learner = {"env": [{"name": "JUDGE", "value": "0.5"}]}
    result = gvm("validate", reward=parts("correct", "strict", "elsewhere", "with_key"), learner=learner)
    assert (result.exit_code, without_defaults(result.stdout)) == (0, "job.yaml: OK (a)\n"), result.output
    said = " ".join(result.stderr.split())
    assert '"7" correct 1, strict 1, with_key 0.5 "I do not know." correct 0, strict error, with_key 0.5' in said
    assert "parts[1]: strict (own:strict) raised ValueError" in said
    assert "2 of 3 made-up responses could not be judged" in said
    assert "not tried: the chat template, because the model is not on this machine" in said
    assert "elsewhere" not in said, "a part that does not apply has not failed"


@pytest.mark.slow
@pytest.mark.parametrize("command", ["validate", "run"])
def test_a_reward_that_needs_a_missing_column_is_refused_before_anything_starts(command):
    result = gvm(command, model={"path": "org/model"}, reward=parts("correct", "misnamed"))
    assert result.exit_code == 2
    assert "gvm: spec.reward.parts[1]: misnamed (own:misnamed) needs the column 'labels'" in result.stderr
    assert not Path("runs").exists()


@pytest.mark.parametrize(
    ("answer", "code", "says"),
    [("positive", 0, "most answers in rows.csv are not, such as 'positive'"), ("1, 2", 2, "requireOrder: is unset")],
)
def test_answers_that_math_may_misjudge_get_a_warning_or_a_refusal(answer, code, says):
    Path("rows.csv").write_text(f'prompt,label\n?,"{answer}"\n')
    result = gvm("validate", reward={"type": "math", "timeoutSeconds": 600})
    assert (result.exit_code, says in result.stderr) == (code, True), result.output


def test_static_checks_run_none_of_the_jobs_code():
    assert gvm("validate", "--static", reward=parts("misnamed")).exit_code == 0
    assert not Path("imported").exists()


def test_a_tool_that_cannot_be_described_is_refused():
    result = gvm("validate", environment={"tools": ["own:undescribed"]}, dataset={"path": "org/data"})
    assert result.exit_code == 2
    assert "gvm: spec.environment.tools: own:undescribed has the tool undescribed, which cannot be" in result.stderr


@pytest.mark.slow
def test_an_episode_is_played_with_the_tools_in_its_prompt_and_its_state_in_the_rewards():
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model", ignore=shutil.ignore_patterns("*token*", "*.jinja"))
    backend = Tokenizer(models.BPE({t: n for n, t in enumerate(sorted(pre_tokenizers.ByteLevel.alphabet()))}, []))
    backend.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
    backend.decoder = decoders.ByteLevel()
    backend.add_special_tokens(["<|im_start|>", "<|im_end|>"])
    backend.save("model/tokenizer.json")
    template = Path(find_spec("trl").origin).with_name("chat_templates") / "qwen2_5.jinja"
    settings = {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "<|im_end|>"}
    Path("model/tokenizer_config.json").write_text(json.dumps(settings | {"chat_template": template.read_text()}))
    config = Path("model/config.json")
    sizes = {"max_position_embeddings": 8192, "vocab_size": backend.get_vocab_size()}
    config.write_text(json.dumps(json.loads(config.read_text()) | sizes))
    reward = parts("of_state")
    reward["parts"].append({"name": "game", "type": "environment"})
    result = gvm("validate", model={"path": "model"}, environment={"class": "own:Game"}, reward=reward)
    assert result.exit_code == 0, result.output
    assert '"name": "guess"' in result.stderr
    assert "3+4= It is odd.<|im_end|>" in result.stderr
    assert "of_state 3, game 0.25" in result.stderr
    Path("in_turn.py").write_text("ROOMS = iter('abc')\nclass Lock:\n    def reset(self): return next(ROOMS)\n")
    refused = gvm("validate", model={"path": "model"}, environment={"class": "in_turn:Lock"})
    assert refused.exit_code == 2, refused.output
    assert "in_turn.ROOMS" in refused.stderr


def test_code_that_may_only_work_in_the_cluster_is_not_refused():
    Path("keyed.py").write_text("import os\nos.environ['KEY']\n")
    Path("heavy.py").write_text("import only_in_the_image\n")
    listed = [{"name": name, "type": "python", "function": f"{name}:f"} for name in ("keyed", "heavy")]
    result = gvm(
        "validate",
        environment={"class": "own:InCluster"},
        reward={"parts": listed, "acceptBy": "keyed"},
        learner={"image": "own/learner:1"},
    )
    assert result.exit_code == 0, result.output
    assert "own:InCluster raised ConnectionError: no sandbox; the job fails if that also" in result.stderr
    assert "unless it needs a variable or a folder that only the learner has" in result.stderr
    assert "'heavy:f' was not checked: No module named 'only_in_the_image'" in result.stderr


def test_a_grace_period_does_not_excuse_code_that_fails():
    Path("keyed.py").write_text("import os\nos.environ['KEY']\n")
    learner = {"podTemplate": {"spec": {"terminationGracePeriodSeconds": 900}}}
    result = gvm("validate", reward={"type": "python", "function": "keyed:f"}, learner=learner)
    assert (result.exit_code, "KeyError" in result.stderr) == (2, True), result.output


def test_a_service_is_only_called_if_asked(serve):
    labels = []

    class Judge(BaseHTTPRequestHandler):
        def do_POST(self):
            labels.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["label"])
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"0.25")

    server = serve(HTTPServer(("127.0.0.1", 0), Judge))
    reward = {"type": "http", "url": f"http://127.0.0.1:{server.server_port}/", "timeoutSeconds": 600}
    assert "not tried: the service of spec.reward; add --call-services" in gvm("validate", reward=reward).stderr
    assert labels == []
    assert "reward 0.25" in gvm("validate", "--call-services", reward=reward).stderr
    assert labels == ["7"] * 3


def test_a_step_that_misses_its_deadline_is_a_warning_and_leaves_no_process(monkeypatch):
    read = dry_run.from_line

    def shortened(line):
        """The step of the reward is given no more time once its function has begun."""
        is_reward = isinstance(finding := read(line), Note) and finding.text.startswith("trying")
        wait_for(lambda: not is_reward or Path("pid").exists())
        return finding._replace(seconds=0.01) if is_reward else finding

    gvm("validate", "--static", reward=parts("hangs"))
    job = load_job(Path("job.yaml"))
    monkeypatch.setattr(dry_run, "from_line", shortened)
    *_, last = dry_run.dry_run(job, Request(spec=job.spec, runs_here=False, has_code=True, calls_services=False))
    assert (type(last), str(last).endswith("(own:hangs) took longer than 0.01 s")) == (SpecProblem, True)
    wait_for(lambda: not is_running(int(Path("pid").read_text())))


def is_running(pid):
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def test_an_evaluation_keeps_only_the_warnings_about_its_sets_and_the_reward():
    Path("rows.csv").write_text("prompt,label\n3+4=,7\nprompt,label\n")
    Path("test.csv").write_text("sum,label\n3+5=,8\nsum,label\n")
    sets = [{"name": "test", "path": "test.csv", "promptField": "sum", "answerField": "label"}]
    spec = {"model": {"path": "some/model"}, "evaluation": {"datasets": sets}, "reward": parts("with_key")}
    assert gvm("validate", "--static", **spec).stderr.count("repeats the header") == 2
    fields = {each.field for each in eval_command._check(load_job(Path("job.yaml")))}
    assert fields == {"spec.evaluation.datasets[0].path", "spec.reward.parts[0]"}


def write_sums(num_rows):
    Path("rows.csv").write_text("prompt,label\n" + "".join(f"{n}+1=,{n + 1}\n" for n in range(num_rows)))


def test_the_rows_that_accept_an_evasive_response_are_counted():
    write_sums(40)
    result = gvm("validate", reward=parts("lenient"), evaluation={"datasets": []})
    assert '"I do not know." gets 1 or more for 4 of 40 rows tried, first rows.csv: row 7;' in result.output


def test_a_judge_gets_no_call_for_further_rows(monkeypatch):
    write_sums(200)
    with judging_service() as service:
        monkeypatch.setenv("JUDGE", service.url)
        gvm("validate", reward=parts("asks_judge"))
        assert 0 < service.attempts["say 0"] < 200
        gvm("validate", "--call-services", reward={"type": "http", "url": service.url}, evaluation={"datasets": []})
        assert service.attempts["I do not know."] == 3
