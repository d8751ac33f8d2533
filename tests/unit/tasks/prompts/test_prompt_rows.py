"""Reading rows: every format gives the same text for the same answer, and a fault names field, row and fix.

format   | answers as written                | as text
---------|-----------------------------------|---------------------
jsonl    | "012", 522, 0.5, 30 digits        | verbatim, but 12 for 12.0
json     | the same in a list                | verbatim
csv      | 012, 522, 0.5, 30 digits          | verbatim
parquet  | text, int64, double, float, decimal | shortest digits
folder   | train.jsonl, saved, data files    | as their files
"""

import bz2
import gzip
import json
import lzma
import zipfile
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gvm_api.spec import DataSpec
from gvm_tasks.prompts.cells import as_answer, as_question
from gvm_tasks.prompts.files import json_text
from gvm_tasks.prompts.packed import PackedRows
from gvm_tasks.prompts.rows import Rows, read_rows

BIG = "123456789012345678901234567890"
AS_WRITTEN = ["012", "522", "0.50", BIG, "2020-01-01"]


def answers(path: Path, **spec: object) -> list[str]:
    rows = read_rows(DataSpec(path=str(path), **spec), field="spec.dataset")
    return [rows.text(number, "answer") for number in rows.numbers]


def fault(path: Path | str, **spec: object) -> str:
    with pytest.raises(ValueError) as caught:
        answers(Path(path), **spec)
    return str(caught.value)


def write(path: Path, text: str) -> Path:
    path.write_text(text, encoding="utf-8")
    return path


@pytest.fixture
def datasets_offline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import datasets
    import huggingface_hub

    monkeypatch.setattr(datasets.config, "HF_DATASETS_CACHE", tmp_path / "cache")
    monkeypatch.setattr(datasets.config, "HF_HUB_OFFLINE", True)
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_OFFLINE", True)


@pytest.mark.parametrize(
    ("name", "start", "between", "end"),
    [("a.jsonl", "", "\n", "\n\n"), ("lines.json", "", "\n", ""), ("a.json", " [", ",\n", "]")],
)
def test_json_keeps_every_digit_as_written(tmp_path: Path, name: str, start: str, between: str, end: str) -> None:
    cells = ['"012"', "522", "0.50", BIG, '"2020-01-01"']
    text = start + between.join(f'{{"answer": {cell}}}' for cell in cells) + end
    assert answers(write(tmp_path / name, text)) == AS_WRITTEN


def test_whole_numbers_that_pandas_wrote_as_floats_are_whole_in_json(tmp_path: Path) -> None:
    assert answers(write(tmp_path / "a.jsonl", '{"answer": 12.0}\n{"answer": "12.0"}\n')) == ["12", "12.0"]


def test_csv_keeps_every_digit_as_written(tmp_path: Path) -> None:
    text = "\ufeffanswer\r\n" + "".join(f"{cell}\r\n" for cell in AS_WRITTEN)
    assert answers(write(tmp_path / "a.csv", text)) == AS_WRITTEN


TABLE = 'id,answer\na,"1,5"\nb,ü\n'


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("semicolons.csv", 'id;answer\na;"1,5"\nb;ü\n'),
        ("decimal-commas.csv", "id;answer\r\na;1,5\r\nb;ü\r\n"),
        ("tabs.tsv", "id\tanswer\na\t1,5\nb\tü\n"),
        ("excel.csv", f"sep=,\n{TABLE}"),
        ("spaces.csv", 'id, answer\na, "1,5"\nb, ü\n'),
        ("unnamed-index.tsv", "\tid\tanswer\n0\ta\t1,5\n1\tb\tü\n"),
        ("padded-header.csv", TABLE.replace("answer", " answer ")),
        ("empty-rows.csv", f"\n{TABLE.replace('b,', ',' + chr(10) + '  ' + chr(10) + 'b,')},\n"),
        ("UPPER.CSV", TABLE),
        ("old-mac.jsonl", '{"answer": "1,5"}\r{"answer": "ü"}\r'),
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_table_may_come_from_any_spreadsheet(tmp_path: Path, name: str, content: str, encoding: str) -> None:
    path = tmp_path / name
    path.write_bytes(content.encode(encoding))
    assert answers(path) == ["1,5", "ü"]


