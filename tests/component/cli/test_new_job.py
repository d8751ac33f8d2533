"""`gvm init`: the job is valid and fits machine, model and data; what cannot be used is named."""

import json
import re
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest
import yaml
from datasets import Dataset, load_dataset_builder
from page_jobs import ROOT, jobs_of_a_reader
from typer.testing import CliRunner

from gvm_api.load import load_job, load_with_warnings
from gvm_api.spec import JobSpec
from gvm_cli.main import app
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.rewards.worker import build_reward


@pytest.fixture(autouse=True)
def without_the_hub(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


def init(folder: Path, *options: str, stdin: str | None = None) -> tuple[int, str]:
    """Write a job for a small file of prompts; what was said to it."""
    (folder / "rows.jsonl").write_text('{"question": "1+1", "label": "2"}\n')
    given = ["init", str(folder / "job.yaml"), "--dataset", str(folder / "rows.jsonl"), *options]
    result = CliRunner().invoke(app, given, input=stdin)
    return result.exit_code, result.output


@pytest.mark.parametrize("gpus", [0, 1, 2, 3, 8, 17, 64])
def test_init_writes_a_job_that_is_valid_and_uses_all_gpus(tmp_path: Path, gpus: int) -> None:
    code, said = init(tmp_path, "--model", "Org/Some_Model-1.5B", "--gpus", str(gpus))
    assert (code, "The job is unsized" in said) == (0, gpus > 0), said
    job = load_job(tmp_path / "job.yaml")
    assert (job.metadata.name, job.spec.model.path) == ("some-model-1-5b", "Org/Some_Model-1.5B")
    assert (job.spec.dataset.prompt_field, job.spec.dataset.answer_field) == ("question", "label")
    servers = job.spec.rollout.replicas * job.spec.rollout.resources.num_gpus
    assert job.spec.rollout.colocate == (gpus == 1)
    learners = job.spec.learner.replicas * job.spec.learner.resources.num_gpus
    assert servers + learners == (gpus if gpus != 1 else 2), "one GPU is shared"
    assert job.spec.learner.resources.num_gpus <= 8, "more than a node has"
    assert job.spec.learner.adam_epsilon == (1e-15 if gpus else 1e-8)


@pytest.mark.parametrize("algorithm", ["grpo", "raftpp"])
def test_init_clips_as_trl_does_and_sets_nothing_without_effect(tmp_path: Path, algorithm: str) -> None:
    (tmp_path / "many.jsonl").write_text("".join(f'{{"question": "{n}+1", "label": "{n + 1}"}}\n' for n in range(2000)))
    options = ("--model", "org/model", "--gpus", "0", "--algorithm", algorithm)
    assert init(tmp_path, *options, "--dataset", str(tmp_path / "many.jsonl"))[0] == 0
    job, warnings = load_with_warnings(tmp_path / "job.yaml")
    assert (job.spec.learner.max_grad_norm, job.spec.allocation.policy, warnings) == (1, "gvm_auto", [])
    assert not job.spec.rollout.engine_args


@pytest.mark.parametrize(("gpus", "batch"), [("0", None), ("1", 1024), ("8", 3240)])
def test_init_writes_no_value_that_the_defaults_would_give(tmp_path, gpus, batch):
    (data := tmp_path / "many.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(2000)))
    assert init(tmp_path, "--model", "org/model", "--gpus", gpus, "--dataset", str(data))[0] == 0
    written, spec = yaml.safe_load((tmp_path / "job.yaml").read_text())["spec"], load_job(tmp_path / "job.yaml").spec
    assert (spec.algorithm.name, spec.algorithm.baseline) == ("grpo", "weighted" if gpus == "0" else "group")
    assert written["algorithm"].get("samplesPerIteration") == batch
    assert written["algorithm"].keys() <= {"maxIterations", "samplesPerIteration"}
    assert not written.keys() & {"reward", "allocation", "storage", "runPolicy"}
    for section, name in [(each, key) for each, part in written.items() for key in part if key != "path"]:
        fewer = written | {section: {key: value for key, value in written[section].items() if key != name}}
        with suppress(ValueError):  # the job needs it
            assert JobSpec.model_validate(fewer).model_dump() != spec.model_dump(), f"{section}.{name}"


@pytest.mark.parametrize(("num_rows", "gpus"), [(20, "0"), (300, "0"), (2000, "8")])
def test_the_baseline_changes_neither_the_batch_nor_its_fit_to_the_data(tmp_path, num_rows, gpus):
    (data := tmp_path / "many.csv").write_text("prompt,label\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(num_rows)))
    options, batches = ("--model", "org/model", "--gpus", gpus, "--dataset", str(data), "--force"), set()
    for baseline in ("group", "weighted"):
        code, said = init(tmp_path, *options, "--baseline", baseline)
        assert (code, "warning" in said) == (0, False), said
        algorithm = load_job(tmp_path / "job.yaml").spec.algorithm
        assert (algorithm.name, algorithm.baseline) == ("grpo", baseline)
        batches.add(algorithm.samples_per_iteration)
    assert len(batches) == 1


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ("--baseline Weighted", "--baseline: 'Weighted' is not weighted or group"),
        ("--baseline weighted --algorithm raftpp", "--baseline weighted is for grpo, not for --algorithm raftpp"),
    ],
)
def test_a_baseline_that_does_not_fit_is_refused(tmp_path, options, problem):
    code, said = init(tmp_path, "--model", "org/model", "--gpus", "0", *options.split())
    assert (code, problem in said, (tmp_path / "job.yaml").exists()) == (2, True, False), said


def test_the_snippets_on_own_data_fit_the_job_that_init_writes(tmp_path: Path) -> None:
    (tmp_path / "train.jsonl").write_text("".join(f'{{"question": "{n}+7", "answer": {n + 7}}}\n' for n in range(20)))
    assert init(tmp_path, "--model", "org/model", "--gpus", "0", "--dataset", str(tmp_path / "train.jsonl"))[0] == 0
    file, page = tmp_path / "job.yaml", (ROOT / "docs/tutorials/own-data.md").read_text()
    jobs = list(jobs_of_a_reader(page, yaml.safe_load(file.read_text())))
    assert len(jobs) == page.count("```yaml")
    for job in jobs:
        file.write_text(yaml.safe_dump(job))
        assert load_with_warnings(file)[1] == []


@pytest.mark.parametrize(("model", "is_warned"), [("./no-such-model", True), ("org/model", False)])
def test_init_warns_about_a_model_folder_that_does_not_exist(tmp_path: Path, model: str, is_warned: bool) -> None:
    code, said = init(tmp_path, "--model", model, "--gpus", "0")
    assert (code, f"warning: spec.model.path {model!r} was not checked" in said) == (0, is_warned), said


@pytest.mark.parametrize(("model", "name"), [("openai-community/gpt2", "gpt2"), ("org/1.5B-Chat", "b-chat")])
def test_init_names_the_job_after_its_model(tmp_path: Path, model: str, name: str) -> None:
    assert init(tmp_path, "--model", model, "--gpus", "0")[0] == 0
    assert load_job(tmp_path / "job.yaml").metadata.name == name


def test_init_shows_how_an_exact_answer_is_found(tmp_path: Path) -> None:
    file = tmp_path / "job.yaml"
    assert init(tmp_path, "--model", "m", "--gpus", "0", "--reward", "exact")[0] == 0
    assert load_job(file).spec.reward.pattern is None
    file.write_text(file.read_text().replace("# pattern:", "pattern:"))
    assert load_job(file).spec.reward.pattern == "#### (.+)"


def test_init_asks_for_what_no_option_says(tmp_path: Path) -> None:
    code, said = init(tmp_path, stdin="my/model\n0\n")
    assert code == 0, said
    assert load_job(tmp_path / "job.yaml").spec.model.path == "my/model"


@pytest.mark.parametrize(
    ("options", "fault"),
    [
        (["--dataset", "no.jsonl"], "gvm: spec.dataset.path: 'no.jsonl' does not exist"),
        (["--answer-field", "b"], "gvm: --prompt-field is required here, because no column has a usual name"),
        (["--prompt-field", "A"], "gvm: --prompt-field: 'A' is not a column of the file; choose one of the columns a"),
    ],
)
def test_init_names_what_it_cannot_use(tmp_path: Path, options: list[str], fault: str) -> None:
    (tmp_path / "odd.jsonl").write_text('{"a": 1, "b": 2}\n')
    odd = ["--dataset", str(tmp_path / "odd.jsonl")]
    code, said = init(tmp_path, "--model", "m", "--gpus", "2", *odd, *options)
    assert (code, said.startswith(fault)) == (2, True), said
    assert not (tmp_path / "job.yaml").exists()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("rows.csv", "\ufeffquestion;label\r\n1+1;2\r\n"),
        ("rows.tsv", "question\tlabel\n1+1\t2\n"),
        ("rows.json", '[{"id": 1}, {"question": "1+1", "label": 2}]'),
        ("rows.JSONL", '\n{"question": "1+1", "label": 2}\n'),
    ],
)
def test_init_reads_columns_as_the_learner_does(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text, encoding="utf-8", newline="")
    code, said = init(tmp_path, "--model", "m", "--gpus", "0", "--dataset", str(tmp_path / name))
    assert code == 0, said
    data = load_job(tmp_path / "job.yaml").spec.dataset
    assert (data.prompt_field, data.answer_field) == ("question", "label")


