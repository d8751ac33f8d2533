"""A folder gives the rows of its split's files, each read as if alone, and names the files that it leaves out."""

import gzip
import json
import re
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gvm_api.spec import DataSpec, JobSpec
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.rows import read_rows


def fill(folder: Path, *names: str) -> Path:
    """Each file has one row, whose answer is the file's name."""
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        row = json.dumps({"prompt": name, "answer": name})
        content = (f"prompt,answer\n{name},{name}\n" if ".csv" in name else row).encode()
        (folder / name).write_bytes(gzip.compress(content) if name.endswith(".gz") else content)
    return folder


def answers(path: Path | str, **spec: object) -> list[str]:
    rows = read_rows(DataSpec(path=str(path), **spec), field="spec.dataset")
    return [rows.text(number, "answer") for number in rows.numbers]


@pytest.mark.parametrize(
    ("read", "left_out"),
    [
        (["train-0.jsonl", "train-10.jsonl", "a_train.jsonl", "training.jsonl"], ["other.jsonl", "test.jsonl"]),
        (["A.jsonl", "a.jsonl", "a/d.jsonl", "b.jsonl"], ["notes.txt"]),
        (["train/a.jsonl", "train/test.jsonl", "x_train/a.jsonl"], ["test/train.jsonl"]),
        (["data/train-00000-of-00002.jsonl", "data/train-00001-of-00002.jsonl"], ["my_train.jsonl"]),
        (["train.jsonl"], ["train_2.jsonl"]),
        (["Train.csv"], ["Test.csv"]),
        (["split=train/0.csv"], ["split=test/0.csv"]),
        (["a.jsonl", "b.csv", "c.jsonl.gz"], ["a.csv"]),
        (["latest.csv"], []),
        (["Math_Train.csv"], ["Math_Test.csv"]),
        (["math_train.jsonl"], ["train_images/0.png"]),
    ],
)
def test_files_are_found_by_their_names_in_the_order_of_datasets(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, read: list[str], left_out: list[str]
) -> None:
    fill(tmp_path, *read, *left_out, ".hidden.jsonl", ".cache/train.jsonl", "README.md", "dataset_info.json")
    assert answers(tmp_path) == read
    named = [re.split("left out: |;", message)[1] for message in caplog.messages]
    assert named == ([", ".join(left_out)] if left_out else [])


def test_no_file_changes_the_values_of_another(tmp_path: Path) -> None:
    (tmp_path / "0.jsonl").write_text('{"answer": 1180591620717411303425}\n{"answer": "2020-01-01"}\n')
    (tmp_path / "1.jsonl").write_text('{"answer": 0.50, "more": 1}\n')
    (tmp_path / "2.csv").write_text("Answer;note\n0110;a\n1.10;b\n", encoding="utf-16")
    pq.write_table(pa.table({"answer": pa.array([0.1], pa.float32())}), tmp_path / "3.parquet")
    (tmp_path / "statistics.json").write_text('{"rows": 6}')
    assert answers(tmp_path) == ["1180591620717411303425", "2020-01-01", "0.50", "0110", "1.10", "0.1"]


@pytest.mark.parametrize("name", ["json", "csv", "parquet", "./json", "a[1]*"])
def test_the_name_of_a_folder_means_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    fill(tmp_path / name, "train-0.jsonl", "train-1.jsonl")
    fill(tmp_path / "old", "train-2.jsonl")
    (tmp_path / name / "train-link").symlink_to(tmp_path / "old")
    monkeypatch.chdir(tmp_path)
    assert answers(name) == ["train-0.jsonl", "train-1.jsonl"]


def test_a_readme_declares_files_and_labels_but_nothing_outside(tmp_path: Path) -> None:
    folder = fill(tmp_path / "data", "x/a.jsonl", "x/b.jsonl")
    fill(tmp_path, "outside.jsonl")
    (folder / "labels.csv").write_text("answer\n1\n0\n")
    (folder / "README.md").write_text(
        "---\nconfigs:\n"
        "- {config_name: a, default: true, data_files: [{split: train, path: [x/b*, '**/a.jsonl', ../*.jsonl]}]}\n"
        "- {config_name: b, data_files: labels.csv}\n"
        "dataset_info:\n- config_name: b\n  features:\n  - name: answer\n    dtype:\n      class_label:\n"
        "        names:\n          0: 'no'\n          1: 'yes'\n---\nText.\n"
    )
    assert answers(folder) == ["x/b.jsonl", "x/a.jsonl"]
    assert answers(folder, config="b") == ["yes", "no"]
    (folder / "README.md").write_text("---\nconfigs: [3]\n---\n")
    with pytest.raises(ValueError, match=r"README\.md are malformed"):
        answers(folder)


def test_a_split_may_be_a_sum_of_slices(tmp_path: Path) -> None:
    fill(tmp_path, *(f"train-{index}.csv" for index in range(4)), "test.csv")
    for bounds in ("1:-1", "25%:75%", "25:-25%"):
        assert answers(tmp_path, split=f"train[{bounds}]+test") == ["train-1.csv", "train-2.csv", "test.csv"]


def test_a_faulty_row_is_named_by_its_own_file(tmp_path: Path) -> None:
    fill(tmp_path, "0.jsonl")
    (tmp_path / "1.jsonl").write_text('{"answer": 1}\n{"answer": ""}\n')
    with pytest.raises(ValueError, match=r"1\.jsonl: row 2, column 'answer' is empty"):
        answers(tmp_path)


def test_a_file_that_may_be_for_tests_is_named(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert len(answers(fill(tmp_path, "trainset.csv", "testset.csv"))) == 2
    assert "testset.csv is read with the other files" in caplog.text


def test_a_job_is_only_warned_about_files_that_none_of_its_sets_uses(tmp_path: Path) -> None:
    fill(tmp_path, "train.jsonl", "train_2.jsonl", "test.jsonl")
    spec = {
        "model": {"path": "m"},
        "dataset": {"path": str(tmp_path)},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        "evaluation": {"datasets": [{"name": "test", "path": str(tmp_path), "split": "test"}]},
    }
    assert list(map(str, check_files(JobSpec.model_validate(spec)))) == [
        f"spec.dataset.path: files of '{tmp_path}' that are left out: train_2.jsonl; to read them too, rename "
        "train.jsonl to train-0.jsonl"
    ]
