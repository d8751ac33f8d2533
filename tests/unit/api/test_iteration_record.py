"""The line of metrics.jsonl as a type: what was written is read back, by this release and by others."""

import json
import math
from pathlib import Path
from typing import Any

import pytest

from gvm_api import iteration
from gvm_api.base import field_docstrings
from gvm_api.iteration import EvaluationScore, Figures, IterationRecord, Planned, Sampled, read_record

GOLDEN = (Path(__file__).parents[2] / "golden" / "metrics.jsonl").read_text().splitlines()
"""Before training; of an earlier release under schedule two_stage; of one that called a block's error a variance."""

TYPES = [
    kind
    for kind in vars(iteration).values()
    if isinstance(kind, type) and issubclass(kind, Figures) and kind is not Figures
]


def test_every_field_of_a_line_is_documented() -> None:
    fields = [(kind, name) for kind in TYPES for name in kind.model_fields]
    assert len(fields) > 100
    assert [(kind, name) for kind, name in fields if not field_docstrings(kind).get(name, "").endswith(".")] == []


@pytest.mark.parametrize("text", GOLDEN[:2])
def test_a_recorded_line_is_read_whole_and_written_as_it_was(text: str) -> None:
    record = read_record(text)
    assert record is not None
    assert record.model_extra == {}, "every key has its field"
    assert json.loads(record.to_json()) == json.loads(text)


def test_keys_that_are_no_longer_written_are_kept() -> None:
    written, record = json.loads(GOLDEN[2]), read_record(GOLDEN[2])
    assert record is not None
    assert record.model_extra["price"] == written["price"] > 0
    assert json.loads(record.to_json()).items() >= written.items()


def test_a_variance_of_a_plan_keeps_its_name() -> None:
    record = read_record(GOLDEN[1])
    assert record is not None
    assert record.variances("predicted") == (2.6184344735619782, 2.6184344735619782)
    assert record.variances("realised") == (0.3570644035935402, 0.48958591371774673)


def test_keys_of_a_later_release_are_kept_and_change_nothing() -> None:
    later = {"iteration": 3, "loss": 0.5, "new": {"a": 1}, "eval": {"held-out": {"accuracy": 0.5, "pass_at_8": 0.75}}}
    record = read_record(json.dumps(later))
    assert record is not None
    assert (record.loss, record.scores["held-out"].accuracy) == (0.5, 0.5)
    assert json.loads(record.to_json()) == later


def test_unset_fields_are_omitted_and_unmeasured_values_are_null() -> None:
    assert IterationRecord(iteration=0, step=0).to_json() == '{"iteration": 0, "step": 0}'
    record = IterationRecord(iteration=1, loss=math.nan, grad_norm=None, seconds={"main": math.inf, "total": 2.0})
    assert json.loads(record.to_json(), parse_constant=pytest.fail) == {
        "iteration": 1,
        "loss": None,
        "grad_norm": None,
        "seconds": {"main": None, "total": 2.0},
    }


def test_record_is_built_from_parts_and_rejects_unknown_fields() -> None:
    record = IterationRecord.of(
        Sampled(accept_rate=0.5, tokens_generated_main=30),
        Planned(num_samples_main=3),
        iteration=2,
        eval={"held-out": EvaluationScore(accuracy=0.25), "unscored": None},
    )
    assert (record.accept_rate, record.num_samples, record.tokens_generated) == (0.5, 3, 30)
    assert list(record.scores) == ["held-out"]
    assert record.figures()["eval"] == {"held-out": {"accuracy": 0.25}, "unscored": None}
    with pytest.raises(AssertionError, match="los"):
        IterationRecord.of(iteration=2, los=0.5)
    with pytest.raises(ValueError, match="acept_rate"):
        Sampled(acept_rate=0.5)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[1]",
        '"text"',
        '{"step": 3}',
        '{"iteration": 1.5}',
        '{"iteration": true}',
        '{"iteration": 2, "lo',
        "[" * 10**5,
    ],
)
def test_invalid_line_is_read_as_none(text: str) -> None:
    assert read_record(text) is None


def test_numbers_that_json_does_not_have_are_read_as_not_measured() -> None:
    record: Any = read_record(b'{"iteration": 2, "loss": NaN, "kl": 1e999, "seconds": {"main": -Infinity}}')
    assert (record.loss, record.kl, record.seconds) == (None, None, {"main": None})
