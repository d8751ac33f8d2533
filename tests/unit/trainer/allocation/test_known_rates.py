"""Known rates from a column and from each kind of log reach the right prompts."""

import datetime
import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from generated_logs import WRITERS, drawn, question, write_gvm, write_verl

from gvm_api.spec import JobSpec, KnownRatesSpec
from gvm_tasks.prompts.logged_text import TextMatcher
from gvm_tasks.prompts.rate_cells import as_results
from gvm_trainer.allocation.known_rates import KnownRates, load_known_rates

ACCEPTED = drawn(np.linspace(0, 1, 12), 11)


def loaded(folder: Path, rows: list[dict[str, Any]], **known: Any) -> KnownRates:
    (folder / "train.jsonl").write_text("\n".join(json.dumps({"answer": 1} | row) for row in rows))
    dataset = {"path": str(folder / "train.jsonl")}
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": dataset, "evaluation": {"datasets": []}})
    allocation = spec.allocation.model_copy(update={"known_rates": KnownRatesSpec(**known)})
    rates = load_known_rates(spec.model_copy(update={"allocation": allocation}))
    assert rates is not None
    return rates


def questions(numbers: range) -> list[dict[str, Any]]:
    return [{"prompt": question(each), "answer": each + 1} for each in numbers]


@pytest.mark.parametrize(
    ("cells", "results"),
    [
        ((0.25, "0,25", " 25 %", ".25", "2.5e-1"), (1, 4)),
        (("7/8", "7 / 8", "'7/8", "7 of 8"), (7, 8)),
        ((1, "100%", "1.0"), (4, 4)),
        (([True, False, None, True], "[1, 0, 1]"), (2, 3)),
        ((True, "TRUE"), (1, 1)),
        ((None, "", float("nan"), "N/A", "0/0", []), (0, 0)),
    ],
)
def test_a_cell_is_a_rate_or_counts(cells: tuple[Any, ...], results: tuple[int, int]) -> None:
    assert {as_results(cell, worth=4) for cell in cells} == {results}


@pytest.mark.parametrize(
    ("cells", "message"),
    [
        (
            ("08-Jul", "Jul-08", "07. Aug", "7/8/2026", "2026-07-08", 46211, datetime.date(2026, 7, 8)),
            "counts like 2/8",
        ),
        ((25, "87.5"), "a percentage like 25%"),
        (("9/8", -1, "120%", "hard", float("inf"), {"a": 1}), "write a rate from 0 to 1"),
        (([0.5],), "write verdicts"),
    ],
)
def test_other_cells_are_refused_with_the_valid_forms(cells: tuple[Any, ...], message: str) -> None:
    for cell in cells:
        with pytest.raises(ValueError, match=message):
            as_results(cell, worth=4)


def test_a_column_gives_each_prompt_its_results_and_counts_the_empty_cells(tmp_path: Path) -> None:
    rows = [{"prompt": "a", "rate": "3/16"}, {"prompt": "b"}, {"prompt": "c", "rate": 0.5}]
    known = loaded(tmp_path, rows, column="rate", samples=6)
    assert np.array(known.results_for(["3", "2", "1", "other"])).tolist() == [[3, 0, 3, 0], [6, 0, 16, 0]]
    assert ["1 of 3 prompts have no rate" in str(each) for each in known.warnings] == [True]


def test_a_faulty_column_is_named(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"knownRates.column: .*row 2, column 'rate' contains '75'"):
        loaded(tmp_path, [{"prompt": "a", "rate": 1}, {"prompt": "b", "rate": 75}], column="rate")
    with pytest.raises(ValueError, match=r"'rates' is not a column .* answer, prompt, rate"):
        loaded(tmp_path, [{"prompt": "a", "rate": 1}], column="rates")


@pytest.mark.parametrize("kind", WRITERS)
def test_a_log_gives_the_latest_visits_and_counts_the_prompts_that_it_lacks(tmp_path: Path, kind: str) -> None:
    known = loaded(tmp_path, questions(range(15)), path=str(WRITERS[kind](tmp_path / "log", ACCEPTED)), samples=16)
    accepted, samples = known.results_for([str(row) for row in range(1, 16)])
    assert accepted.tolist() == [*ACCEPTED[:, -2:].sum(axis=1), 0, 0, 0]
    assert samples.tolist() == [16] * 12 + [0] * 3
    *doubts, unmatched = known.warnings
    assert "3 of 15 prompts have no rate" in str(unmatched)
    assert ["may count from 0" in str(each) for each in doubts] == [True] * (kind == "table")


def test_the_log_of_other_prompts_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="none of the 5 prompts has a rate"):
        loaded(tmp_path, questions(range(20, 25)), path=str(write_verl(tmp_path / "verl", ACCEPTED)))
    with pytest.raises(ValueError, match="had another question in that run"):
        loaded(tmp_path, questions(range(20, 25)), path=str(write_gvm(tmp_path / "gvm", ACCEPTED)))