@pytest.mark.parametrize("name", ["a.csv", "a.jsonl"])
def test_text_in_another_encoding_is_named_by_its_line(tmp_path: Path, name: str) -> None:
    path = tmp_path / name
    path.write_bytes("answer\n1\nü\n".encode("cp1252"))
    assert fault(path).endswith("cannot be read: line 3 is not UTF-8 text; save the file as UTF-8")


@pytest.mark.parametrize(
    ("column", "texts"),
    [
        (pa.array(["012", "a"]), ["012", "a"]),
        (pa.array([522, 2**62]), ["522", "4611686018427387904"]),
        (pa.array([0.1, 0.5]), ["0.1", "0.5"]),
        (pa.array([0.1, 0.3], pa.float32()), ["0.1", "0.3"]),
        (pa.array([12.0, 2.5], pa.float64()), ["12", "2.5"]),
        (pa.array([Decimal("0.10"), Decimal("7.25")]), ["0.10", "7.25"]),
    ],
)
def test_parquet_numbers_become_their_shortest_digits(tmp_path: Path, column: pa.Array, texts: list[str]) -> None:
    pq.write_table(pa.table({"answer": column}), tmp_path / "a.parquet")
    assert answers(tmp_path / "a.parquet") == texts


def test_limit_takes_the_first_rows(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "answer\n1\n2\n3\n")
    assert answers(path, limit=2) == ["1", "2"]


def test_a_json_line_may_hold_unescaped_line_separators(tmp_path: Path) -> None:
    assert answers(write(tmp_path / "a.jsonl", '{"answer": "a\u2028b\x85c"}\n')) == ["a\u2028b\x85c"]


def test_a_folder_is_read_from_the_file_of_its_split(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", '{"answer": "1"}\n')
    write(tmp_path / "test.jsonl", '{"answer": "007"}\n')
    assert answers(tmp_path, split="test") == ["007"]


@pytest.mark.usefixtures("datasets_offline")
def test_folders_saved_by_datasets_are_read(tmp_path: Path) -> None:
    from datasets import Dataset, DatasetDict

    train, test = Dataset.from_dict({"answer": ["1", "2", "3"]}), Dataset.from_dict({"answer": ["4"]})
    train.save_to_disk(tmp_path / "one")
    DatasetDict(train=train, test=test).save_to_disk(tmp_path / "two")
    assert answers(tmp_path / "one", limit=2) == ["1", "2"]
    assert answers(tmp_path / "two", split="test") == ["4"]
    assert "no split 'validation', only train, test" in fault(tmp_path / "two", split="validation")


@pytest.mark.usefixtures("datasets_offline")
def test_the_shards_of_a_folder_are_read_in_order(tmp_path: Path) -> None:
    folder = tmp_path / "data"
    folder.mkdir()
    pq.write_table(pa.table({"answer": [5, 6]}), folder / "train-00000-of-00002.parquet")
    pq.write_table(pa.table({"answer": [7]}), folder / "train-00001-of-00002.parquet")
    assert answers(tmp_path) == ["5", "6", "7"]


@pytest.mark.usefixtures("datasets_offline")
def test_a_hub_out_of_reach_is_a_fault_that_names_the_path() -> None:
    message = fault("nobody/nothing", config="main")
    assert message.startswith("spec.dataset.path: 'nobody/nothing' (config main, split train) does not exist here")
    assert "HF_TOKEN" in message


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        (
            "a.jsonl",
            '{"answer": 1}\n{"answer": \n',
            "spec.dataset.path: '{path}' cannot be read: line 2, column 12 is not",
        ),
        ("a.jsonl", "[1, 2]", "row 1 is '1', not an object"),
        ("a.jsonl", "\n", "spec.dataset.path: '{path}' has no rows"),
        ("a.csv", "answer\n1,5\n", "row 1 has 2 cells, but the header has 1; put cells that contain ',' in quotes"),
        ("a.jsonl", '{"answer": 1}\n{"answer": 2,}\n', "line 2, column 13 is not valid JSON: "),
        ("a.json", '[{"answer": 1},\n {"answer" 2}]', "line 2, column 12 is not valid JSON: "),
        ("a.csv", 'answer\n"1\n', "cannot be read: line 2: unexpected end of data"),
        ("a.csv", "answer,answer \n1,2\n", "cannot be read: its header has two columns 'answer'; rename or remove one"),
        ("a.csv", "answer,b\n1,2\n ,3\n", "{path}: row 2, column 'answer' is empty; fill it in"),
        ("a.jsonl", '{"answer": 1}\n{"b": 2}\n', "{path}: row 2, column 'answer' is empty"),
        ("a.jsonl", '{"answer": NaN}\n', "{path}: row 1, column 'answer' is empty"),
        ("a.jsonl", '{"answer": null}\n', "{path}: row 1, column 'answer' is empty"),
        ("a.parquet", "no parquet", "spec.dataset.path: '{path}' cannot be read: "),
        ("a.txt", "1", "spec.dataset.path: '{path}' has an unknown format; use one of: .jsonl, .json, .csv"),
    ],
)
def test_a_faulty_file_is_named_with_its_row(tmp_path: Path, name: str, text: str, message: str) -> None:
    path = write(tmp_path / name, text)
    assert message.replace("{path}", str(path)) in fault(path)


