"""Sample rows include the plan's estimates, and the preview covers all difficulties and outcomes."""

import json
import random
from dataclasses import replace
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from cluster_in_memory import new_job
from drawn_samples import named, rollout_of
from featured_records import MESSAGES
from typer.testing import CliRunner

from gvm_allocator.live.run_record import RunRecord
from gvm_cli.main import app
from gvm_cli.records.sample_query import Query
from gvm_cli.records.samples import count, find
from gvm_cli.report.samples import sample_card
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, Outcome, Prompt, Rollout
from gvm_trainer.records.run_writer import Records
from gvm_trainer.records.sample_rows import preview_rows, sample_rows, write_parquet


def sample(prompt_id: str, index: int, outcome: Outcome, text: str = "4") -> Rollout:
    return rollout_of(outcome, prompt_id, index, token_ids=(7, 8), logprobs=(-0.5, -0.25), text=text, policy_version=3)


def group(name: str, accept_rate: float, samples: list[Rollout]) -> Group:
    return Group(
        prompt=Prompt(id=name, text=f"{name}?", token_ids=(1,), answer="4"),
        rollouts=tuple(samples),
        accept_rate=accept_rate,
        grad_norm=10.0 * (1 - accept_rate),
    )


def test_a_gradient_norm_that_was_not_estimated_is_null() -> None:
    unmeasured = replace(group("a", 0.9, [sample("a", 0, "accepted")]), grad_norm=float("nan"))
    assert sample_rows(5, [unmeasured])[0]["grad_norm"] is None


def test_a_row_holds_its_prompt_s_acceptance_rate_gradient_norm_and_sample_size() -> None:
    two = group("a", 0.9, [sample("a", 0, "accepted"), sample("a", 1, "timeout")])
    rows = sample_rows(5, [two, group("b", 0.1, [sample("b", 0, "rejected")])])
    columns = [
        (r["iteration"], r["prompt_id"], r["accept_rate"], round(r["grad_norm"], 6), r["sample_size"]) for r in rows
    ]
    assert columns == [(5, "a", 0.9, 1.0, 2), (5, "a", 0.9, 1.0, 2), (5, "b", 0.1, 9.0, 1)]
    assert [r["reward"] for r in rows] == [1.0, None, 0.0]


def test_preview_spans_all_difficulties_and_shows_each_outcome_first() -> None:
    rates = {f"p{i}": i / 99 for i in range(100)}
    outcomes: list[Outcome] = ["rejected", "rejected", "rejected", "accepted", "timeout"]
    groups = [group(i, p, [sample(i, k, outcome) for k, outcome in enumerate(outcomes)]) for i, p in rates.items()]
    shown = preview_rows(groups)
    assert len(shown) == 48
    seen = list(dict.fromkeys(row["accept_rate"] for row in shown))
    assert (len(seen), seen[0], seen[-1]) == (16, 0.0, 1.0)
    assert seen == sorted(seen)
    assert {row["outcome"] for row in shown[:3]} == {"rejected", "accepted", "timeout"}


def test_small_preview_has_all_samples_with_truncated_text_and_no_token_ids() -> None:
    groups = [group("a", 0.5, [sample("a", 0, "accepted", "x" * 5000)]), group("b", 0.5, [])]
    (row,) = preview_rows(groups)
    assert row["completion"] == "x" * 4000 + "…"
    assert "token_ids" not in row
    assert preview_rows([]) == []


def episode(messages: list[dict], name: str = "math/a", **fields) -> Group:
    record = EpisodeRecord(messages=messages, num_turns=2, num_tool_calls=1, **fields)
    rollout = replace(sample(name, 0, "accepted"), episode=record, reward_parts={"right": 1.0}, reward_metrics={"n": 3})
    whole = group(name, 0.5, [rollout])
    return replace(whole, prompt=replace(whole.prompt, source="math"))


def test_preview_keeps_the_start_and_end_of_a_long_episode() -> None:
    (row,) = preview_rows([episode([{"role": "user", "content": str(at)} for at in range(40)])])
    texts = [text for _, text in row["transcript"]]
    assert texts == [*map(str, range(8)), "24 more; gvm samples prints all", *map(str, range(32, 40))]
    assert (row["source"], row["reward_parts"], "messages" in row) == ("math", {"right": 1.0}, False)


def test_gvm_samples_prints_and_finds_the_episodes_that_were_written(tmp_path: Path) -> None:
    (tmp_path / "job.yaml").write_text(json.dumps(new_job("sums")))
    odd = episode([{"role": "tool", "content": 'say "\ud83d"\x1b[2J'}], "math/odd")
    groups = [episode(MESSAGES), odd, group("plain", 0.5, [sample("plain", 0, "rejected")])]
    Records(tmp_path, saves_samples=True).write_samples(1, groups)

    assert RunRecord(tmp_path).samples() is not None, "the live page can send them"

    def printed(*options: str) -> str:
        result = CliRunner().invoke(app, ["samples", str(tmp_path), *options])
        assert result.exit_code == 0, result.exception
        return result.stdout

    assert printed("--search", "<B>5").splitlines()[1:9] == [
        "  right 1  n 3",
        "  prompt      math/a?",
        "  answer      4",
        "  call        add(a=2, b=3)",
        "  tool add    <b>5</b>",
        "  assistant",
        "  | It is",
        "  | 5.",
    ]
    assert '  tool        say "\\ud83d"\\x1b[2J' in printed("--search", 'say "')
    rows = [json.loads(text) for text in printed("--json", "--sort", "p").splitlines()]
    assert [row.get("messages") for row in rows] == [MESSAGES, odd.rollouts[0].episode.messages, None]
    assert (rows[0]["reward_parts"], rows[0]["source"]) == ({"right": 1.0}, "math")
    assert "plain" in printed("--search", "plain")
    assert "plain" not in printed("--source", "math")


