"""Which teachers are refused, how data without answers is read, and what a teacher's server has to survive."""

import asyncio
import json
import re
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import numpy as np
import pytest
import torch
from drawn_samples import allowed_of
from end_tokens import PAIRS, verdict, write_qwen
from safetensors.torch import load_file, save_file
from transformers import AutoTokenizer

from gvm_api.errors import InvalidInputError, SpecError
from gvm_api.outages import policy
from gvm_api.spec import JobSpec
from gvm_checks.dry_run.findings import Request
from gvm_checks.dry_run.weights import try_weights
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.workers.services import Services
from gvm_trainer.engine.model.pretrained import load_pretrained
from gvm_trainer.extensions.teacher.extension import noise_warning
from gvm_trainer.extensions.teacher.loaded import check_loaded_teacher
from gvm_trainer.extensions.teacher.objective import divergence
from gvm_trainer.extensions.teacher.server import TeacherServer

EXAMPLES = Path(__file__).parents[4] / "examples"
POLICY = EXAMPLES / "arithmetic/policy"


@pytest.fixture(scope="module")
def tokenizer():
    return AutoTokenizer.from_pretrained(POLICY)


def job(teacher, **sections):
    spec = {
        "model": {"path": str(POLICY)},
        "dataset": {"path": "d", "maxPromptTokens": 32},
        "algorithm": {"teacher": teacher, "rewardWeight": 0, "promptsPerIteration": 1, "updatesPerIteration": 1},
        "allocation": {"policy": "uniform"},
        "rollout": {"maxResponseTokens": 64},
    }
    return JobSpec.model_validate(spec | {name: spec.get(name, {}) | overrides for name, overrides in sections.items()})


def edited(folder, file, **changes):
    teacher = Path(shutil.copytree(EXAMPLES / "arithmetic/stronger_policy", folder / "teacher"))
    (teacher / file).write_text(json.dumps(json.loads((teacher / file).read_text()) | changes))
    return job({"path": str(teacher)})


def test_a_teacher_with_the_same_tokens_is_accepted(tokenizer):
    assert check_loaded_teacher(job({"path": str(EXAMPLES / "arithmetic/stronger_policy")}), tokenizer) == []


def test_another_vocabulary_is_refused_with_a_token_that_differs(tokenizer):
    says = r"^spec\.algorithm\.teacher\.path: .* another vocabulary .* token \d+ is '.' for the teacher and '.' for the"
    with pytest.raises(ValueError, match=says):
        check_loaded_teacher(job({"path": str(EXAMPLES / "sorting/policy")}), tokenizer)


@pytest.mark.parametrize(
    ("file", "changes", "says"),
    [
        ("config.json", {"quantization_config": {"quant_method": "awq"}}, "is quantised; serve it with vLLM"),
        ("config.json", {"max_position_embeddings": 50}, "teacher' supports only 50"),
        ("config.json", {"architectures": ["Qwen2ForSequenceClassification"]}, "not a causal language model"),
    ],
)
def test_a_teacher_that_cannot_score_the_policy_is_refused_with_the_cause(tokenizer, tmp_path, file, changes, says):
    with pytest.raises(ValueError, match=says) as refused:
        check_loaded_teacher(edited(tmp_path, file, **changes), tokenizer)
    assert "spec.model" not in str(refused.value)


def test_a_stop_token_that_only_the_teacher_has_gets_a_warning(tokenizer, tmp_path):
    (warning,) = check_loaded_teacher(edited(tmp_path, "generation_config.json", eos_token_id=[1, 2]), tokenizer)
    assert "also stops at '<|user|>'" in str(warning)


@pytest.mark.parametrize(("student", "teacher", "says"), PAIRS)
def test_end_tokens_of_base_and_chat_models(tmp_path, student, teacher, says):
    folders = [str(write_qwen(tmp_path / role, kind)) for role, kind in (("student", student), ("teacher", teacher))]
    spec = job({"path": folders[1]}, model={"path": folders[0]})
    assert re.search(says, verdict(lambda: check_loaded_teacher(spec, AutoTokenizer.from_pretrained(folders[0]))))


