"""Which rows `sft` trains on, as which tokens, and what `gvm validate` says about them."""

import asyncio
import json
from collections import Counter

import pytest
from worked_examples import chat, examples_of, said, spec_of, spelled, tokenizer_with, write

from gvm_api.errors import SpecProblem
from gvm_checks.dry_run.findings import Request
from gvm_checks.dry_run.sft import try_sft

HELD_OUT = {"spec/evaluation/datasets": [{"name": "test", "path": "test.jsonl"}]}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("template", "prompt", "response", "tokens"),
    [
        (None, "q", " 7", "Ġ7 <eos>"),
        (chat("{{ m.content }}</think>"), "q", "7", "7 </think> <turn>"),
        (None, "q ", 7, "7 <eos>"),
        (None, "q", "7<eos>\n", "7 <eos>"),
        (None, "q", "<eos>7", "< e o s > 7 <eos>"),
        (chat(), "q", [said("assistant", "7")], "7 <turn>"),
        (chat(), "q", json.dumps([said("assistant", "7")]), "7 <turn>"),
        (chat(), [said("user", "q"), said("assistant", "It is")], " 7", "Ġ7 <turn>"),
        (chat(" {{ m.content }}"), "q", "7", "Ġ7 <turn>"),
        (chat(opening="a:<think>\n"), "q", "<think>\nx</think>7", "x </think> 7 <turn>"),
        (chat("{{ m.content.split('x')[-1] }}"), "q", "<think>x</think>7", "<think> x </think> 7 <turn>"),
        (
            chat("{{ '' if '</think>' in m.content else '-' }}{{ m.content }}"),
            "q",
            "<think></think>7",
            "<think> </think> 7 <turn>",
        ),
    ],
)
def test_a_response_has_the_tokens_that_the_model_should_sample(template, prompt, response, tokens):
    (example,) = examples_of([{"prompt": prompt, "response": response}], template=template)
    assert tokenizer_with().convert_ids_to_tokens(example.responses[0].tolist()) == tokens.split()


def test_held_out_questions_stay_out_however_they_are_written():
    write("test.jsonl", [{"prompt": "a b", "answer": "1"}])
    prompts = ["a b", " a  b\n", [said("system", "Be brief."), said("user", "a b")], "a c"]
    examples = examples_of([{"prompt": prompt, "response": "1"} for prompt in prompts], HELD_OUT, chat())
    assert [example.row.problem.number for example in examples] == [4]
    assert list(map(str, examples.warnings)) == [
        "spec.sft: 3 examples left out because the question is in an evaluation set (sft.jsonl: row 1, row 2, row 3)"
    ]


def test_a_held_out_question_is_found_in_any_message_but_a_short_one_not_in_a_response():
    robe = "A robe takes 2 bolts of blue fiber. How many bolts do 3 robes take?"
    write("test.jsonl", [{"prompt": prompt, "answer": "1"} for prompt in (robe, "3 1 2")])
    asked, reply = said("user", "q"), said("assistant", "1")
    rows = [
        [said("system", f"Example: {robe} Answer: 6"), asked, reply],
        [asked, said("assistant", f"{robe} Multiply that by 3.")],
        [asked, reply | {"thinking": f"It is like this: {robe}"}],
        [asked, said("assistant", "3 1 2")],
    ]
    assert [example.row.problem.number for example in examples_of(rows, HELD_OUT, chat())] == [4]


def test_each_source_gives_its_rows_with_a_response_in_its_own_template_without_those_held_out():
    write("a.jsonl", [{"prompt": "a", "answer": "1", "response": "1"}, {"prompt": "c", "answer": "1"}])
    write("b.jsonl", [{"prompt": prompt, "answer": "1", "response": "1"} for prompt in "hb"])
    sources = [
        {"name": name, "path": f"{name}.jsonl", "promptTemplate": name + " {prompt}"} for name in ("a", "b", "train")
    ]
    held_out = [{"name": "b", "path": "b.jsonl", "limit": 1, "holdOut": 1}]
    changes = {"spec/sft/dataset": None, "spec/dataset": {"sources": sources}, "spec/evaluation/datasets": held_out}
    examples = examples_of([], changes)
    assert sorted(spelled(examples)) == ["a a⟦1<eos>⟧", "b b⟦1<eos>⟧"]
    assert not examples.warnings


def test_every_example_is_used_equally_often():
    examples = examples_of([{"prompt": str(n), "response": "1"} for n in range(5)], {"spec/sft/batchSize": 3})
    assert [*Counter(s.prompt_token_ids for batch in examples.batches() for s in batch).values()] == [12] * 5


@pytest.mark.parametrize(
    ("row", "changes", "message"),
    [
        ({"solution": "1"}, {}, "spec.sft.responseField: 'response' is not a column of sft.jsonl"),
        ({"response": " "}, {}, "in every row, 'response' is empty"),
        ({"response": ["1", "2"]}, {}, "row 1, column 'response' contains a list"),
        ({"response": "1"}, {"spec/sft/batchSize": 2}, "spec.sft.batchSize: 2 is more than the 1 usable example"),
        ({"response": "12"}, {"spec/rollout/maxResponseTokens": 2}, "exceeding rollout.maxResponseTokens"),
    ],
)
def test_unusable_examples_are_refused_with_the_cause(row, changes, message):
    with pytest.raises(ValueError, match=message):
        examples_of([{"prompt": "q"} | row], changes)


@pytest.mark.parametrize("has_tokenizer", [True, False])
def test_validate_names_the_rows(has_tokenizer):
    pairs = [("123", "123"), ("2", "3"), ("1234", "1234"), ("", "1"), ("1;2", "1;2"), ("5", None)]
    rows = [{"prompt": "q", "response": response, "answer": answer} for response, answer in pairs]
    spec, findings = spec_of(rows, {"spec/rollout": {"maxResponseTokens": 4, "stop": [";"]}}), []
    request = Request(spec=spec, runs_here=True, has_code=True, calls_services=False)
    asyncio.run(try_sft(request, tokenizer_with() if has_tokenizer else None, ["reward"], findings.append))
    by_tokens = {
        "1 example rejected by the reward (sft.jsonl: row 2)",
        "1 example left out for exceeding rollout.maxResponseTokens, 4 with the end token (sft.jsonl: row 3)",
        "1 example left out because text follows ';', where sampling ends (sft.jsonl: row 5)",
    }
    assert {finding.reason for finding in findings if isinstance(finding, SpecProblem)} == {
        "1 example left out because the response is empty (sft.jsonl: row 4)",
        *(by_tokens if has_tokenizer else ["2 examples rejected by the reward (sft.jsonl: row 2, row 5)"]),
    }


@pytest.mark.parametrize("has_tokenizer", [True, False])
def test_validate_says_what_limits_the_examples(has_tokenizer):
    spec, findings = spec_of([{"prompt": str(n), "response": "1"} for n in range(8)], {"spec/sft/steps": 2}), []
    request = Request(spec=spec, runs_here=True, has_code=True, calls_services=False)
    asyncio.run(try_sft(request, tokenizer_with() if has_tokenizer else None, ["reward"], findings.append))
    assert [finding.text for finding in findings[-2:]] == [
        "spec.sft trains on 2 examples (limited by steps × batchSize)",
        "the reward on the examples of spec.sft, of which it could judge none",
    ]