@pytest.mark.parametrize("template", ["{}", "user{}assistant", "system\nExample: 5+5=10\nuser\n{}\nassistant\n"])
def test_a_question_matches_only_the_logged_prompt_that_asks_it(template: str) -> None:
    logged = ["11+2=", "Name a  prime", "7+3+4=", "8+8=", "Name a prime above 9"]
    matcher = TextMatcher([each] for each in ["1+2=", "11+2=", "3+4=", "5+5=", "8 + 8 =", "Name a prime", "11+2="])
    for key, text in enumerate(logged):
        matcher.add(key, template.format(text))
    assert matcher.keys() == [None, 0, None, None, 3, 1, 0]


def table(folder: Path, prompts: Any) -> str:
    """The first prompt has 0 accepted samples of 8, the next 1, and so on."""
    (folder / "rates.csv").write_text(
        "prompt,samples,accepted\n" + "".join(f"{p},8,{k}\n" for k, p in enumerate(prompts))
    )
    return str(folder / "rates.csv")


def chat(system: str, number: int) -> dict[str, Any]:
    return {"prompt": [{"role": "system", "content": system}, {"role": "user", "content": question(number)}]}


@pytest.mark.parametrize(("ids", "cause"), [(range(6), "count from 0"), (range(2, 8), "has the ID 7, but .* 6 rows")])
def test_ids_that_cannot_be_the_row_numbers_are_refused(tmp_path, ids, cause) -> None:
    with pytest.raises(ValueError, match=cause):
        loaded(tmp_path, questions(range(6)), path=table(tmp_path, ids))


def test_ids_that_could_count_from_0_or_1_get_a_warning(tmp_path) -> None:
    assert "may count from 0" in str(loaded(tmp_path, questions(range(6)), path=table(tmp_path, [2, 4])).warnings[0])


def test_questions_match_in_a_table_and_under_another_system_message(tmp_path) -> None:
    rows, ids = [chat("Think first.", number) for number in (7, 5, 6)], ["1", "2", "3"]

    from_table = loaded(tmp_path, rows, path=table(tmp_path, map(question, range(8))))
    from_verl = loaded(tmp_path, rows, path=str(write_verl(tmp_path / "verl", ACCEPTED)))

    assert from_table.results_for(ids)[0].tolist() == [7, 5, 6]
    assert from_verl.results_for(ids)[0].tolist() == ACCEPTED[[7, 5, 6], -1].tolist()


def test_a_text_that_fits_different_prompts_gives_them_no_rate(tmp_path) -> None:
    rows = [chat("Base 8.", 1), chat("Base 9.", 1), chat("Be brief.", 2), chat("Base 3.", 2)]
    rows += [chat("Be brief.", 3), chat("Be brief.", 3) | {"answer": 2}, chat("Be brief.", 4), chat("Be brief.", 4)]

    known = loaded(tmp_path, rows, path=str(write_verl(tmp_path / "verl", ACCEPTED)))

    assert known.results_for(list("12345678"))[1].tolist() == [0, 0, 8, 0, 0, 0, 8, 8]


def test_a_single_edited_row_does_not_inherit_the_rate_of_an_earlier_run(tmp_path) -> None:
    rows = [*questions(range(11)), {"prompt": "Another question"}]

    known = loaded(tmp_path, rows, path=str(write_gvm(tmp_path / "gvm", ACCEPTED)))

    assert known.results_for(["11", "12"])[1].tolist() == [8, 0]


@pytest.mark.parametrize(
    ("logged", "keys"),
    [(["Twice 1+2=", "Half of 3+4="], [None] * 5), (["9+1+2=", "9+3+4=", "5=", "6=", "7="], [None, None, 2, 3, 4])],
)
def test_a_part_of_a_longer_question_is_no_match(logged, keys) -> None:
    matcher = TextMatcher([each] for each in ["1+2=", "3+4=", "5=", "6=", "7="])
    for key, text in enumerate(logged):
        matcher.add(key, f"user {text} assistant")
    assert matcher.keys() == keys


@pytest.mark.parametrize(
    ("ids", "is_doubtful"), [(range(6, 0, -1), True), (range(1, 7), False), (range(11, 17), False)]
)
def test_row_numbers_get_a_warning_if_a_column_has_the_same_ids_for_other_rows(tmp_path, ids, is_doubtful) -> None:
    rows = [row | {"id": each} for row, each in zip(questions(range(6)), ids, strict=True)]
    warnings = loaded(tmp_path, rows, path=table(tmp_path, range(1, 7))).warnings
    assert ["set dataset.idField: id" in str(each) for each in warnings] == [True] * is_doubtful