@pytest.mark.parametrize(
    ("rename", "says"),
    [
        (lambda name: f"_orig_mod.{name}", "unknown ones such as _orig_mod."),
        (lambda name: name.replace("model.norm", "other"), r"lacks 1 of .* such as model\.norm\.weight"),
    ],
)
def test_missing_weights_are_refused_by_the_learner_and_by_validate(tmp_path, rename, says):
    spec, file, findings = edited(tmp_path, "config.json"), tmp_path / "teacher/model.safetensors", []
    request = Request(spec=spec, runs_here=False, has_code=True, calls_services=False, trains=True)
    try_weights(request, findings.append)
    assert findings == []
    save_file({rename(name): weight.clone() for name, weight in load_file(file).items()}, file)
    with pytest.raises(ValueError, match=says):
        load_pretrained(spec.teacher_model, str(file.parent), dtype=torch.float32)
    try_weights(request, findings.append)
    assert isinstance(findings[-1], SpecError)
    assert findings[-1].field == "spec.algorithm.teacher.path"
    assert re.search(says, str(findings[-1]))


@torch.no_grad()
@pytest.mark.parametrize("is_random", [False, True])
def test_a_teacher_with_random_weights_gets_a_warning(tokenizer, is_random):
    policy = load_pretrained(job({"path": str(POLICY)}).model, str(POLICY), dtype=torch.float32)
    teacher = type(policy)(policy.config) if is_random else policy
    prompt = tokenizer.apply_chat_template(
        [{"role": "user", "content": "417+105="}], add_generation_prompt=True, return_tensors="pt"
    ).input_ids
    tokens = policy.generate(prompt, max_new_tokens=20, do_sample=False)
    ours, theirs = (each(tokens).logits[0, prompt.shape[1] - 1 : -1].log_softmax(-1) for each in (policy, teacher))
    kl, entropy = divergence(ours, theirs, clip=10).mean(), -(ours.exp() * ours).sum(-1).mean()
    assert (noise_warning(float(kl), float(entropy), num_vocab=ours.shape[1]) is not None) == is_random


def test_a_missing_teacher_is_named_by_its_own_field(tokenizer):
    with pytest.raises(ValueError, match=r"^spec\.algorithm\.teacher\.path: './absent' does not exist"):
        check_loaded_teacher(job({"path": "./absent"}), tokenizer)


def test_another_chat_template_gets_a_warning(tokenizer, tmp_path):
    spec = edited(tmp_path, "config.json")
    (tmp_path / "teacher/chat_template.jinja").write_text("{{ messages[0].content }}=")
    (warning,) = check_loaded_teacher(spec, tokenizer)
    assert "another chat template" in str(warning)