def test_a_nan_of_parquet_is_an_empty_cell(tmp_path: Path) -> None:
    pq.write_table(pa.table({"answer": [1.0, float("nan")]}), tmp_path / "a.parquet")
    assert "row 2, column 'answer' is empty" in fault(tmp_path / "a.parquet")


@pytest.mark.parametrize("path", ["no/such.jsonl", "./folder", "/no/folder", "a b", "s3://bucket/key"])
def test_a_path_that_can_be_no_hub_id_never_reaches_the_network(path: str) -> None:
    with pytest.raises(ValueError, match=r"spec\.dataset\.path: .* does not exist \(looked for .*; give a file"):
        read_rows(DataSpec(path=path), field="spec.dataset")


def test_a_file_has_one_split_and_no_config(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "answer\n1\n")
    assert fault(path, split="test").startswith("spec.dataset.split: 'test' is not a split of the file")
    assert fault(path, config="main").startswith("spec.dataset.config: 'main' does not apply to the file")


def test_rows_are_plain_json_values(tmp_path: Path) -> None:
    messages = [{"role": "user", "content": "2+2"}]
    path = write(tmp_path / "a.jsonl", json.dumps({"prompt": messages, "answer": 4}) + "\n")
    rows = read_rows(DataSpec(path=str(path)), field="spec.dataset")
    assert rows.columns == ("prompt", "answer")
    assert rows.rows[0] == {"prompt": messages, "answer": "4"}


