"""Sample rows include the plan's estimates, and the preview covers all difficulties and outcomes."""

import json
from dataclasses import replace
from pathlib import Path

from cluster_in_memory import new_job
from drawn_samples import named, rollout_of
from featured_records import MESSAGES
from typer.testing import CliRunner

from gvm_allocator.live.run_record import RunRecord
from gvm_cli.main import app
from gvm_cli.records.sample_query import Query
from gvm_cli.records.samples import find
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


def episode(messages: list[dict], name: str = "math/a") -> Group:
    record = EpisodeRecord(messages=messages, num_turns=2, num_tool_calls=1)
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