@pytest.mark.parametrize(
    ("rows", "fields", "answers"),
    [
        ([{"prompt": "1+1"}, {"prompt": "2+2"}], {}, ["", ""]),
        ([{"prompt": "1+1", "answer": "2"}], {"answerField": ""}, [""]),
        ([{"prompt": "1+1", "answer": None}, {"prompt": "2+2", "answer": "4"}, {"prompt": "3+3"}], {}, ["", "4", ""]),
    ],
)
def test_training_rows_need_no_answers_if_only_the_teacher_counts(tmp_path, rows, fields, answers):
    (file := tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    (problems,) = read_problems(job({"path": "t"}, dataset={"path": str(file), **fields})).training
    assert [problem.answer for problem in problems] == answers


@pytest.mark.parametrize(
    "sections",
    [
        lambda _: {"dataset": {"answerField": "anwser"}},
        lambda _: {"algorithm": {"name": "grpo", "rewardWeight": 0.5}},
        lambda file: {"evaluation": {"datasets": [{"name": "held", "path": file}]}},
    ],
    ids=["a named column", "a reward", "an evaluation"],
)
def test_answers_are_required_unless_only_the_teacher_counts(tmp_path, sections):
    (file := tmp_path / "rows.jsonl").write_text('{"prompt": "1+1"}')
    job_sections = sections(str(file))
    with pytest.raises(ValueError, match=r"answerField: .* is not a column"):
        read_problems(
            job({"path": "t"}, **job_sections | {"dataset": {"path": str(file), **job_sections.get("dataset", {})}})
        )


@pytest.fixture
def server():
    """Gives a token the log-probability of minus its ID, after failing with each of `statuses`."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            tokens = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["prompt"]
            scores = [None, *({str(token): {"logprob": -token}} for token in tokens[1:])]
            served.requests.append((self.path, self.headers["Authorization"], tokens))
            self.send_response(served.statuses.pop(0) if served.statuses else 200)
            self.end_headers()
            self.wfile.write(json.dumps({"choices": [{"prompt_logprobs": scores}]}).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as served:
        served.statuses, served.requests = [], []
        threading.Thread(target=served.serve_forever, args=(0.01,)).start()
        yield served
        served.shutdown()


def scores(server, tokenizer, services=None, **sample):
    zeros = np.zeros(4, np.float32)
    one = {"prompt_token_ids": (2, 3), "response_token_ids": np.array([4, 5, 6, 1000]), "key": ("p", "main", 0)}
    one = TrainingSample(**one, **sample, old_logprobs=zeros, rollout_logprobs=zeros, advantages=zeros, weight=1)

    async def score():
        spec = job({"url": f"http://127.0.0.1:{server.server_port}/v1/"})
        async with TeacherServer(spec, tokenizer, services) as teacher:
            teacher._is_checked = True  # tests/integration has that, on vLLM
            return (await teacher.score_samples([one]))[0].teacher_logprobs.tolist()

    return asyncio.run(score())


def test_a_server_scores_each_part_of_a_sample_with_its_key(server, tokenizer, monkeypatch):
    monkeypatch.setenv("TEACHER_API_KEY", "secret\n")
    last = len(tokenizer) - 1
    assert scores(server, tokenizer, starts=(2,)) == [-4, -5, 0, -last]
    assert server.requests == [("/v1/completions", "Bearer secret", part) for part in ([2, 3, 4, 5], [6, last])]
    assert scores(server, tokenizer, starts=(0,)) == [0, -5, -6, -last]


def test_a_server_is_refused_as_the_teacher_of_constrained_turns(server, tokenizer):
    with pytest.raises(ValueError, match=r"teacher.*response_format.*teacher\.path"):
        scores(server, tokenizer, allowed=allowed_of([(4, 5)] * 4, num_vocab=8))
    assert not server.requests


def test_the_run_waits_during_an_outage_of_the_server_and_says_so(server, tokenizer, tmp_path, monkeypatch):
    class Troubles(dict):
        def __setitem__(self, condition, message):
            heard.append((condition, message))

    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 1e-4)
    server.statuses, heard = [503] * 8, []
    services = Services(tmp_path, deadline_seconds=600, troubles=Troubles())
    assert scores(server, tokenizer, services)[:3] == [-4, -5, -6]
    assert heard[0][1].startswith("the teacher is unavailable, and the run waits up to 600 s")
    assert heard[-1] == ("TeacherScoring", "")


def test_startup_check_is_skipped_for_a_teacher_that_has_worked_before(server, tokenizer, tmp_path):
    async def start():
        services = Services(tmp_path, deadline_seconds=0, troubles={})
        async with TeacherServer(
            job({"url": f"http://127.0.0.1:{server.server_port}"}), tokenizer, services
        ) as teacher:
            await teacher.check_if_new()

    with pytest.raises(ConnectionError, match="status 501"):
        asyncio.run(start())
    scores(server, tokenizer, Services(tmp_path, deadline_seconds=0, troubles={}))
    asyncio.run(start())


def test_a_refused_request_is_invalid_input_without_the_key(server, tokenizer):
    server.statuses = [401] * 9
    with pytest.raises(InvalidInputError, match=r"^spec\.algorithm\.teacher\.url: .* status 401.* TEACHER_API_KEY"):
        scores(server, tokenizer)


def test_sft_teaches_a_base_model_the_end_token_of_a_chat_teacher(tmp_path):
    student, teacher = (str(write_qwen(tmp_path / kind, kind)) for kind in ("base", "chat"))
    spec = job({"path": teacher}, model={"path": student}, sft={"steps": 1})
    assert check_loaded_teacher(spec, AutoTokenizer.from_pretrained(student)) == []