def test_a_fault_in_a_table_is_named_by_its_line(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", 'answer,note\n1,a\n2,"Yes" or no\n3,c\n')
    assert "cannot be read: line 3: " in fault(path)


def test_the_only_file_of_a_folder_is_read_exactly(tmp_path: Path) -> None:
    write(tmp_path / "tasks.csv", "answer\n1.50\n007\n")
    write(tmp_path / "README.md", "Rooms.")
    assert answers(tmp_path) == ["1.50", "007"]


@pytest.mark.usefixtures("datasets_offline")
def test_the_only_file_of_a_folder_is_not_trained_on_if_it_is_named_after_another_split(tmp_path: Path) -> None:
    (tmp_path / "test").mkdir()
    write(tmp_path / "test/0.csv", "answer\n1\n")
    assert fault(tmp_path).startswith("spec.dataset.path:")


@pytest.mark.parametrize(
    "text",
    [
        "Frage;answer (ja, nein, egal)\nIst 2 gerade?;ja\n",
        '"question, with units";answer\nIst 2 gerade?;ja\n',
        "question\tanswer, if any\nIst 2 gerade?\tja\n",
        "question;answer;notes, remarks\nIst 2 gerade?;ja\n",
    ],
)
def test_the_separator_is_the_one_that_fits_the_rows(tmp_path: Path, text: str) -> None:
    rows = read_rows(DataSpec(path=str(write(tmp_path / "a.csv", text))), field="spec.dataset")
    assert [list(row.values())[:2] for row in rows.rows] == [["Ist 2 gerade?", "ja"]]


MESSAGES = [{"role": "user", "content": "3+4="}]


@pytest.mark.parametrize("text", [json.dumps(MESSAGES), str(MESSAGES), f" {json.dumps(MESSAGES, indent=1)}"])
def test_messages_that_a_table_contains_as_text_are_messages(text: str) -> None:
    assert Rows(source="a.csv", columns=("q",), rows=[{"q": text}]).question(1, "q") == MESSAGES


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("[{'role': 'user', 'content': 'a'}\n {'role': 'user', 'content': 'b'}]", "looks like chat messages, but"),
        ('[{"role": "user", "content": " "}]', "ends with an empty message"),
    ],
)
def test_messages_that_cannot_be_used_are_refused(text: str, says: str) -> None:
    with pytest.raises(ValueError, match=rf"a.csv: row 1, column 'q' {says}"):
        Rows(source="a.csv", columns=("q",), rows=[{"q": text}]).question(1, "q")


def cell(path: Path, column: str, meaning: Any) -> Any:
    return read_rows(DataSpec(path=str(path)), field="spec.dataset").cell(1, column, meaning)


@pytest.mark.parametrize(
    ("written", "answer"),
    [
        ('["1", 2, 0.50, 12.0, null]', ["1", 2, 0.5, 12.0, None]),
        ('{"target": 10, "numbers": [2, 5]}', {"target": 10, "numbers": [2, 5]}),
        (f"[{BIG}, 1e400, 0.1234567890123456789012]", [int(BIG), "1e400", "0.1234567890123456789012"]),
        ("false", False),
        ("0", "0"),
        *[(empty, None) for empty in ('" "', "null", "NaN", "[]", "{}", '[""]')],
    ],
)
def test_lists_objects_and_booleans_keep_their_types(tmp_path: Path, written: str, answer: Any) -> None:
    parsed_answer = cell(write(tmp_path / "a.jsonl", f'{{"answer": {written}}}'), "answer", as_answer)
    assert (repr(parsed_answer), type(parsed_answer)) == (repr(answer), type(answer))


@pytest.mark.parametrize(
    ("value", "kind", "answer"),
    [
        (6.02e23, pa.float64(), "6.02e+23"),
        (1e10, pa.float32(), "10000000000"),
        (0.1, pa.float16(), "0.1"),
        ([0.1, None], pa.large_list(pa.float32()), [0.1, None]),
        ([0.1], pa.list_(pa.float32(), 1), [0.1]),
        ({"a": [{"b": 0.3}]}, pa.struct({"a": pa.list_(pa.struct({"b": pa.float32()}))}), {"a": [{"b": 0.3}]}),
        ({"a": 0.7}, pa.map_(pa.string(), pa.float32()), {"a": 0.7}),
        ([Decimal("1.5")], pa.list_(pa.decimal128(2, 1)), [1.5]),
    ],
)
def test_floats_keep_their_shortest_form_at_any_depth(tmp_path: Path, value: Any, kind: Any, answer: Any) -> None:
    pq.write_table(pa.table({"a": pa.array([{"b": value}], pa.struct({"b": kind}))}), tmp_path / "a.parquet")
    assert cell(tmp_path / "a.parquet", "a.b", as_answer) == answer


