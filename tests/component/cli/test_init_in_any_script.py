"""`gvm validate` accepts what `gvm init` writes, however many tokens a script needs, and advises no other settings."""

import json
import shutil

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from job_cases import ROOT
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast
from typer.testing import CliRunner

from gvm_api.job_file.small_data import idle_updates
from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.load import load_job
from gvm_cli.main import app

CONTEXT = 2048
WORDS = ["aaaaaaaa", "ร้านเปิด", "ঝুড়িতে ", "商店开门", "магазин ", "متجر ", "가게 ", "ሱቅ ", "🍎🍐", "x^2 + "]
CHAT = "{% for m in messages %}<{{ m.role }}>{{ m.content }}\n{% endfor %}<assistant>"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """It has a model with a token for each byte, and one for four a's, which stand for English."""
    folder = tmp_path_factory.mktemp("scripts")
    tokens = ["<end>", *sorted(pre_tokenizers.ByteLevel.alphabet()), "aa", "aaaa"]
    tokenizer = Tokenizer(models.BPE({token: at for at, token in enumerate(tokens)}, [("a", "a"), ("aa", "aa")]))
    tokenizer.pre_tokenizer, tokenizer.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    model = shutil.copytree(ROOT / "examples/arithmetic/policy", folder / "model")
    PreTrainedTokenizerFast(tokenizer_object=tokenizer, eos_token="<end>", chat_template=CHAT).save_pretrained(model)
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps(config | {"max_position_embeddings": CONTEXT}))
    return folder


def init(folder, questions, *options):
    rows = (json.dumps({"question": f"{at} {text}", "answer": at + 7}) for at, text in enumerate(questions))
    (folder / "rows.jsonl").write_text("\n".join(rows))
    inputs = [f"--model={folder}/model", f"--dataset={folder}/rows.jsonl", "--gpus=0", "--reward=math"]
    return CliRunner().invoke(app, ["init", f"{folder}/job.yaml", "--force", *inputs, *options])


def validate(folder, *options):
    """With a model in a folder, the static check renders and counts all prompts as a run does."""
    return CliRunner().invoke(app, ["validate", f"{folder}/job.yaml", "--static", *options])


@pytest.mark.slow
@settings(max_examples=20, deadline=None)
@given(
    kinds=st.lists(st.tuples(st.sampled_from(WORDS), st.integers(1, 120), st.integers(1, 15)), min_size=1, max_size=3),
    machine=st.sampled_from([(), ("--algorithm=grpo",), ("--gpus=1", "--gpu=H100")]),
)
@example(kinds=[(WORDS[1], 60, 12)], machine=())
@example(kinds=[(WORDS[1], 100, 12)], machine=())
def test_validate_accepts_every_job_that_init_writes(folder, kinds, machine):
    questions = [word * length for word, length, count in kinds for _ in range(count)]
    written = init(folder, questions, *machine)
    if "to drop them anyway" in written.stderr:  # only the user can choose between prompts and room for responses
        assert sum(len(text.encode()) > 0.4 * CONTEXT for text in questions) > len(questions) / 25
        return
    if written.exit_code:
        assert "room for a response" in written.stderr
        assert sum(len(text.encode()) < 0.8 * CONTEXT for text in questions) <= len(questions) // 10, "only held out"
        return
    validated = validate(folder)
    assert validated.exit_code == 0, validated.output
    assert "advice" not in written.output + validated.output
    spec = load_job(folder / "job.yaml").spec
    too_few_groups = list(idle_updates(spec)) if spec.algorithm.prompts_per_iteration < 8 else []
    assert training_warnings(spec) == too_few_groups


@pytest.mark.parametrize(("length", "is_evaluated"), [(60, True), (100, False)])
def test_the_only_held_out_prompt_gets_room_if_the_model_has_it(folder, tmp_path, length, is_evaluated):
    for split, question in (("train", "Sum?"), ("test", WORDS[1] * length)):
        (tmp_path / f"{split}.jsonl").write_text(json.dumps({"question": question, "answer": 1}))
    assert ("Evaluation uses 1 row" in init(folder, [], f"--dataset={tmp_path}").stdout) == is_evaluated
    assert validate(folder).exit_code == 0


def test_thai_prompts_all_fit_and_a_shortage_is_blamed_on_the_limit(folder):
    init(folder, [WORDS[1] * 12] * 15 + ["Sum?"] * 25)
    assert "left out" not in validate(folder).output
    assert "maxPromptTokens" in validate(folder, "--set=dataset.maxPromptTokens=256").stderr


def test_the_limit_follows_the_tokens_and_not_the_characters(folder):
    init(folder, ["a" * 600] * 58 + ["a" * 1100] * 2)
    assert load_job(folder / "job.yaml").spec.dataset.max_prompt_tokens == 256


def test_prompts_that_are_too_long_do_not_raise_the_batch(folder):
    init(folder, ["a" * 100] * 20 + [WORDS[1] * 100] * 40)
    assert load_job(folder / "job.yaml").spec.algorithm.samples_per_iteration <= 2 * 20
