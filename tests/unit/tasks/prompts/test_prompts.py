"""Rendering with a real tokenizer: characters are tokens, <s> comes first where special tokens do."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tokenizers import Regex, Tokenizer, models, normalizers, pre_tokenizers, processors
from transformers import PreTrainedTokenizerFast

from gvm_api.errors import refusals
from gvm_api.spec import DatasetSpec, JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.loading import load_prompts, overlap
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.prompt_set import PromptSet, remarks
from gvm_tasks.prompts.template import substitute
from gvm_tasks.prompts.vocabulary import check_tokens
from gvm_trainer.checkpoints.migrations.prompts import with_former_checksum

CHAT = (
    "<s>{% for m in messages %}{% if m.role == 'tool' %}{{ raise_exception('no tools') }}{% endif %}"
    "[{{ m.role }}]{{ m.content }}{% endfor %}{% if add_generation_prompt %}[assistant]{% endif %}"
)
NO_SYSTEM = "<s>{% for m in messages if m.role == 'user' %}{{ m.content }}{% endfor %}"
ROW = {"id": "a", "prompt": "12+9=", "answer": 21}
CHAT_ROW = {"id": "b", "prompt": [{"role": "tool", "content": "x"}], "answer": 21}


@pytest.fixture
def tokenizer() -> PreTrainedTokenizerFast:
    characters = ["<unk>", "<s>", *(chr(c) for c in range(32, 127)), "\n"]
    model = models.WordLevel({c: i for i, c in enumerate(characters)}, unk_token="<unk>")
    backend = Tokenizer(model)
    backend.pre_tokenizer = pre_tokenizers.Split(Regex(r"[\s\S]"), "isolated")
    backend.post_processor = processors.TemplateProcessing(single="<s> $A", special_tokens=[("<s>", 1)])
    fast = PreTrainedTokenizerFast(  # type: ignore[no-untyped-call]  # transformers leaves it unannotated
        tokenizer_object=backend, bos_token="<s>", unk_token="<unk>"
    )
    fast.chat_template = CHAT
    return fast


def write(path: Path, rows: list[dict[str, Any]]) -> str:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return str(path)


def job(tmp_path: Path, *rows: dict[str, Any], chat_template: str | None = None, **dataset: Any) -> JobSpec:
    path = write(tmp_path / "train.jsonl", list(rows))
    return JobSpec.model_validate(
        {
            "model": {"path": "m", "chatTemplate": chat_template},
            "dataset": {"path": path, **dataset},
            "evaluation": {"datasets": []},
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        }
    )


def render(tokenizer: PreTrainedTokenizerFast, spec: JobSpec) -> PromptSet:
    return load_prompts(spec, tokenizer)[0]


def text(tokenizer: PreTrainedTokenizerFast, prompt_set: PromptSet, index: int = 0) -> str:
    """What the token ids say; one token a character."""
    return "".join(tokenizer.convert_ids_to_tokens(list(prompt_set.prompts[index].token_ids)))


def test_a_row_becomes_chat_template_tokens_with_one_bos(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    prompts = render(tokenizer, job(tmp_path, ROW, idField="id", systemPrompt="Add."))
    assert prompts.num_dropped == 0
    assert prompts.prompts[0].id == "a"
    assert prompts.prompts[0].answer == "21"
    assert prompts.prompts[0].text == "<s>[system]Add.[user]12+9=[assistant]"
    assert text(tokenizer, prompts) == "<s>[system]Add.[user]12+9=[assistant]"
    assert prompts.prompts[0].token_ids.count(1) == 1


def test_without_chat_template_the_tokenizer_adds_its_own_special_tokens(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    prompts = render(tokenizer, job(tmp_path, ROW, useChatTemplate=False))
    assert prompts.prompts[0].text == "12+9="
    assert text(tokenizer, prompts) == "<s>12+9="


def test_a_tokenizer_that_also_adds_an_eos_does_not_end_the_prompt(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    tokenizer.backend_tokenizer.post_processor = processors.TemplateProcessing(
        single="<s> $A <unk>", special_tokens=[("<s>", 1), ("<unk>", 0)]
    )
    rows = [ROW, {"prompt": "a<s>b", "answer": 1}]
    prompts = render(tokenizer, job(tmp_path, *rows, useChatTemplate=False))
    assert [text(tokenizer, prompts, index) for index in (0, 1)] == ["<s>12+9=", "<s>a<s>b"]


@pytest.mark.parametrize("settings", [{}, {"chat_template": "<s>[user]{{ messages[-1].content }}"}])
def test_a_base_model_reads_the_system_prompt_as_text_unless_the_job_has_a_template(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, settings: dict[str, Any]
) -> None:
    tokenizer.chat_template = None
    system = {} if settings else {"systemPrompt": "Add."}
    prompts = render(tokenizer, job(tmp_path, ROW, **system, **settings))
    assert prompts.prompts[0].text == ("<s>[user]12+9=" if settings else "Add.\n\n12+9=")


def test_every_prompt_of_a_batch_equals_the_prompt_rendered_alone(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    rows = [{"prompt": "x" * length, "answer": "1"} for length in (1, 40, 7)]
    prompts = render(tokenizer, job(tmp_path, *rows))
    alone = [
        tokenizer.apply_chat_template(
            [{"role": "user", "content": row["prompt"]}], add_generation_prompt=True, return_dict=False
        )
        for row in rows
    ]
    assert [list(prompt.token_ids) for prompt in prompts.prompts] == alone
    assert [prompt.id for prompt in prompts.prompts] == ["1", "2", "3"]


def test_what_reads_like_a_special_token_in_a_row_stays_text(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    question = "2</s>3<s>?"
    messages = {"id": "b", "prompt": [{"role": "user", "content": question}], "answer": 21}
    rows = [{**ROW, "prompt": question}, messages]
    prompts = render(tokenizer, job(tmp_path, *rows))
    assert [prompt.text for prompt in prompts.prompts] == [f"<s>[user]{question}[assistant]"] * 2
    for index in range(2):
        assert text(tokenizer, prompts, index) == prompts.prompts[index].text
        assert prompts.prompts[index].token_ids.count(1) == 1, "the template's own"


def test_special_tokens_of_the_template_are_special_where_those_of_the_row_are_not(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    prompts = render(
        tokenizer, job(tmp_path, {**ROW, "prompt": "a<s>b"}, useChatTemplate=False, promptTemplate=":<s>{prompt}:")
    )
    assert prompts.prompts[0].text == ":<s>a<s>b:"
    assert text(tokenizer, prompts) == "<s>:<s>a<s>b:"
    assert [i for i, token in enumerate(prompts.prompts[0].token_ids) if token == 1] == [0, 2]


def test_the_jobs_chat_template_replaces_the_tokenizers(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    template = "<s>{{ messages[0].content }}!"
    assert text(tokenizer, render(tokenizer, job(tmp_path, ROW, chat_template=template))) == "<s>12+9=!"
    tokenizer.chat_template = None
    assert text(tokenizer, render(tokenizer, job(tmp_path, ROW, chat_template=template))) == "<s>12+9=!"


def test_the_template_replaces_known_columns_only(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    row = {
        "question": r"\frac{1}{2} of {topic} {prompt}",
        "topic": "sets {question}",
        "prompt": "no",
        "answer": 1,
    }
    spec = job(
        tmp_path,
        row,
        promptField="question",
        useChatTemplate=False,
        promptTemplate=r"{topic}: {prompt} Put it in \boxed{} or \boxed{Answer}.",
    )
    assert (
        render(tokenizer, spec).prompts[0].text
        == r"sets {question}: \frac{1}{2} of {topic} {prompt} Put it in \boxed{} or \boxed{Answer}."
    )


def test_a_column_in_the_template_may_have_spaces_in_its_name(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    row = {"First number": 12, "Second number": 9, "answer": 21}
    template = "{First number}+{Second number}="
    spec = job(tmp_path, row, promptField="First number", useChatTemplate=False, promptTemplate=template)
    assert render(tokenizer, spec).prompts[0].text == "12+9="


def test_substitution_passes_once_over_the_template() -> None:
    assert substitute("{a}{b}{c}{{a}}", {"a": "{b}", "b": r"\1{a}"}) == r"{b}\1{a}{c}{{b}}"


def test_chat_messages_are_taken_as_they_are(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    messages = [
        {"role": "user", "content": "1+1=", "name": None},
        {"role": "assistant", "content": "2"},
        {"role": "user", "content": "2+2="},
    ]
    own_system = [{"role": "system", "content": "Mine."}, messages[2]]
    rows = [{"prompt": messages, "answer": 4}, {"prompt": own_system, "answer": 4}]
    prompts = render(tokenizer, job(tmp_path, *rows, systemPrompt="Add."))
    assert text(tokenizer, prompts) == "<s>[system]Add.[user]1+1=[assistant]2[user]2+2=[assistant]"
    assert text(tokenizer, prompts, 1) == "<s>[system]Mine.[user]2+2=[assistant]"


def test_the_template_applies_to_the_last_message_of_a_chat(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    messages = [{"role": "system", "content": "Add."}, {"role": "user", "content": "1+{hint}"}]
    spec = job(tmp_path, {"prompt": messages, "hint": "x", "answer": 4}, promptTemplate="{prompt} ({hint})")
    assert text(tokenizer, render(tokenizer, spec)) == "<s>[system]Add.[user]1+{hint} (x)[assistant]"


def test_an_answer_may_be_an_entry_of_an_object(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    rows = [{"prompt": "2+2=", "reward_model": {"ground_truth": truth, "style": "rule"}} for truth in ("4", 5)]
    prompts = render(tokenizer, job(tmp_path, *rows, answerField="reward_model.ground_truth"))
    assert [prompt.answer for prompt in prompts.prompts] == ["4", "5"]
    with pytest.raises(ValueError, match=r"answerField: 'reward_model\.truth' is not a column"):
        render(tokenizer, job(tmp_path, *rows, answerField="reward_model.truth"))


def test_already_rendered_chat_gets_a_warning(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    prompts = render(tokenizer, job(tmp_path, {**ROW, "prompt": "<s>[user]2+2="}, useChatTemplate=False))
    (remark,) = remarks(prompts, {})
    assert "prompts of the training set contain <s>, which the model reads as text" in str(remark)


def test_the_checksum_notices_other_questions_and_accepts_those_of_earlier_releases(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    first, same, other = (
        render(tokenizer, job(tmp_path, {**ROW, "prompt": question}, systemPrompt=system)).checksum
        for question, system in (("12+9=", "Today is Monday."), ("12+9=", "Today is Tuesday."), ("9+12=", None))
    )
    assert first == same != other
    assert first[:64] == other[:64], "what earlier releases recorded"


def test_over_long_prompts_are_dropped_and_counted(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    rows = [{"prompt": "x" * length, "answer": "1"} for length in (1, 9, 10, 5)]
    prompts = render(tokenizer, job(tmp_path, *rows, useChatTemplate=False, maxPromptTokens=10))
    assert prompts.num_dropped == 1  # ten characters and the <s>
    assert [len(prompt.token_ids) for prompt in prompts.prompts] == [2, 10, 6]
    assert [prompt.id for prompt in prompts.prompts] == ["1", "2", "4"]


def test_a_token_that_the_model_does_not_know_is_named(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    prompts = render(tokenizer, job(tmp_path, {"prompt": "a}b", "answer": "1"}, useChatTemplate=False))
    largest = tokenizer.convert_tokens_to_ids("}")
    check_tokens([prompts], tokenizer, num_vocab=largest + 1)
    with pytest.raises(ValueError, match=rf"path: prompts contain the token '}}' with the ID {largest}, .*resize"):
        check_tokens([prompts], tokenizer, num_vocab=largest)


def test_a_data_set_smaller_than_an_iteration_is_refused_before_anything_is_loaded(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    spec = job(tmp_path, ROW, {**ROW, "prompt": "1" * 40}, maxPromptTokens=30)
    assert len(render(tokenizer, spec).prompts) == 1
    larger = spec.model_copy(update={"algorithm": spec.algorithm.model_copy(update={"prompts_per_iteration": 2})})
    with pytest.raises(ValueError, match=r"promptsPerIteration: 2 is more than the 1 prompt of .*\(skipped: 1 longer"):
        render(tokenizer, larger)


def test_evaluation_prompts_are_rendered_as_training_prompts_and_left_out_of_training(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    spec = job(tmp_path, ROW, {**ROW, "id": "b", "prompt": "3+4="}, promptTemplate="{prompt}?", systemPrompt="Add.")
    held_out = [{"q": "12+9=", "z": 21}, {"q": "5+5=", "z": 10}, {"q": "12+9=", "z": 21}]
    evaluation = {"name": "held-out", "path": write(tmp_path / "e.jsonl", held_out), "promptField": "q"}
    spec = JobSpec.model_validate(
        {**spec.model_dump(), "evaluation": {"datasets": [{**evaluation, "answerField": "z"}]}}
    )
    train, evaluations = load_prompts(spec, tokenizer)
    assert ([prompt.question for prompt in train.prompts], remarks(train, evaluations)) == (["3+4="], [])
    train, evaluations = load_prompts(spec, tokenizer, RunPins(left_out=()))
    assert text(tokenizer, evaluations["held-out"], 1) == "<s>[system]Add.[user]5+5=?[assistant]"
    assert overlap(train, evaluations["held-out"]) == 2
    assert overlap(evaluations["held-out"], train) == 1
    assert list(map(str, remarks(train, evaluations))) == ["2 of 3 prompts of held-out are also in the training set"]
    too_long = replace(train, num_dropped=2)
    assert list(map(str, remarks(too_long, {}))) == [
        "2 prompts of the training set exceed dataset.maxPromptTokens and are left out"
    ]


def with_evaluation(spec: JobSpec, path: str, **dataset: Any) -> JobSpec:
    return JobSpec.model_validate(
        {**spec.model_dump(), "evaluation": {"datasets": [{"name": "held-out", "path": path, **dataset}]}}
    )


def test_an_evaluation_set_that_lacks_the_templates_column_is_refused(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    spec = job(tmp_path, {**ROW, "topic": "sums"}, promptTemplate="{topic}: {prompt}")
    path = write(tmp_path / "e.jsonl", [ROW])
    with pytest.raises(ValueError, match=r"promptTemplate: 'topic' is not a column of .*e\.jsonl; it has: id, prompt"):
        load_prompts(with_evaluation(spec, path), tokenizer)
    with pytest.raises(ValueError, match=r"spec\.evaluation\.datasets\[0\]\.answerField: 'z' is not a column"):
        load_prompts(with_evaluation(spec, path, answerField="z"), tokenizer)


def fault(tokenizer: PreTrainedTokenizerFast, spec: JobSpec) -> str:
    with pytest.raises(ValueError) as caught:
        render(tokenizer, spec)
    return str(caught.value).replace(spec.dataset.path, "PATH")


@pytest.mark.parametrize(
    ("dataset", "message"),
    [
        (
            {"promptField": "pomptx"},
            "spec.dataset.promptField: 'pomptx' is not a column of PATH; it has: id, prompt, answer",
        ),
        ({"answerField": "z"}, "spec.dataset.answerField: 'z' is not a column of PATH"),
        ({"idField": "uid"}, "spec.dataset.idField: 'uid' is not a column of PATH"),
        (
            {"promptTemplate": "{promt}"},
            "spec.dataset.promptTemplate: '{promt}' contains no column of PATH; write {prompt}",
        ),
        ({"promptTemplate": "{prompt} {id.x}"}, "{id.x} is not an entry of the objects in column 'id'"),
        ({"promptTemplate": "{prompt} {answer}"}, "reveals the answer; remove {answer}"),
        (
            {"maxPromptTokens": 3},
            "spec.dataset.maxPromptTokens: 3 is less than the shortest prompt of PATH; raise it to 23",
        ),
        (
            {"chat_template": "<s>{{ messages[0].text }}="},
            "spec.model.chatTemplate: the chat template leaves out the question",
        ),
        (
            {"systemPrompt": "Add.", "chat_template": NO_SYSTEM},
            "spec.dataset.systemPrompt: the chat template ignores system messages",
        ),
    ],
)
def test_invalid_spec_names_the_field_and_the_fix(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, dataset: dict[str, Any], message: str
) -> None:
    assert message in fault(tokenizer, job(tmp_path, ROW, **dataset))


@pytest.mark.parametrize(
    ("row", "dataset", "message"),
    [
        (
            ROW,
            {"idField": "id"},
            "spec.dataset.idField: rows 1 and 2 of PATH both have the ID 'a' in column 'id'; make it unique",
        ),
        ({**ROW, "prompt": " "}, {}, "PATH: row 2, column 'prompt' is empty"),
        (
            {**ROW, "answer": "a \ud83d"},
            {},
            "PATH: row 2, column 'answer' contains half a character, \\ud83d; remove it, or restore the whole text",
        ),
        (
            {**ROW, "prompt": [{"role": "user", "content": "\ud83d"}]},
            {},
            "PATH: row 2, column 'prompt' contains half a character",
        ),
        ({**ROW, "prompt": []}, {}, "PATH: row 2, column 'prompt' contains no message"),
        (
            {**ROW, "prompt": [{"role": "user", "content": "9+12"}, {"role": "assistant", "content": "21"}]},
            {},
            "PATH: row 2, column 'prompt' ends with an assistant message",
        ),
        (
            {**ROW, "prompt": [{"role": "user"}]},
            {},
            "PATH: row 2, column 'prompt' contains {'role': 'user'}; write messages as",
        ),
        (
            CHAT_ROW,
            {"useChatTemplate": False},
            "PATH: row 2 contains chat messages, which need a chat template; set spec.model.chatTemplate, or remove",
        ),
        (CHAT_ROW, {}, "spec.model.chatTemplate: the chat template rejects the messages (no tools)"),
    ],
)
def test_invalid_row_is_reported_with_its_number(
    tokenizer: PreTrainedTokenizerFast,
    tmp_path: Path,
    row: dict[str, Any],
    dataset: dict[str, Any],
    message: str,
) -> None:
    assert message in fault(tokenizer, job(tmp_path, ROW, row, **dataset))


def test_a_misspelt_column_in_the_template_is_refused(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    row = {"prompt": "1+1", "source": "book", "answer": 2}
    with pytest.raises(ValueError, match=r"promptTemplate: \{sorce\} is not a column of .*; write \{source\}$"):
        render(tokenizer, job(tmp_path, row, useChatTemplate=False, promptTemplate="{prompt} ({sorce})"))


def changed(spec: JobSpec, **model: Any) -> JobSpec:
    return spec.model_copy(update={"model": spec.model.model_copy(update=model)})


def test_ids_order_and_checksum_are_those_of_release_0_2_0(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    """The values were computed by that release. The first rows are all too long, and later ones near the limit."""
    rows = [
        {"prompt": f"{index}é" + "x" * (99 if index < 300 else index % 60), "topic": index / 4, "answer": index / 2}
        for index in range(900)
    ]
    rows[400]["prompt"] = [{"role": "user", "content": "a<s>", "weight": 1}]
    prompts = render(tokenizer, job(tmp_path, *rows, promptTemplate="{topic}: {prompt}", maxPromptTokens=70))
    drawn = PromptOrder(num_prompts=len(prompts.prompts), seed=1).draw(4)
    assert (prompts.num_dropped, [prompts.prompts[at].id for at in drawn]) == (487, ["624", "566", "302", "701"])
    assert prompts.checksum == (
        "204fad0220b9f99b15adceda851c786299e630fe94efbe9f326219606866c2f2"
        "8c6fffc9bbb99b787473f38e98d51cb72fb7ea58828a73acda73ae7c7d127eed"
    )


def test_a_run_of_an_earlier_release_continues_with_answers_that_it_misread(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    run = RunDirectory(tmp_path / ".run")

    def loaded(path: Path, **row: str) -> PromptSet:
        spec = job(tmp_path, {**ROW, **row}).model_copy(update={"dataset": DatasetSpec(path=str(path))})
        return with_former_checksum(spec, run, render(tokenizer, spec), tokenizer, NEW_RUN)

    recorded = loaded(tmp_path, answer="110").checksum
    assert not loaded(tmp_path, answer="0110").continues(recorded)
    run.checkpoint(1).mkdir(parents=True)
    (run.checkpoint(1) / "loop.json").write_text(json.dumps({"format": 1, "dataChecksum": recorded}))
    assert loaded(tmp_path, answer="0110").continues(recorded)
    assert not loaded(tmp_path, answer="0110", prompt="Other").continues(recorded)
    assert not loaded(tmp_path / "train.jsonl", answer="0110").continues(recorded)


@pytest.fixture
def tokenised(tokenizer: PreTrainedTokenizerFast, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The texts that the tokenizer gets."""
    texts, call = [], type(tokenizer).__call__

    def counting(self: Any, text: Any, **options: Any) -> Any:
        texts.extend([text] if isinstance(text, str) else text)
        return call(self, text, **options)

    monkeypatch.setattr(type(tokenizer), "__call__", counting)
    return texts


