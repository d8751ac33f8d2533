"""What the examples with a tiny policy have in common: prompt files, chat template and initial model."""

import pickle
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import torch
from example_scripts import EXAMPLES, example_rows, run_example
from transformers import AutoModelForCausalLM, AutoTokenizer

from gvm_api.load import load_job
from gvm_tasks.rewards.worker import build_reward

# A prompt of each example, and a correct response.
SOLVED = {
    "arithmetic": ("47+85=", "7+5+0=12;4+8+1=13;#132"),
    "sorting": ("61345278", "16345278>12345678"),
    "countdown": ("16:753", "7*3=21,21-5=16"),
    "skills": ("r12345678=", "r87654321"),
}
each_example = pytest.mark.parametrize("name", SOLVED)
each_with_a_verifier = pytest.mark.parametrize("name", ["sorting", "countdown"])


@pytest.fixture(scope="module")
def tiny_policy() -> Iterator[dict[str, Any]]:
    with run_example("tiny_policy.py") as defined:
        yield defined


def tokenizer_of(name: str) -> Any:
    return AutoTokenizer.from_pretrained(EXAMPLES / name / "policy")


@pytest.mark.slow
@each_example
def test_the_committed_files_are_what_the_default_seed_writes(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.argv", ["generate.py", "--output-dir", str(tmp_path)])
    with run_example(f"{name}/generate.py") as generate:
        generate["main"]()
    committed = sorted((EXAMPLES / name).glob("*.jsonl"))
    assert [path.name for path in sorted(tmp_path.iterdir())] == [path.name for path in committed]
    for path in committed:
        assert (tmp_path / path.name).read_bytes() == path.read_bytes()


@pytest.mark.slow
@each_example
def test_another_seed_draws_other_prompts(name: str) -> None:
    with run_example(f"{name}/generate.py") as generate:
        assert generate["draw_splits"](1)["eval"] != example_rows(name, "eval")


@pytest.mark.parametrize(
    ("name", "sizes"),
    [
        ("arithmetic", {"train": 8192, "tune": 256, "eval": 256}),
        ("sorting", {"train": 8192, "tune": 256, "eval": 256}),
        ("countdown", {"train": 4096, "tune": 256, "eval": 256}),
        ("skills", {"train": 8000, "eval": 250}),
    ],
)
def test_no_prompt_and_no_id_appears_twice(name: str, sizes: dict[str, int]) -> None:
    assert {split: len(example_rows(name, split)) for split in sizes} == sizes
    rows = example_rows(name, *sizes)
    assert len({row["prompt"] for row in rows}) == len({row["id"] for row in rows}) == len(rows)


@each_with_a_verifier
def test_the_answer_repeats_the_prompt(name: str) -> None:
    for row in example_rows(name, "train", "tune", "eval"):
        assert row == {"id": row["id"], "prompt": row["prompt"], "answer": row["prompt"]}


@each_with_a_verifier
def test_the_job_finds_its_reward_from_the_repository_s_root_and_can_send_it_to_a_worker(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLES.parent))  # `python -m` puts the working directory there
    reward = pickle.loads(pickle.dumps(build_reward(load_job(EXAMPLES / f"{name}.yaml").spec.reward)))
    prompt, response = SOLVED[name]
    assert reward(response, prompt) is True
    assert reward(response, example_rows(name, "eval")[0]["answer"]) is False


@each_example
def test_the_chat_template_has_one_token_per_character_and_each_special_token_once(name: str) -> None:
    tokenizer, (prompt, _) = tokenizer_of(name), SOLVED[name]
    chat = [{"role": "user", "content": prompt}]
    ids = tokenizer.apply_chat_template(chat, add_generation_prompt=True, tokenize=True)["input_ids"]
    tokens = ["<|user|>", *prompt, "<|assistant|>"]
    assert tokenizer.convert_ids_to_tokens(ids) == tokens
    text = tokenizer.apply_chat_template(chat, add_generation_prompt=True, tokenize=False)
    assert tokenizer(text)["input_ids"] == ids
    assert tokenizer.decode(ids) == text == "".join(tokens)


