"""`gvm allocate` as a user meets it: lines in, lines out, one line of error."""

import json
from typing import Any

import pytest
import typer
from typer.testing import CliRunner, Result

from gvm_api.limits import MAX_LINE_LENGTH
from gvm_cli.allocate.command import allocate

EASY = {"id": "easy", "accept_rate": 1.0, "grad_norm": 1.0}
HARD = {"id": "hard", "accept_rate": 0.25, "grad_norm": 2.0, "num_pilot": 8, "tokens": 120}


def run(text: str | bytes, *options: str) -> Result:
    app = typer.Typer()
    app.command()(allocate)
    return CliRunner().invoke(app, list(options), input=text)


def lines(*rows: dict[str, Any]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


def nested(depth: int) -> str:
    """A valid line that has lists this deep in a further field."""
    return json.dumps(EASY)[:-1] + ', "note": ' + "[" * depth + "]" * depth + "}\n"


def sizes(result: Result) -> list[tuple[str | int, int]]:
    assert result.exit_code == 0, result.stderr
    rows = [json.loads(line) for line in result.stdout.splitlines()]
    assert all(list(row) == ["id", "sample_size"] for row in rows)
    return [(row["id"], row["sample_size"]) for row in rows]


def test_sizes_follow_the_noise_in_the_order_of_the_input() -> None:
    result = run(lines(EASY, HARD), "--budget", "10", "--alpha", "0")  # v = 1 and 16
    assert sizes(result) == [("easy", 2), ("hard", 8)]


def test_the_predicted_variance_and_its_ratio_to_uniform_go_to_stderr() -> None:
    result = run(lines(EASY, HARD), "--budget", "10", "--alpha", "0")
    # (1/2 + 16/8)/4 = 0.625 against (1/5 + 16/5)/4 = 0.85
    assert result.stderr == "2 prompts, 10 samples: predicted variance 0.625, uniform 0.85, ratio 0.7353\n"


def test_uniform_shares_evenly() -> None:
    result = run(lines(EASY, HARD, EASY), "--budget", "10", "--policy", "uniform")
    assert [n for _, n in sizes(result)] == [4, 3, 3]
    assert result.stderr.endswith("ratio 1\n")


def test_floor_and_cap_hold_and_a_rate_of_0_gets_the_floor() -> None:
    hopeless = {"id": "hopeless", "accept_rate": 0, "grad_norm": 9}
    result = run(lines(hopeless, EASY, HARD), "--budget", "11", "--min", "2", "--max", "5")
    assert sizes(result) == [("hopeless", 2), ("easy", 4), ("hard", 5)]


def test_parity_gives_the_references_sizes() -> None:
    rows = lines(
        {"id": "a", "accept_rate": 0.125, "grad_norm": 3.0},
        {"id": "b", "accept_rate": 1.0, "grad_norm": 1.0},
        {"id": "c", "accept_rate": 0.0, "grad_norm": 0.0},
    )
    assert sizes(run(rows, "--budget", "24", "--parity", "reference")) == [("a", 21), ("b", 3), ("c", 0)]


def test_a_prior_shrinks_rates_by_their_pilot_counts() -> None:
    never = {"id": "never", "accept_rate": 0.0, "grad_norm": 1.0, "num_pilot": 2}  # p = 1/4, v = 4
    always = {"id": "always", "accept_rate": 1.0, "grad_norm": 1.0, "num_pilot": 7}  # p = 8/9, v = 9/8
    result = run(lines(never, always), "--budget", "9", "--alpha", "0", "--prior", "1,1")
    assert sizes(result) == [("never", 6), ("always", 3)]


def test_ids_are_written_as_they_were_read() -> None:
    strange = 'ünïcode "quoted" \\ \n 💡'
    assert sizes(run(lines({**EASY, "id": strange}, {**EASY, "id": 7}), "--budget", "2")) == [(strange, 1), (7, 1)]


def test_blank_lines_extra_fields_and_a_missing_final_newline_are_ignored() -> None:
    text = "\ufeff\n" + json.dumps({**EASY, "question": "1+1="}) + "\n\n" + json.dumps(HARD)
    assert [name for name, _ in sizes(run(text, "--budget", "4"))] == ["easy", "hard"]


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        (lines(EASY, {**HARD, "accept_rate": 1.5}), [], "line 2: accept_rate: 1.5 is not valid; give a number between"),
        (lines(EASY, {**HARD, "grad_norm": -1}), [], "line 2: grad_norm: -1 is not valid; give"),
        (lines({**EASY, "grad_norm": "1"}), [], "line 1: grad_norm: '1' is not valid; give a number"),
        (lines({**EASY, "id": 0.5}), [], "line 1: id: 0.5 is not valid; give a string or a whole number"),
        (lines({**EASY, "num_pilot": 0.5}), [], "line 1: num_pilot: 0.5 is not valid; give a whole number"),
        (lines(EASY) + '\n{"id": "a", "accept_rate": 1}\n', [], "line 3: grad_norm: is missing; add grad_norm"),
        (lines(EASY) + "{", [], "line 2, column 2 is not valid JSON"),
        (lines(EASY) + "[1]\n", [], "row 2 is [1], not an object"),
        (lines(EASY) + '{"id": "a", "accept_rate": NaN, "grad_norm": 1}', [], "line 2: accept_rate: nan is not"),
        (lines(EASY) + '{"id": "a", "accept_rate": 1, "grad_norm": 1e999}', [], "line 2: grad_norm: inf is not valid"),
        (b'{"id": "\xff", "accept_rate": 1, "grad_norm": 1}\n', [], "line 1 is not UTF-8 text"),
        (json.dumps([EASY, {"id": "a"}], indent=2), [], "row 2: accept_rate: is missing"),
        (lines({**EASY, "id": "\ud800"}), [], "surrogates not allowed"),
        pytest.param(lines(EASY) + nested(64), [], "line 2: lists and objects are nested more than 64", id="deep"),
        pytest.param(lines(EASY) * 9000 + nested(10**5), [], "line 9001: lists and objects are nested", id="deeper"),
        (lines({**EASY, "grad_norm": float("nan")}), [], "line 1: grad_norm: nan is not valid"),
        ("# stats\n" + lines(EASY), [], "line 1, column 1 is not valid JSON"),
        ("", [], "standard input is empty"),
        (lines(HARD, EASY), ["--prior", "1,1"], "line 2: num_pilot: is missing; add num_pilot"),
        (lines(HARD), ["--prior", "1"], "--prior '1' is not valid; give two numbers above 0"),
        (lines(HARD), ["--prior", "1,0"], "--prior '1,0' is not valid"),
        (
            lines(HARD),
            ["--policy", "best"],
            "policy 'best' plans no sizes in two stages; use one of: gvm_paper, uniform",
        ),
        (lines(HARD), ["--parity", "exact"], "--parity 'exact' is unknown"),
        (lines(HARD), ["--parity", "reference", "--policy", "uniform"], "--parity reference needs"),
        (
            lines(HARD),
            ["--max", "3"],
            "budget 4 is more than the prompts can get; lower it to 3, or raise the maximum per prompt",
        ),
        (
            lines(HARD),
            ["--min", "5"],
            "budget 4 is too small for 1 prompt; raise it to 5",
        ),
        (lines(HARD), ["--max", str(10**20)], f"one of --budget 4, --min 1 and --max {10**20} is above 2**53"),
        (lines(HARD), ["--alpha", "-1"], "alpha -1.0 is not valid"),
        (lines({**EASY, "accept_rate": 0}), ["--parity", "reference"], "has an accepted sample"),
    ],
)
def test_wrong_input_exits_2_with_one_line_and_writes_no_sizes(text: Any, options: list[str], message: str) -> None:
    result = run(text, "--budget", "4", *options)
    assert result.exit_code == 2
    assert result.stdout == ""
    assert message in result.stderr
    assert result.stderr.count("\n") == 1