@pytest.mark.parametrize("save", [Dataset.save_to_disk, lambda rows, folder: rows.to_parquet(f"{folder}/data.parquet")])
def test_init_and_validate_read_the_folders_of_the_datasets_library(tmp_path: Path, save: Any) -> None:
    (tmp_path / "data").mkdir()
    save(Dataset.from_list([{"question": "1+1", "label": 2}] * 4), tmp_path / "data")
    options = ("--model", "m", "--gpus", "0", "--dataset", str(tmp_path / "data"))
    code, said = init(tmp_path, *options)
    assert code == 0, said
    assert "with questions from column 'question' and answers from 'label'" in said
    job = tmp_path / "job.yaml"
    assert CliRunner().invoke(app, ["validate", str(job)]).exit_code == 0
    job.write_text(job.read_text().replace('"question"', '"problem"'))
    result = CliRunner().invoke(app, ["validate", str(job)])
    assert (result.exit_code, "'problem' is not a column" in result.output) == (2, True), result.output


def test_init_chooses_one_of_several_configurations(tmp_path: Path) -> None:
    card = "---\nconfigs:\n"
    for name in ("main", "socratic"):
        (tmp_path / "data" / name).mkdir(parents=True)
        (tmp_path / "data" / name / "train.jsonl").write_text('{"question": "1+1", "label": 2}\n' * 4)
        card += f"- {{config_name: {name}, data_files: {name}/*}}\n"
    (tmp_path / "data/README.md").write_text(card + "---\n")
    options = ("--model", "m", "--gpus", "0", "--dataset", str(tmp_path / "data"))
    code, said = init(tmp_path, *options)
    assert (code, "['main', 'socratic']" in said) == (2, True), said
    code, said = init(tmp_path, *options, "--dataset-config", "socratic")
    assert code == 0, said
    assert load_job(tmp_path / "job.yaml").spec.dataset.config == "socratic"