def test_class_labels_are_their_names_from_any_source(tmp_path: Path) -> None:
    import datasets

    label = datasets.ClassLabel(names=["no", "yes"])
    features = datasets.Features({"answer": label, "more": {"all": datasets.List(label)}})
    saved = datasets.Dataset.from_dict({"answer": [1, -1], "more": [{"all": [0, 1]}] * 2}, features)
    saved.save_to_disk(tmp_path / "saved")
    saved.to_parquet(tmp_path / "a.parquet")
    for path in (tmp_path / "saved", tmp_path / "a.parquet"):
        rows = read_rows(DataSpec(path=str(path)), field="spec.dataset").rows
        assert list(rows) == [{"answer": answer, "more": {"all": ["no", "yes"]}} for answer in ("yes", None)]


@pytest.mark.parametrize("name", ["a.jsonl", "a.csv"])
@pytest.mark.parametrize(
    ("extension", "compress"),
    [
        (".gz", gzip.compress),
        (".bz2", bz2.compress),
        (".xz", lzma.compress),
        (".zst", lambda content: pa.compress(content, "zstd", asbytes=True)),
    ],
)
def test_compressed_files_are_read_unless_cut_off(tmp_path: Path, name: str, extension: str, compress: Any) -> None:
    path = tmp_path / f"{name}{extension}"
    path.write_bytes(compress(b"answer\n007\n" if name == "a.csv" else b'{"answer": "007"}\n'))
    assert answers(path) == ["007"]
    path.write_bytes(path.read_bytes()[:-9])
    assert fault(path).startswith(f"spec.dataset.path: '{path}' cannot be read: ")


def test_an_archive_with_one_data_file_is_read(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "train.zip", "w") as archive:
        archive.writestr("a.csv", "answer\n007\n")
    assert answers(tmp_path) == ["007"]


@pytest.mark.parametrize(
    "text",
    [
        "Sums, for class 5\n\nprompt,answer\n1+1,2\n",
        "Sums;;\nVersion;2;\n;;\nPROMPT; Answer ;\n1+1;2;;\n",
        "prompt|answer\r1+1|2\r",
    ],
)
def test_the_header_is_found_below_titles_and_in_any_case(tmp_path: Path, text: str) -> None:
    assert answers(write(tmp_path / "a.csv", text)) == ["2"]


@pytest.mark.parametrize(
    ("lines", "texts"),
    [
        ('1\t"Level" is one\n2\t"Noon"\n', ['"Level" is one', '"Noon"']),
        ('1\t"Opened\n2\tand closed"\n', ['"Opened', 'and closed"']),
        ('1\t"two\nlines"\n2\t"a ""b"""\n', ["two\nlines", 'a "b"']),
        ('1\t"a\tb"\n', ["a\tb"]),
    ],
)
def test_tsv_is_read_with_or_without_quoting(tmp_path: Path, lines: str, texts: list[str]) -> None:
    assert answers(write(tmp_path / "a.tsv", f"prompt\tanswer\n{lines}")) == texts


def test_a_cell_may_be_long(tmp_path: Path) -> None:
    assert answers(write(tmp_path / "a.csv", f'prompt,answer\n1,"{"x," * 100_000}"\n')) == ["x," * 100_000]


