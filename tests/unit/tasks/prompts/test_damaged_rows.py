"""Files that can be read, but probably not as they were meant, get a warning. Archives give all their rows."""

import json
import zipfile
from pathlib import Path

import pytest

from gvm_api.spec import DataSpec, JobSpec
from gvm_tasks.prompts.damage import damaged_command
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.rows import open_rows


def row(answer: object = 1) -> str:
    return json.dumps({"prompt": "q", "answer": answer}) + "\n"


def warnings(path: Path) -> list[str]:
    algorithm = {"promptsPerIteration": 1, "updatesPerIteration": 1}
    spec = {"model": {"path": "m"}, "dataset": {"path": str(path)}, "algorithm": algorithm}
    return list(map(str, check_files(JobSpec.model_validate(spec))))


def archive(folder: Path, files: dict[str, str]) -> Path:
    with zipfile.ZipFile(folder / "train.zip", "w") as written:
        for name, text in files.items():
            written.writestr(name, text)
    return folder


def answers(path: Path) -> list[str]:
    rows = open_rows(DataSpec(path=str(path)), field="spec.dataset")
    return [rows.text(number, "answer") for number in rows.numbers]


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        ("999+6,1,005,\n1+1,2,easy\n2+2,4\n", "row 1 has 4 cells, row 2 has 3, and the header has 3"),
        ("1+1,2\n2+2,4\n1,000+5,1005\n", "row 2 has 2 cells, row 3 has 3, and the header has 3"),
        ("1+1,2,\n\n2+2,4,easy\n", ""),
        ("1+1,2,,\n2+2,4,easy,\n", ""),
        ("1+1,2\n2+2,4\n", ""),
    ],
)
def test_rows_with_differing_numbers_of_cells_get_one_warning(tmp_path: Path, rows: str, says: str) -> None:
    (tmp_path / "a.csv").write_text("prompt,answer,note\n" + rows)
    assert [f"a.csv: {says}" in warning for warning in warnings(tmp_path / "a.csv")] == [True] * bool(says)


@pytest.mark.parametrize(
    ("text", "command"),
    [
        ("\frac{1}{2}", r"\frac"),
        ("2 \times 4", r"\times"),
        ("\boxed{4}", r"\boxed"),
        ("x \neq 3", r"\neq"),
        ("(1\right)", r"\right"),
        ("\alpha", r"\alpha"),
        ("\\frac{1}{2} \\times 4", ""),
        ("def f():\n\text = 1\n\top = 2\n\tan = 3", ""),
        ("d) $5\ne) $6", ""),
        ("$$\ne^x\n$$", ""),
        ("one page\fthe next\r\nright", ""),
    ],
)
def test_tex_with_a_lost_backslash_is_distinguished_from_control_characters(text: str, command: str) -> None:
    assert damaged_command(text) == command


@pytest.mark.parametrize("cells", [r'"\frac{1}{2}", "answer": 1', r'"q", "answer": ["1", "\frac{2}{2}"]'])
def test_damaged_tex_in_a_question_or_an_answer_names_its_row(tmp_path: Path, cells: str) -> None:
    (tmp_path / "a.jsonl").write_text(row() + f'{{"prompt": {cells}}}\n')
    (warning,) = (each for each in warnings(tmp_path / "a.jsonl") if "control" in each)
    assert r"row 2 has a control character in place of the \f of \frac" in warning
    assert r"write \\frac in JSON" in warning


@pytest.mark.parametrize(
    ("numbers", "says"),
    [
        ((0, 2), "only 2 of the 3 shards train-* can be found"),
        ((1,), "only 1 of the 3 shards train-* can be found"),
        ((0, 1, 2), ""),
        ((1, 2, 3), ""),
    ],
)
def test_a_missing_shard_gets_a_warning_unless_one_file_is_named(
    tmp_path: Path, numbers: tuple[int], says: str
) -> None:
    for number in numbers:
        (file := tmp_path / f"train-{number:05}-of-00003-{number}f.jsonl").write_text(row())
    assert [says in warning for warning in warnings(tmp_path)] == [True] * bool(says)
    assert warnings(file) == []


def test_an_archive_gives_the_rows_of_all_its_data_files_in_the_order_of_datasets(tmp_path: Path) -> None:
    others = {"README.md": "x", "dataset_info.json": "{}", "__MACOSX/._b.jsonl": "x"}
    archive(tmp_path, {"a/c.jsonl": row(3), "b.json": row(2), "a.jsonl": row(1), **others})
    assert answers(tmp_path) == answers(tmp_path / "train.zip") == ["1", "2", "3"]
    assert warnings(tmp_path) == []


@pytest.mark.parametrize(
    ("other", "says"),
    [
        ("notes.csv", "notes.csv is left out"),
        ("test.jsonl", "test.jsonl is read with the archive's other files"),
        ("b-0-of-2.jsonl", "only 1 of the 2 shards b-*"),
    ],
)
def test_doubtful_files_in_an_archive_are_named(tmp_path: Path, other: str, says: str) -> None:
    (warning,) = warnings(archive(tmp_path, {"a.jsonl": row(), other: row()}))
    assert f"train.zip: {says}" in warning


def test_a_faulty_file_in_an_archive_is_named(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"cannot be read: b\.jsonl: line 1"):
        answers(archive(tmp_path, {"a.jsonl": row(), "b.jsonl": "x"}))