def test_init_replaces_a_file_only_when_told_to(tmp_path: Path) -> None:
    (tmp_path / "job.yaml").write_text("mine")
    assert init(tmp_path, "--model", "m", "--gpus", "0")[0] == 2
    assert (tmp_path / "job.yaml").read_text() == "mine"
    assert init(tmp_path, "--model", "m", "--gpus", "0", "--force")[0] == 0


def test_init_fits_the_job_to_a_small_data_set_and_a_short_model(tmp_path: Path) -> None:
    model = shutil.copytree(Path(__file__).parents[3] / "examples/arithmetic/policy", tmp_path / "model")
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps(config | {"max_position_embeddings": 128}))
    (tmp_path / "data").mkdir()
    (tmp_path / "data/train.csv").write_text("Question,Answer\n1+1,2\n2+2,4\n3+3,6\n")
    code, said = init(tmp_path, "--model", str(tmp_path / "model"), "--gpus", "0", "--dataset", str(tmp_path / "data"))
    assert code == 0, said
    assert "with questions from column 'Question' and answers from 'Answer'" in said
    spec = load_job(tmp_path / "job.yaml").spec
    assert (spec.algorithm.samples_per_iteration, spec.algorithm.updates_per_iteration) == (6, 1)
    assert spec.longest_sequence == 128