def test_a_long_input_keeps_its_order_and_its_line_numbers() -> None:
    ids = [f'é "{n}"' if n % 3 else n + 2**70 for n in range(10_000)]
    text = "\n" + lines(*((HARD if n % 2 else EASY) | {"id": each} for n, each in enumerate(ids)))
    assert sizes(run(text, "--budget", "50000", "--alpha", "0")) == list(zip(ids, [2, 8] * 5000, strict=True))
    refused = run(text + lines(EASY | {"accept_rate": 2}), "--budget", "50000")
    assert refused.stderr.startswith("gvm allocate: line 10002: accept_rate: 2 is not valid")
    assert refused.stdout == ""


@pytest.mark.parametrize("margin", ["", " "])
def test_a_long_input_may_be_indented(margin: str) -> None:
    text = f"{margin}{json.dumps(HARD, indent=2)}\n" * 5000
    assert sizes(run(text, "--budget", "10000")) == [("hard", 2)] * 5000


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_a_long_input_is_not_split_where_a_nested_object_begins_a_line(end: str) -> None:
    text = f"{json.dumps(HARD | {'notes': [{'a': 1}] * 20}, indent=0)}\n".replace("\n", end) * 2000
    assert sizes(run(text, "--budget", "4000")) == [("hard", 2)] * 2000


def test_a_line_beyond_the_limit_is_refused_with_its_number() -> None:
    result = run(lines(EASY, HARD) + json.dumps({**EASY, "note": "x" * MAX_LINE_LENGTH}), "--budget", "4")
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr.startswith("gvm allocate: line 3: is longer than 64 MiB; ")


def test_lines_within_the_limits_are_read() -> None:
    text = nested(63) + lines({**HARD, "note": "[" * 10**6})
    assert sizes(run(text, "--budget", "10", "--alpha", "0")) == [("easy", 2), ("hard", 8)]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r", " \n"])
def test_encodings_and_line_ends_give_the_same_sizes(encoding: str, end: str) -> None:
    rows = [EASY, {**HARD, "id": "härd 𝔸"}] * 2000
    text = "\ufeff" + "".join(json.dumps(row, ensure_ascii=False) + end for row in rows)
    assert sizes(run(text.encode(encoding), "--budget", "20000", "--alpha", "0")) == [("easy", 2), ("härd 𝔸", 8)] * 2000


def test_files_with_byte_order_marks_can_be_joined() -> None:
    text = "\ufeff" + lines(EASY) + "\ufeff" + lines(HARD)
    assert sizes(run(text, "--budget", "10", "--alpha", "0")) == [("easy", 2), ("hard", 8)]


def test_a_pilot_count_may_be_written_with_a_point() -> None:
    planned_sizes = [
        sizes(run(lines({**EASY, "num_pilot": n}, HARD), "--budget", "40", "--prior", "1,1")) for n in (1, 1.0)
    ]
    assert planned_sizes[0] == planned_sizes[1]
