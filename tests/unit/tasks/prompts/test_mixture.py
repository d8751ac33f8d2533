"""Several sources: their shares, their own settings, and evaluation sets that belong to them."""

import json
from collections import Counter
from pathlib import Path

import pytest
from tokenizers import Regex, Tokenizer, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.mixture import largest_draw, prompt_order

PARTS = {"acceptBy": "number", "parts": [{"name": "number"}, {"name": "word", "type": "exact"}]}


def job(sources, *, considered=4, evaluation=(), reward=PARTS, **dataset):
    return JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"sources": sources, **dataset},
            "reward": reward,
            "algorithm": {"promptsPerIteration": considered, "updatesPerIteration": 1},
            "evaluation": {"datasets": evaluation},
        }
    )


def weighted(*weights, **dataset):
    return job([{"name": f"s{at}", "path": "x", "weight": weight} for at, weight in enumerate(weights)], **dataset)


@pytest.fixture(scope="module")
def tokenizer():
    backend = Tokenizer(models.WordLevel({chr(code): code for code in range(128)}, unk_token="?"))
    backend.pre_tokenizer = pre_tokenizers.Split(Regex(r"[\s\S]"), "isolated")
    return PreTrainedTokenizerFast(tokenizer_object=backend)


@pytest.fixture
def sources(tmp_path):
    (tmp_path / "sums.jsonl").write_text("\n".join(json.dumps({"prompt": f"{n}+1", "answer": n + 1}) for n in range(6)))
    (tmp_path / "words.csv").write_text(
        "word,answer\n" + "".join(f"{word},{word[::-1]}\n" for word in ("ab", "cd", "ef"))
    )
    words = {"promptField": "word", "promptTemplate": "Reverse {prompt}", "rewards": ["word"]}
    return [
        {"name": "sums", "path": str(tmp_path / "sums.jsonl"), "weight": 3},
        {"name": "words", "path": str(tmp_path / "words.csv"), **words},
    ]


def test_sources_alternate_by_their_weights():
    order = prompt_order(weighted(3, 1, shuffle=False), [10, 10])
    assert [order.draw(4), order.draw(4)] == [[0, 1, 10, 2], [3, 4, 11, 5]]


@pytest.mark.parametrize("weights", [(1,), (1, 1, 1), (0.1, 0.2, 0.7), (100, 1), (5, 0.01, 3, 2, 7), (1e-300, 1)])
@pytest.mark.parametrize("num", [1, 7, 10])
def test_every_draw_and_all_together_have_the_shares_and_each_source_has_its_own_epochs(weights, num):
    order, totals = prompt_order(weighted(*weights), [10] * len(weights)), Counter()
    for iteration in range(1, 200):
        drawn = order.draw(num)
        totals.update(drawn)
        assert len(set(drawn)) == len(drawn) == num
        for at, weight in enumerate(weights):
            share, visits = num * weight / sum(weights), [totals[index] for index in range(10 * at, 10 * at + 10)]
            assert abs(sum(index // 10 == at for index in drawn) - share) < 1 - 1e-9
            assert abs(sum(visits) - iteration * share) < 1.5
            assert max(visits) - min(visits) <= 1


def test_the_source_that_runs_out_first_limits_a_draw():
    assert largest_draw(weighted(3, 1), [100, 5]) == 20
    assert len(set(prompt_order(weighted(3, 1), [100, 5]).draw(20))) == 20


def test_sources_of_equal_size_are_shuffled_differently():
    drawn = prompt_order(weighted(1, 1), [50, 50]).draw(20)
    assert {index for index in drawn if index < 50} != {index - 50 for index in drawn if index >= 50}


def test_an_order_continues_from_its_state():
    spec = weighted(0.1, 0.25, 0.65)
    order = prompt_order(spec, [3, 5, 9])
    for _ in range(20):
        resumed = prompt_order(spec, [3, 5, 9], json.loads(json.dumps(order.state())))
        assert resumed.draw(7) == order.draw(7)


def test_each_source_has_its_own_settings_and_inherits_the_others(sources, tokenizer):
    training, _ = load_prompts(job(sources, systemPrompt="Go.", limit=5), tokenizer)
    assert training.sizes == [5, 3]
    assert [(p.id, p.source, p.text, p.answer, tuple(p.rewards)) for p in training.prompts[4:6]] == [
        ("sums/5", "sums", "Go.\n\n4+1", "5", ()),
        ("words/1", "words", "Go.\n\nReverse ab", "ba", ("word",)),
    ]


def test_a_change_in_any_source_changes_the_checksum(sources, tokenizer):
    before = load_prompts(job(sources), tokenizer)[0].checksum
    with Path(sources[1]["path"]).open("a") as file:
        file.write("gh,hg\n")
    assert not load_prompts(job(sources), tokenizer)[0].continues(before)


def test_an_evaluation_set_is_rendered_and_judged_like_its_source(sources, tokenizer, tmp_path):
    (other := tmp_path / "other.jsonl").write_text('{"prompt": "xy", "answer": "yx"}')
    sets = [
        {"name": "held", "path": sources[1]["path"], "promptField": "word", "holdOut": 1},
        {"name": "words", "path": str(other)},
        {"name": "named", "path": str(other), "source": "words", "rewards": ["number"]},
        {"name": "alone", "path": str(other)},
    ]
    training, held_out = load_prompts(job(sources, evaluation=sets, promptTemplate="Q: {prompt}"), tokenizer)
    (held,), *others = (each.prompts for each in held_out.values())
    assert (training.sizes, held.text[:8], held.rewards) == ([6, 2], "Reverse ", ("word",))
    assert held.text not in [prompt.text for prompt in training.prompts]
    assert [(prompt.id, prompt.text, prompt.rewards) for (prompt,) in others] == [
        ("1", "Reverse xy", ("word",)),
        ("1", "Reverse xy", ("number",)),
        ("1", "Q: xy", ("number",)),
    ]


def test_a_source_that_is_smaller_than_its_share_is_refused(sources):
    assert check_files(job(sources, considered=8)) == []
    with pytest.raises(
        ValueError, match=r"^spec\.dataset\.sources\[0\]\.weight: takes 7 .* the 6 prompts .*promptsPerIteration=8"
    ):
        check_files(job(sources, considered=9))


def test_a_fault_names_its_source(sources):
    with pytest.raises(ValueError, match=r"^spec\.dataset\.sources\[1\]\.answerField: 'label' is not a column"):
        check_files(job([sources[0], sources[1] | {"answerField": "label"}]))


def test_rows_need_no_answers_if_their_reward_needs_none(sources, tokenizer):
    spec = job(sources[:1], answerField="", reward={"type": "python", "function": "a:b"})
    assert [prompt.answer for prompt in load_prompts(spec, tokenizer)[0].prompts] == [""] * 6
    with pytest.raises(ValueError, match=r"^spec\.dataset\.sources\[0\]\.answerField: is empty, but the reward needs"):
        check_files(job(sources, answerField=""))