def test_init_does_not_take_the_row_numbers_that_pandas_writes_for_a_column(tmp_path: Path) -> None:
    (tmp_path / "p.csv").write_text(",question,answer\n0,1+1,2\n1,1+2,3\n")
    assert init(tmp_path, "--dataset", str(tmp_path / "p.csv"), "--model", "org/model", "--gpus", "0")[0] == 0
    dataset = load_job(tmp_path / "job.yaml").spec.dataset
    assert (dataset.prompt_field, dataset.answer_field) == ("question", "answer")


def test_init_asks_in_the_question_if_the_model_ignores_system_messages(tmp_path: Path) -> None:
    policy = Path(__file__).parents[3] / "examples/arithmetic/policy"
    (data := tmp_path / "a.jsonl").write_text('{"question": "Add one and one.", "label": "2"}\n')
    assert init(tmp_path, "--model", str(policy), "--gpus", "0", "--dataset", str(data))[0] == 0
    dataset = load_job(tmp_path / "job.yaml").spec.dataset
    assert dataset.system_prompt is None
    assert dataset.prompt_template.startswith("{prompt} Please")
    assert dataset.prompt_template.endswith(r"\boxed{}.")


def test_init_joins_the_two_columns_of_alpaca_s_questions(tmp_path: Path) -> None:
    data = tmp_path / "a.jsonl"
    data.write_text('{"instruction": "Add.", "input": "1+1", "output": "2"}\n')
    assert init(tmp_path, "--dataset", str(data), "--model", "org/model", "--gpus", "0")[0] == 0
    assert load_job(tmp_path / "job.yaml").spec.dataset.prompt_template == "{prompt}\n\n{input}"
    with data.open("a") as file:
        file.write('{"instruction": "What is 1+1?", "input": "", "output": "2"}\n')
    code, said = init(tmp_path, "--dataset", str(data), "--model", "org/model", "--gpus", "0", "--force")
    assert (code, load_job(tmp_path / "job.yaml").spec.dataset.prompt_template) == (0, "{prompt}\n{input?}"), said