@each_example
def test_a_supervised_conversation_begins_with_the_generation_prompt(name: str, tiny_policy: dict[str, Any]) -> None:
    tokenizer, (prompt, response) = tokenizer_of(name), SOLVED[name]
    begin = tokenizer.apply_chat_template([{"role": "user", "content": prompt}], add_generation_prompt=True)
    batch = tiny_policy["supervised_batch"](tokenizer, [(prompt, response)])
    ids, labels = batch["input_ids"][0].tolist(), batch["labels"][0].tolist()
    start = len(begin["input_ids"])
    assert ids[:start] == begin["input_ids"]
    assert labels == [-100] * start + ids[start:]
    assert tokenizer.decode(ids[start:]) == f"{response}<|end|>"


@each_example
def test_a_system_message_does_not_change_the_prompt(name: str) -> None:
    tokenizer = tokenizer_of(name)
    user = {"role": "user", "content": SOLVED[name][0]}
    system = {"role": "system", "content": "Use the 2 numbers."}
    bare, instructed = (
        tokenizer.apply_chat_template(chat, add_generation_prompt=True, tokenize=False)
        for chat in ([user], [system, user])
    )
    assert instructed == bare


@each_example
def test_the_model_s_folder_is_under_4_mb(name: str) -> None:
    assert sum(path.stat().st_size for path in (EXAMPLES / name / "policy").iterdir()) < 4_000_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind", "lowest", "highest", "lowest_distinct"),
    [
        ("arithmetic", "2-digit numbers", 0.5, 0.9, 0),
        ("arithmetic", "6-digit numbers", 0, 0.35, 0),
        ("sorting", "8 digits, 4 swaps", 0.7, 1, 0.8),
        ("sorting", "9 digits, 6 swaps", 0, 0.3, 0),
        ("countdown", "++++", 0.9, 1, 0.8),
        ("countdown", "-+++", 0.65, 0.95, 0),
        ("countdown", "++*", 0, 0.25, 0),
        ("skills", "r", 0.2, 0.75, 0),
        ("skills", "m", 0, 0.25, 0),
    ],
)
def test_the_model_solves_easy_prompts_in_many_ways_and_hard_ones_seldom(
    tiny_policy: dict[str, Any], name: str, kind: str, lowest: float, highest: float, lowest_distinct: float
) -> None:
    model = AutoModelForCausalLM.from_pretrained(EXAMPLES / name / "policy")
    assert model.dtype == torch.float32
    torch.manual_seed(0)
    with run_example(f"{name}/train_policy.py") as script:
        rows = [row for row in example_rows(name, "eval") if script["kind_of"](row["prompt"]) == kind][:16]
        responses = tiny_policy["sample_responses"](
            model,
            tokenizer_of(name),
            [row["prompt"] for row in rows],
            num_samples=4,
            max_tokens=script["MAX_RESPONSE_TOKENS"],
        )
        accepted = [
            [text for text in group if script["verify"](text, row["answer"])]
            for row, group in zip(rows, responses, strict=True)
        ]
    num_accepted = sum(map(len, accepted))
    assert lowest <= num_accepted / 64 <= highest
    assert sum(len(set(group)) for group in accepted) >= lowest_distinct * num_accepted


@pytest.mark.slow
def test_the_stronger_model_has_solved_most_additions_and_hardly_ever_solves_a_few(tiny_policy: dict[str, Any]) -> None:
    folder = EXAMPLES / "arithmetic/stronger_policy"
    prompts = [row["prompt"] for row in example_rows("arithmetic", "train")[::16]]
    with run_example("arithmetic/train_policy.py") as script:
        pairs = [(prompt, script["worked_response"](*map(int, prompt[:-1].split("+")))) for prompt in prompts]
    batch = tiny_policy["supervised_batch"](AutoTokenizer.from_pretrained(folder), pairs)
    with torch.inference_mode():
        logits = AutoModelForCausalLM.from_pretrained(folder)(batch["input_ids"]).logits
    losses = torch.nn.functional.cross_entropy(logits[:, :-1].mT, batch["labels"][:, 1:], reduction="none")
    p = torch.exp(-losses.sum(dim=1))
    assert (p > 0.8).float().mean().item() == pytest.approx(0.63, abs=0.05)
    assert (p < 0.05).float().mean().item() == pytest.approx(0.11, abs=0.04)