def test_short_prompts_are_only_tokenised_when_they_are_drawn(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, tokenised: list[str]
) -> None:
    spec = job(tmp_path, *({"prompt": f"{index}+1=", "answer": index + 1} for index in range(1000)))
    prompts = render(tokenizer, spec)
    check_tokens([prompts], tokenizer, num_vocab=len(tokenizer))
    assert (remarks(prompts, {}), len(prompts.checksum), len(tokenised)) == ([], 128, 1)
    assert [prompt.answer for prompt in (*prompts.prompts[7:9], prompts.prompts[-1])] == ["8", "9", "1000"]
    assert len(tokenised) == 4


def test_a_huge_prompt_is_dropped_after_its_start(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, tokenised: list[str]
) -> None:
    prompts = render(tokenizer, job(tmp_path, {**ROW, "prompt": "word " * 10**6}, ROW, maxPromptTokens=100))
    assert (prompts.num_dropped, [prompt.id for prompt in prompts.prompts]) == (1, ["2"])
    assert sum(map(len, tokenised)) < 10_000


@pytest.mark.parametrize(
    "template", [CHAT, "{{ messages[-1].content * 3 }}", "{{ messages[-1].content | tojson(ensure_ascii=true) }}"]
)
def test_exactly_the_prompts_within_the_limit_are_kept(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, template: str
) -> None:
    tokenizer.backend_tokenizer.normalizer = normalizers.NFKC()
    questions = [word * count for word in ("a ", '"', "\ufdfa", "<s>", "12 ") for count in range(1, 40)]
    rows = [{"prompt": question, "answer": 1} for question in questions]
    rows += [{**row, "prompt": [{"role": "user", "content": row["prompt"]}] * 2} for row in rows]
    whole, kept = (
        render(tokenizer, job(tmp_path, *rows, chat_template=template, maxPromptTokens=limit)) for limit in (9999, 70)
    )
    assert list(kept.prompts) == [prompt for prompt in whole.prompts if len(prompt.token_ids) <= 70]