def init_for(folder: Path, rows: list[dict[str, Any]], *options: str) -> tuple[JobSpec, str]:
    """The job for these rows, which `gvm validate` would accept without a warning, and what was said."""
    (folder / "a.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    code, said = init(folder, "--dataset", str(folder / "a.jsonl"), "--model", "org/model", "--gpus", "0", *options)
    assert code == 0, said
    spec = load_job(folder / "job.yaml").spec
    assert check_files(spec) == []
    return spec, said


LETTER, NUMBER = (f"\n\nAnswer with the {kind} of the correct choice." for kind in ("letter", "number"))


@pytest.mark.parametrize(
    ("columns", "template"),
    [
        ({"Body": "Ida has 9.", "answer": 9}, "{Body}\n\n{prompt}"),
        (
            {"passage": "It is P.", "options": ["(A) x", "(B) y"], "label": "B"},
            "{passage}\n\n{prompt}\n\n{options}" + LETTER,
        ),
        ({"choices": ["x", "y"], "answer": "B"}, "{prompt}\n\n{choices:A}" + LETTER),
        ({"choices": ["4", "7"], "answer": 0}, "{prompt}\n\n{choices:0}" + NUMBER),
        ({"choices": ["4", "7"], "answer": 2}, "{prompt}\n\n{choices:1}" + NUMBER),
        ({"choices": ["4", "7"], "answer": 7}, "{prompt}\n\n{choices}"),
        ({"choices": {"text": ["x"], "label": ["A"]}, "answerKey": "A"}, "{prompt}\n\n{choices}" + LETTER),
        ({"options": {"A": "x", "B": "y"}, "answer": None, "label": "B"}, "{prompt}\n\n{options}" + LETTER),
        ({"options": ["A)x", "B)y"], "correct": "B"}, "{prompt}\n\n{options}" + LETTER),
        ({"options": "A) x B) y", "answer": "B"}, "{prompt}\n\n{options}" + LETTER),
        ({"choices": ["x", "y"], "answer": "(b)"}, "{prompt}\n\n{choices:A}" + LETTER),
        ({"choices": ["x", "y"], "answer": ["A"]}, "{prompt}\n\n{choices:A}" + LETTER),
        ({"choices": "['x', 'y']", "answer": 0}, "{prompt}\n\n{choices:0}" + NUMBER),
        ({"A": "x", "B": "z", "answer": "B"}, "{prompt}\n\nA. {A}\nB. {B}" + LETTER),
        ({"context": "many", "a": "How", "b": "many?", "answer": 1}, "{prompt}"),
    ],
)
def test_init_uses_the_other_parts_of_a_question(tmp_path: Path, columns: dict[str, Any], template: str) -> None:
    spec, _ = init_for(tmp_path, [{"Question": "How many?", **columns}])
    assert spec.dataset.prompt_template == template


def test_init_finds_verl_s_layout(tmp_path: Path) -> None:
    prompt = [{"role": "user", "content": '1+1? Output the final answer after "####".'}]
    row = {"problem": "1+1?", "prompt": prompt, "solution": "Add.", "reward_model": {"ground_truth": ["2"]}}
    dataset = init_for(tmp_path, [row])[0].dataset
    assert (dataset.prompt_field, dataset.answer_field) == ("prompt", "reward_model.ground_truth")
    assert dataset.system_prompt is None, "the rows say how to answer"


@pytest.mark.parametrize(
    ("num_rows", "num_different", "num_held_out"), [(9, 9, 0), (10, 10, 1), (40, 40, 4), (999, 999, 64), (40, 2, 0)]
)
def test_init_holds_out_rows_if_enough_remain(
    tmp_path: Path, num_rows: int, num_different: int, num_held_out: int
) -> None:
    spec, said = init_for(tmp_path, [{"prompt": f"{at % num_different}+0", "answer": 1} for at in range(num_rows)])
    assert [len(list(each)) for each in read_problems(spec).evaluation.values()] == [num_held_out] * bool(num_held_out)
    assert ("evaluation" in (tmp_path / "job.yaml").read_text()) == (not num_held_out)
    assert ("accuracy is not measured" in said) == (not num_held_out)


def test_init_evaluates_on_the_test_split_of_a_folder(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data/train.csv").write_text("Sums\n\nquestion,answer\n1+1,2\n2+2,4\n")
    (tmp_path / "data/test.csv").write_text("question,answer\n3+3,6\n")
    code, said = init(tmp_path, "--model", "m", "--gpus", "0", "--dataset", str(tmp_path / "data"))
    assert (code, "Evaluation uses 1 row of the split test" in said, "left out" in said) == (0, True, False), said
    spec = load_job(tmp_path / "job.yaml").spec
    assert (spec.evaluation.datasets[0].split, check_files(spec)) == ("test", [])


def test_init_makes_room_for_long_questions(tmp_path: Path) -> None:
    spec, _ = init_for(tmp_path, [{"prompt": f"{at} " + "word " * 400, "answer": 1} for at in range(5)])
    assert (spec.dataset.max_prompt_tokens, spec.algorithm.samples_per_iteration) == (1024, 10)


@pytest.mark.parametrize("choices", [{"option_a": "x", "option_b": "y"}, {"choices": "['x' 'y']"}])
def test_init_asks_if_the_answers_do_not_refer_to_the_choices(tmp_path: Path, choices: dict[str, str]) -> None:
    (data := tmp_path / "a.jsonl").write_text(json.dumps({"question": "Which?", **choices, "answer": 3}))
    code, said = init(tmp_path, "--dataset", str(data), "--model", "org/model", "--gpus", "0")
    assert (code, said.startswith("gvm: --prompt-template is required here")) == (2, True), said


def test_init_does_not_give_up_a_column_for_a_row_that_is_left_out(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("body,question,answer\nIda has 9.,How many?,9\n,1 question in all,\n")
    assert init(tmp_path, "--dataset", str(tmp_path / "a.csv"), "--model", "org/model", "--gpus", "0")[0] == 0
    assert load_job(tmp_path / "job.yaml").spec.dataset.prompt_template == "{body}\n\n{prompt}"


def rows_with(*answers: Any, question: str = "?") -> list[dict[str, Any]]:
    return [{"prompt": f"{at}{question}", "label": answer} for at, answer in enumerate(answers)]


@pytest.mark.parametrize(
    ("answers", "kind", "told", "says"),
    [
        ((3, r"\frac{1}{2}", "x^2+1", "B"), "math", r"within \boxed{}.", "math, for answers such as '3'"),
        ((1, 2, "Evelyn"), "math", r"within \boxed{}.", "The reward is math"),
        (("positive", "negative") * 2, "exact", "nothing else: negative, positive", "such as 'positive'"),
        (("yes", "no") * 2, "exact", "nothing else: no, yes", "The reward is exact"),
        ((True, False) * 2, "exact", "nothing else: false, true", "The reward is exact"),
        (("Oslo", "Rome"), "exact", "the answer, and nothing else.", "The reward is exact"),
    ],
)
def test_init_chooses_the_reward_by_the_answers_and_says_so(
    tmp_path: Path, answers: tuple[Any], kind: str, told: str, says: str
) -> None:
    spec, said = init_for(tmp_path, rows_with(*answers))
    assert (spec.reward.type, str(spec.dataset.system_prompt).endswith(told)) == (kind, True)
    assert says in said
    assert told in said


def test_init_finds_words_in_the_form_that_the_questions_ask_for(tmp_path: Path) -> None:
    spec, _ = init_for(tmp_path, rows_with("Oslo", question=r"? Put it in \boxed{}."))
    assert (spec.reward.type, spec.dataset.system_prompt) == ("exact", None)
    assert re.findall(str(spec.reward.pattern), r"\boxed{Rome} \boxed{\text{Oslo}}") == ["Rome", "Oslo"]


@pytest.mark.parametrize("options", [(), ("--reward", "exact")])
def test_init_finds_words_in_the_tags_that_the_questions_ask_for(tmp_path: Path, options: tuple[str, ...]) -> None:
    rows = rows_with("<answer> Oslo </answer>", question="? Put it in <answer></answer> tags.")
    spec, _ = init_for(tmp_path, rows, *options)
    responses = ["<think>Hm.</think>\n<answer>\nOslo\n</answer>", "<answer>Rome</answer>"]
    assert [build_reward(spec.reward)(each, rows[0]["label"]) for each in responses] == [1, 0]


@pytest.mark.parametrize(
    ("row", "has_warning"),
    [
        ({"prompt": "What makes a <video> element loop?"}, False),
        ({"prompt": "How many?", "videos": ["clips/0.mp4"]}, True),
        ({"prompt": "How large is clip.mp4", "video_games": 3}, False),
    ],
)
def test_init_says_that_videos_are_not_supported(tmp_path: Path, row: dict[str, Any], has_warning: bool) -> None:
    (data := tmp_path / "a.jsonl").write_text(json.dumps(row | {"answer": 1}))
    code, said = init(tmp_path, "--dataset", str(data), "--model", "org/model", "--gpus", "0")
    assert (code, "refers to video or audio" in said) == (0, has_warning)


@pytest.mark.parametrize(("columns", "answer"), [({"label": "good"}, "label"), ({"A": "x", "B": "y"}, "")])
def test_init_takes_a_function_which_may_need_no_answers(tmp_path: Path, columns: dict[str, str], answer: str) -> None:
    spec, said = init_for(tmp_path, [{"prompt": f"{at}?", **columns} for at in range(20)], "--reward", "own:correct")
    assert (spec.reward.type, spec.reward.function, spec.dataset.system_prompt) == ("python", "own:correct", None)
    assert spec.dataset.answer_field == answer
    assert "your function own:correct" in said


@pytest.mark.parametrize(("given", "meant"), [("python", "rewards:correct"), ("task/own.py:score", "own:score")])
def test_init_says_how_to_name_a_function(tmp_path: Path, given: str, meant: str) -> None:
    code, said = init(tmp_path, "--model", "m", "--gpus", "0", "--reward", given)
    assert (code, said.endswith(f"module:function; write, for example, {meant}\n")) == (2, True), said


@pytest.mark.parametrize(
    ("name", "values", "is_used"),
    [
        ("llama8b_solve_rate", [0.25, None, 1], True),
        ("Pass Rate", ["25%", "50%"], True),
        ("difficulty", ["7/8", "0/8"], True),
        ("difficulty", [0.1, 0.9], False),
        ("interest_rate", [0.1, 0.9], False),
        ("pass_rate", [0.5, "hard"], False),
        ("pass_rate", [0, 0], False),
    ],
)
def test_init_finds_known_rates(tmp_path: Path, name: str, values: list[Any], is_used: bool) -> None:
    spec, said = init_for(
        tmp_path,
        [{"prompt": f"{at}?", "answer": 1, name: rate} for at, rate in enumerate(values)],
        "--prompt-template={prompt}",
    )
    assert (spec.allocation.known_rates and spec.allocation.known_rates.column) == (name if is_used else None)
    assert ("is not used for allocation.knownRates" in said) == (name == "pass_rate")


SHAPES = Path(__file__).parents[3] / "examples/shapes/train.parquet"


def test_init_finds_images_and_makes_room_for_them(tmp_path: Path) -> None:
    code, said = init(tmp_path, "--model", "org/model", "--gpus", "0", "--dataset", str(SHAPES))
    assert code == 0, said
    spec = load_job(tmp_path / "job.yaml").spec
    assert (spec.has_images, len(spec.evaluation.datasets), check_files(spec)) == (True, 1, [])
    assert spec.dataset.max_prompt_tokens > 17 * 81, "SmolVLM's tiles"


def test_init_streams_the_start_of_hub_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`datasets` streams a folder with a card in the same way as a repository."""
    (repository := tmp_path / "repository").mkdir()
    shapes = pq.read_table(SHAPES)
    rates = [at % 8 / 8 for at in range(len(shapes))]
    pq.write_table(shapes.append_column("solve_rate", [rates]), repository / "train.parquet")
    card = "---\ndataset_info:\n  splits:\n  - {name: train, num_examples: 500000}\n---\n"
    (repository / "README.md").write_text(card)
    monkeypatch.setattr("datasets.load_dataset_builder", lambda _, name: load_dataset_builder(str(repository), name))
    monkeypatch.setattr("gvm_cli.init.data._MAX_HUB_ROWS", 100)
    code, said = init(tmp_path, "--model", "org/model", "--gpus", "2", "--dataset", "org/data")
    assert (code, "0.372 samples per prompt" in said) == (0, True), said
    spec = load_job(tmp_path / "job.yaml").spec
    assert (spec.has_images, spec.allocation.known_rates.column) == (True, "solve_rate")
    assert "Evaluation uses 500 rows" in said
    (repository / "train.parquet").unlink()
    code, said = init(tmp_path, "--model", "org/model", "--gpus", "2", "--dataset", "org/data", "--force")
    assert (code, "The data set could not be read" in said) == (0, True), said


@pytest.mark.parametrize("gpus", ["0", "2"])
def test_init_trains_and_ranks_by_the_value_of_an_own_reward(tmp_path, monkeypatch, gpus) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "own.py").write_text("def score(completion, answer):\n    return 1 + 9 * (answer in completion)\n")
    spec, said = init_for(tmp_path, rows_with(*"0123456789"), "--reward", "own:score", "--gpus", gpus)
    assert (spec.algorithm.name, spec.evaluation.metric) == ("grpo", "reward"), said
    assert spec.evaluation.datasets[0].pass_at == ()
    assert "acceptThreshold" not in (tmp_path / "job.yaml").read_text()


@pytest.mark.parametrize(
    "tests", [["assert f(1) == 2"], '["assert f(1)"]', "def check(f):\n    assert f(1)", "self.assertEqual(f(1), 2)"]
)
def test_init_does_not_guess_a_reward_for_unit_tests(tmp_path: Path, tests: Any) -> None:
    (data := tmp_path / "tests.jsonl").write_text(json.dumps(rows_with(tests)[0]))
    code, said = init(tmp_path, "--dataset", str(data), "--model", "org/model", "--gpus", "0")
    assert code != 0
    assert "--reward is required" in said
    assert not (tmp_path / "job.yaml").exists()
    assert init_for(tmp_path, rows_with(tests), "--reward", "exact")[0].reward.type == "exact"


def test_init_does_not_take_the_word_assert_for_a_unit_test(tmp_path: Path) -> None:
    assert init_for(tmp_path, rows_with("assert", "assert your rights"))[0].reward.type == "exact"