def test_the_outcome_error_also_finds_a_sample_that_was_penalised_for_one(tmp_path) -> None:
    messages = {"accepted": "", "rejected": "f raised KeyError", "error": "f returned nan", "timeout": "f took longer"}
    rollouts = [replace(sample("a", at, outcome), message=messages[outcome]) for at, outcome in enumerate(messages)]
    group = Group(prompt=named("a"), rollouts=(*rollouts, sample("a", 4, "rejected")))
    write_parquet(file := tmp_path / "1.parquet", 1, [group])
    rows = find([file], Query(outcome="error"), ("error",))
    assert [row["error"] for row in rows] == ["f raised KeyError", "f returned nan"]


def said(role: str, content: str) -> dict:
    return {"role": role, "content": content}


ADD = {"function": {"name": "add", "description": "Adds.", "parameters": {"properties": {"a": {}, "b": {}}}}}
CONVERSATIONS = [
    {"tools": [ADD], "is_trained": True, "messages": [said("system", "Be exact."), said("user", "Sum?"), *MESSAGES]},
    {"tools": [], "is_trained": False, "messages": [said("user", "Is 5 right?"), said("assistant", "Yes.")]},
]
TRACEBACK = 'File "task.py", line 7\nKeyError: 3'


def with_judge() -> Group:
    return episode([*MESSAGES, said("tool", "late")], conversations=CONVERSATIONS, error=TRACEBACK)


def test_the_terminal_the_report_and_the_preview_show_each_conversation_and_the_traceback(tmp_path: Path) -> None:
    (tmp_path / "job.yaml").write_text(json.dumps(new_job("sums")))
    Records(tmp_path, saves_samples=True).write_samples(1, [with_judge()])
    shown = [
        ("conversation 1 of 2", None),
        ("tools", "add(a, b): Adds."),
        ("system", "Be exact."),
        ("user", "Sum?"),
        ("call", "add(a=2, b=3)"),
        ("tool add", "<b>5</b>"),
        ("assistant", "It is\n5."),
        ("conversation 2 of 2, not trained", None),
        ("user", "Is 5 right?"),
        ("assistant", "Yes."),
        ("tool, not read", "late"),
        ("traceback", TRACEBACK),
    ]
    printed = CliRunner().invoke(app, ["samples", str(tmp_path)]).stdout
    assert " ".join(" ".join(filter(None, part)) for part in shown).split() == printed.replace("|", "").split()[18:]
    stored = json.loads(CliRunner().invoke(app, ["samples", str(tmp_path), "--json"]).stdout)
    assert (stored["conversations"], stored["traceback"]) == (CONVERSATIONS, TRACEBACK)
    assert sample_card(stored).texts[2:] == sample_card(*preview_rows([with_judge()])).texts[2:] == shown


@pytest.mark.parametrize(
    ("text", "prompt_ids"),
    [
        ("A=2, b", ["math/a", "math/old"]),
        ("is 5 right", ["math/a"]),
        ("keyerror", ["math/a"]),
        ("plain?", ["plain"]),
        ("math/old", ["math/old"]),
        ("role", []),
    ],
)
def test_a_search_finds_what_is_shown(tmp_path: Path, text: str, prompt_ids: list[str]) -> None:
    groups = [with_judge(), episode(MESSAGES, "math/old"), group("plain", 0.5, [sample("plain", 0, "rejected")])]
    write_parquet(file := tmp_path / "1.parquet", 1, groups)
    assert [row["prompt_id"] for row in find([file], Query(search=text), ("prompt_id",))] == prompt_ids
    assert count([file], Query(search=text)) == len(prompt_ids)


def test_the_episodes_of_a_file_without_conversations_are_shown_and_found(tmp_path: Path) -> None:
    write_parquet(file := tmp_path / "1.parquet", 1, [episode(MESSAGES)])
    pq.write_table(pq.read_table(file).drop_columns(["conversations", "traceback"]), file)
    (row,) = find([file], Query(search="a=2"), ("messages", "conversations", "traceback"))
    assert ("call", "add(a=2, b=3)") in sample_card(row).texts


def test_a_file_has_no_second_copy_of_instructions_tools_and_turns(tmp_path: Path) -> None:
    noise = random.Random(0).randbytes
    system, tools = said("system", noise(50_000).hex()), [{"name": "f", "description": noise(50_000).hex()}]
    turns = [[said("assistant", noise(10_000).hex())] for _ in range(20)]
    talks = [[{"tools": tools, "is_trained": True, "messages": [system, *turn]}] * 3 for turn in turns]
    write_parquet(tmp_path / "turns", 1, [episode(turn) for turn in turns])
    write_parquet(
        tmp_path / "all", 1, [episode(turn, conversations=talk) for turn, talk in zip(turns, talks, strict=True)]
    )
    assert (tmp_path / "all").stat().st_size - (tmp_path / "turns").stat().st_size < 210_000


def test_preview_of_many_conversations_keeps_the_first_and_last_and_the_end_of_a_traceback() -> None:
    history = [said("user", str(at)) for at in range(40)]
    talks = [{"tools": [], "is_trained": True, "messages": history[:end]} for end in range(1, 41)]
    (row,) = preview_rows([episode([], conversations=talks, error="x" * 5000 + "KeyError")])
    headings = [label.split()[:2] for label, text in row["transcript"] if text is None]
    assert [words[1] for words in headings] == ["1", "2", "3", "more", "38", "39", "40"]
    assert row["transcript"][-2:] == [["…", "the first 39 messages of conversation 39"], ["user", "39"]]
    assert row["traceback"].endswith("KeyError")