@pytest.mark.parametrize("indent", [None, 1])
def test_a_json_list_is_read_in_parts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, indent: int | None) -> None:
    monkeypatch.setattr(json_text, "_PART", 7)
    monkeypatch.setattr(json_text, "MAX_LINE_LENGTH", 200)
    rows = [{"answer": f'"]é{index}', "more": [True, None, -1.5]} for index in range(99)]
    text = json.dumps(rows, indent=indent)
    assert answers(write(tmp_path / "a.json", text)) == [row["answer"] for row in rows]
    assert ": a row is longer than" in fault(write(tmp_path / "a.json", text.replace("e977", "e9" + "7" * 999)))
    place = "line 9, column 3" if indent is None else "line 804, column 3"
    assert place in fault(write(tmp_path / "a.json", text + "\n" * (8 if indent is None else 10) + "  x"))


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("a.jsonl", '{"answer": 1}\n{"answer": ' + "[" * 99_999, "line 2: lists and objects are nested more than"),
        ("a.json", '[{},\n{"a": ' + "[" * 99 + "]" * 99 + "}]", "line 2: lists and objects are nested more than"),
        ("a.json", "[{},\n\n" + "[" * 99_999, "line 3: lists and objects are nested more than"),
        ("a.json", '[{"answer": 1},\n]', "line 2, column 1 is not valid JSON"),
        ("a.jsonl", '```json\n{"answer": 1}\n```', "line 1, column 1 is not valid JSON"),
        ("a.jsonl", "{'answer': 1}", "write the file with json.dumps"),
        ("a.jsonl", r'{"answer": "\sqrt{2}"}', r"write \\ for a backslash"),
        ("a.csv", "version https://git-lfs.github.com/spec/v1\n", "run git lfs pull"),
    ],
    ids=range(8),
)
def test_the_cause_of_a_refusal_is_named(tmp_path: Path, name: str, text: str, message: str) -> None:
    assert message in fault(write(tmp_path / name, text))


@pytest.mark.parametrize("name", ["a.jsonl.gz", "a.csv.gz"])
def test_a_line_beyond_the_limit_is_refused(tmp_path: Path, name: str) -> None:
    start = b"answer\n" if "csv" in name else b"{}\n"
    (tmp_path / name).write_bytes(gzip.compress(start) + gzip.compress(b"x" * 2**20) * 65)
    assert "line 2: is longer than 64 MiB" in fault(tmp_path / name)


def test_text_parts_of_a_message_are_joined_and_others_refused() -> None:
    parts = [{"type": "text", "text": "Add."}, {"type": "text", "text": "1+1", "image": None}]
    assert as_question([{"role": "user", "content": parts}]) == [{"role": "user", "content": "Add.\n1+1"}]
    with pytest.raises(ValueError, match="contains an image; set"):
        as_question([{"role": "user", "content": [{"type": "image"}]}])


def test_packed_rows_behave_like_a_list() -> None:
    rows = [{"n": index} for index in range(200)]
    packed = PackedRows(rows)
    assert (list(packed), packed[-1], packed[60:140:9]) == (rows, rows[-1], rows[60:140:9])
    with pytest.raises(IndexError):
        packed[200]


@pytest.mark.parametrize(
    "text",
    [
        '{"data": [\n{"prompt": "1+1", "answer": 2}\n]}',
        '{"version": 1,\n"data": [{"prompt": "1+1", "answer": 2}]}',
        '{"prompt": {"0": "1+1"}, "answer": {"0": 2}}',
        '{"prompt": ["1+1"], "answer": [2]}',
    ],
)
def test_one_object_around_all_rows_is_named_as_the_cause(tmp_path: Path, text: str) -> None:
    rows = read_rows(DataSpec(path=str(write(tmp_path / "a.json", text))), field="spec.dataset")
    with pytest.raises(ValueError, match="The whole file is one object; save a list of rows"):
        rows.question(1, "prompt") if rows.has("prompt") else rows.require("prompt", field="promptField")


def test_an_infinite_answer_is_not_empty(tmp_path: Path) -> None:
    file = write(tmp_path / "a.jsonl", '{"answer": Infinity}\n{"answer": -Infinity}\n')
    assert answers(file) == ["Infinity", "-Infinity"]


def test_small_decimals_have_no_exponent(tmp_path: Path) -> None:
    pq.write_table(pa.table({"answer": [Decimal("0.00000012"), Decimal(0)]}), tmp_path / "a.parquet")
    assert answers(tmp_path / "a.parquet") == ["0.00000012", "0.00000000"]


def test_a_row_of_a_list_is_refused_just_beyond_the_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_text, "MAX_LINE_LENGTH", 100)
    assert "line 2: a row is longer" in fault(write(tmp_path / "a.json", f'[\n{{"answer": "{"a" * 100}"}}]'))