def test_a_token_that_the_model_does_not_know_is_found_in_any_row(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    tokenizer.add_tokens(["<tool>"])
    check_tokens([render(tokenizer, job(tmp_path, ROW, ROW))], tokenizer, num_vocab=len(tokenizer) - 1)
    prompts = render(tokenizer, job(tmp_path, ROW, ROW, {**ROW, "prompt": "a<tool>"}))
    with pytest.raises(ValueError, match="the token '<tool>'"):
        check_tokens([prompts], tokenizer, num_vocab=len(tokenizer) - 1)


def test_a_prompt_has_its_row_and_source(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    row = {**ROW, "answer": {"target": 10, "numbers": [2, 5]}, "level": 3}
    spec = job(tmp_path, row)
    training, evaluation = load_prompts(
        with_evaluation(spec, write(tmp_path / "e.jsonl", [row | {"prompt": "1"}])), tokenizer
    )
    assert (training.prompts[0].answer, training.prompts[0].row) == (row["answer"], row)
    assert (training.prompts[0].source, evaluation["held-out"].prompts[0].source) == ("", "held-out")
    assert "the reward math cannot judge an answer that is an object" in str(remarks(training, {})[0])


def test_objects_as_answers_are_refused_only_if_the_reward_can_judge_no_row(tmp_path: Path) -> None:
    with_object = {**ROW, "answer": {"target": 10}}
    (error,) = refusals(check_files(job(tmp_path, with_object)))
    assert (error.field, "answer.NAME" in error.fix) == ("spec.dataset.answerField", True)
    (warning,) = check_files(job(tmp_path, with_object, {**ROW, "prompt": "2+2="}))
    assert ("cannot judge an answer" in str(warning), refusals([warning])) == (True, [])


def test_a_few_empty_answers_are_left_out_and_counted(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    spec = job(tmp_path, ROW, {**ROW, "answer": None}, {**ROW, "answer": False}, {"prompt": "", "answer": []})
    prompts = render(tokenizer, spec)
    assert [(prompt.id, prompt.answer) for prompt in prompts.prompts] == [("1", "21"), ("3", False)]
    (remark,) = remarks(prompts, {})
    assert check_files(spec) == [remark]
    assert str(remark).startswith("spec.dataset.answerField: 2 rows are left out")
    assert f"{spec.dataset.path}: row 2" in str(remark)
    mostly = job(tmp_path, ROW, {**ROW, "answer": ""}, {**ROW, "answer": None})
    assert "PATH: row 2, column 'answer' is empty, as in 2 of 3 rows" in fault(tokenizer, mostly)


def test_held_out_questions_are_not_trained_on(tokenizer: PreTrainedTokenizerFast, tmp_path: Path) -> None:
    spec = job(tmp_path, *[{"prompt": f"{index}+1=", "answer": index + 1} for index in range(50)] * 2)
    training, evaluation = load_prompts(with_evaluation(spec, spec.dataset.path, holdOut=10), tokenizer)
    held_out, trained = ({prompt.text for prompt in each.prompts} for each in (evaluation["held-out"], training))
    assert (len(held_out), len(trained), len(training.prompts), held_out & trained) == (10, 40, 80, set())
    numbers = [int(prompt.id) for prompt in evaluation["held-out"].prompts]
    assert numbers == [6, 16, 22, 39, 43, 54, 64, 80, 90, 98], "runs depend on this choice"
    assert remarks(training, evaluation) == []
    with pytest.raises(ValueError, match=r"0 prompts of .*\(skipped: 100 held out\); lower holdOut"):
        check_files(with_evaluation(spec, spec.dataset.path, holdOut=100))


@pytest.mark.parametrize(
    ("placeholder", "value", "shown"),
    [
        ("{c}", [r"\pi", "7"], "\\pi\n7"),
        ("{c}", [2, 5.5], "[2, 5.5]"),
        ("{c:A}", ["x", 7], "A. x\nB. 7"),
        ("{c:0}", ["x", "y"], "0. x\n1. y"),
        ("{c:1}", ["x", "y"], "1. x\n2. y"),
        ("{c}", {"text": ["x", "y"], "label": ["A", "B"]}, "A. x\nB. y"),
        ("{c}", {"B": "y", "A": "x", "C": None}, "A. x\nB. y"),
        ("{c}", [{"label": "A", "text": "x"}, {"label": "B", "text": "y"}], "A. x\nB. y"),
        ("{c:A}", "['x', 'y']", "A. x\nB. y"),
        ("{c:1}", '["x","y"]', "1. x\n2. y"),
        ("{c}", "['x', 'y']", "['x', 'y']"),
        ("{c}", {"n": 1}, '{"n": 1}'),
    ],
)
def test_templates_take_lists(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, placeholder: str, value: Any, shown: str
) -> None:
    spec = job(tmp_path, {**ROW, "c": value}, useChatTemplate=False, promptTemplate=placeholder)
    assert render(tokenizer, spec).prompts[0].text == shown


def test_a_template_does_not_reveal_the_object_with_the_answer(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    spec = job(tmp_path, {"prompt": "1", "r": {"truth": 1}}, answerField="r.truth", promptTemplate="{prompt}{r}")
    assert "reveals the answer; remove {r}" in fault(tokenizer, spec)


@pytest.mark.parametrize("is_chat", [True, False])
@pytest.mark.parametrize("system", [None, "Add.", "<s>Add."])
@pytest.mark.parametrize("template", ["{prompt}", "<s>{prompt}"])
def test_a_prompt_has_one_bos_whoever_writes_it(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, is_chat: bool, system: str | None, template: str
) -> None:
    spec = job(tmp_path, ROW, useChatTemplate=is_chat, systemPrompt=system, promptTemplate=template)
    assert [at for at, token in enumerate(render(tokenizer, spec).prompts[0].token_ids) if token == 1] == [0]


@pytest.mark.parametrize(
    ("dataset", "says"),
    [
        ({"promptTemplate": r"{prompt} \boxed{{}}"}, "promptTemplate: {{}} has doubled braces"),
        ({"systemPrompt": r"\boxed{{answer}}"}, "systemPrompt: {{answer}} has doubled braces"),
        ({"promptTemplate": "{prompt} { prompt }"}, "as it is written; write {prompt}"),
        ({"systemPrompt": "Solve {prompt}"}, "systemPrompt: {prompt} is not replaced"),
        ({"systemPrompt": "End with <a>{answer}</a>"}, None),
        ({"promptTemplate": "{context} {prompt}"}, "{context} is not a column of"),
        ({"promptTemplate": r"{prompt} \boxed{\frac{one}{two^{big}}}"}, None),
    ],
)
def test_braces_that_would_reach_the_model_are_warned_about(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path, dataset: dict[str, str], says: str | None
) -> None:
    spec = job(tmp_path, ROW, **dataset)
    assert remarks(render(tokenizer, spec), {}) == check_files(spec)
    assert [says in str(warning) for warning in check_files(spec)] == ([True] if says else [])


def test_variables_of_the_job_and_of_a_row_reach_the_chat_template(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    rows_with_variables = [
        {**ROW, "chat_template_kwargs": each} for each in ({"enable_thinking": True}, '{"enable_thinking": 7}')
    ]
    spec = job(tmp_path, ROW, *rows_with_variables, chat_template="{{ messages[-1].content }}{{ enable_thinking }}")
    prompts = render(tokenizer, changed(spec, chat_template_kwargs={"enable_thinking": False, "thinks": False}))
    assert [prompt.text for prompt in prompts.prompts] == ["12+9=False", "12+9=True", "12+9=7"]
    assert list(map(str, remarks(prompts, {}))) == [
        "spec.model.chatTemplateKwargs: thinks has no effect, because the chat template does not use it"
    ]
    assert "tokenize is not a variable" in fault(tokenizer, changed(spec, chat_template_kwargs={"tokenize": True}))
    (warning,) = check_files(job(tmp_path, {**ROW, "enable_thinking": False}))
    assert "set spec.model.chatTemplateKwargs" in str(warning)


def test_the_checks_render_prompts_if_asked_to_and_the_tokenizer_is_here(
    tokenizer: PreTrainedTokenizerFast, tmp_path: Path
) -> None:
    tokenizer.save_pretrained(tmp_path / "model")
    spec = changed(job(tmp_path, ROW, maxPromptTokens=3), path=str(tmp_path / "model"))
    assert check_files(spec) == check_files(changed(spec, path="org/model"), renders=True) == []
    with pytest.raises(ValueError, match="maxPromptTokens: 3 is less than the shortest prompt"):
        check_files(spec, renders=True)
    with pytest.raises(ValueError, match="row 1 contains chat messages, which need a chat template"):
        check_files(job(tmp_path, CHAT_ROW, useChatTemplate=False))


def test_a_template_without_the_question_is_warned_about(tmp_path: Path) -> None:
    (warning,) = check_files(job(tmp_path, {**ROW, "body": "Ida has 9."}, promptTemplate="{body}"))
    assert "does not see the questions in column 'prompt'; add {prompt}" in str(warning)


def test_choices_as_numpy_prints_them_are_not_joined_into_one(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="is not a list"):
        check_files(job(tmp_path, {**ROW, "c": "['x' 'y']"}, promptTemplate="{prompt} {c:A}"))


@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_the_header_of_a_table_that_was_appended_is_named(tmp_path: Path, mark: str) -> None:
    (tmp_path / "a.csv").write_text(f"{mark}Prompt,Answer\nWhat follows a question?,answer\n" * 2, encoding="utf-8")
    (warning,) = check_files(job(tmp_path, path=str(tmp_path / "a.csv")))
    assert "a.csv: row 2 repeats the header" in str(warning)


def test_the_text_of_special_tokens_does_not_hide_a_long_prompt(tmp_path: Path) -> None:
    backend = Tokenizer(models.WordLevel({"<unk>": 0, "<s>": 1}, unk_token="<unk>"))
    backend.pre_tokenizer = pre_tokenizers.WhitespaceSplit()
    words = PreTrainedTokenizerFast(tokenizer_object=backend, bos_token="<s>", unk_token="<unk>")
    prompts = render(words, job(tmp_path, ROW, {**ROW, "prompt": "a<s>b<s>c " * 20}, maxPromptTokens=60))
    assert prompts.num_dropped == 1
