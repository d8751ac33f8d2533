"""Data from the hub has the answers of the same local files, and a run keeps the commit with which it began."""

import gzip
import json
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml
from datasets import ClassLabel, Dataset, Features
from earlier_releases import as_written_by_0_12_0
from flaky_hub import FlakyHub
from huggingface_hub import HfFileSystem, hf_hub_download, snapshot_download
from tests.support.lab import stand_ins

from gvm_api.outages import Outage, OutageError
from gvm_api.spec import DataSpec
from gvm_checks.hub_data import preview
from gvm_host.hub import patiently
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import pins_of_run
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.cells import as_answer
from gvm_tasks.prompts.hub_rows import HubData
from gvm_tasks.prompts.rows import Rows, open_rows

ID = "org/model"
ANSWERS = ["007", "1.50", "12345678901234567890123", "NA", "2020-01-01"]
TABLE = "prompt,answer\n" + "".join(f"q{at},{answer}\n" for at, answer in enumerate(ANSWERS))
LINES = "".join(json.dumps({"prompt": f"q{at}", "answer": answer}) + "\n" for at, answer in enumerate(ANSWERS))
LINES = LINES.replace('"1.50"', "1.50").replace(f'"{ANSWERS[2]}"', ANSWERS[2])
PADDED = "prompt,answer\n" + "".join(f"{number}+1=,{number + 1:03}\n" for number in range(40))


def publish(hub: FlakyHub, tmp_path: Path, files: dict[str, str]) -> str:
    (folder := tmp_path / f"commit-{len(hub.commits)}").mkdir()
    for name, text in files.items():
        (folder / name).write_bytes(gzip.compress(text.encode()) if name.endswith(".gz") else text.encode())
    return hub.publish(folder)


def answers_in(rows: Rows) -> list[object]:
    return [rows.cell(number, "answer", as_answer) for number in rows.numbers]


def answers(pins: RunPins = NEW_RUN, **fields: object) -> list[object]:
    return answers_in(open_rows(DataSpec(path=ID, **fields), field="spec.dataset", pins=pins))


@pytest.mark.parametrize(
    ("name", "text"),
    [("train.csv", TABLE), ("a.tsv", TABLE.replace(",", "\t")), ("train.jsonl", LINES), ("train.json.gz", LINES)],
    ids=["csv", "tsv", "jsonl", "compressed"],
)
def test_answers_stay_as_they_are_written_for_the_learner_and_for_init(data_hub, tmp_path, name, text) -> None:
    publish(data_hub, tmp_path, {name: text})

    assert answers() == ANSWERS
    first_rows = preview(DataSpec(path=ID), max_rows=100).rows
    assert answers_in(Rows(source=ID, columns=("answer",), rows=first_rows)) == ANSWERS


def test_the_card_chooses_the_files_and_names_the_labels(data_hub, tmp_path) -> None:
    configs = [
        {"config_name": "a", "data_files": [{"split": "train", "path": "a.csv"}, {"split": "hard", "path": "b.csv"}]},
        {"config_name": "bare", "data_files": "c.csv", "column_names": ["prompt", "answer"]},
        {"config_name": "labels", "data_files": "d.csv"},
    ]
    label = {"name": "answer", "dtype": {"class_label": {"names": {"0": "wrong", "1": "right"}}}}
    info = [{"config_name": "labels", "features": [{"name": "prompt", "dtype": "string"}, label]}]
    card = f"---\n{yaml.safe_dump({'configs': configs, 'dataset_info': info})}---\n"
    files = {"a.csv": TABLE, "b.csv": "prompt,answer\nq,01\n", "c.csv": "q,02\nr,NA\n", "d.csv": "prompt,answer\nq,1\n"}
    publish(data_hub, tmp_path, {"README.md": card, **files})

    assert answers(config="a", split="hard+train[:40%]") == ["01", "007", "1.50"]
    assert answers(config="a", split="all") == [*ANSWERS, "01"]
    assert answers(config="bare") == ["02", "NA"]
    assert answers(config="labels") == ["right"]
    with pytest.raises(ValueError, match=r"spec\.dataset\.path: .* no split 'test', only train, hard"):
        answers(config="a", split="test")


def test_parquet_keeps_its_types_and_its_commit(data_hub, tmp_path) -> None:
    for name, label in (("first", 1), ("second", 0)):
        made = Dataset.from_dict({"answer": [label]}, Features({"answer": ClassLabel(names=["no", "yes"])}))
        made.to_parquet(tmp_path / name / "train.parquet")
        data_hub.publish(tmp_path / name)
    pinned = NEW_RUN.model_copy(update={"data_commits": {ID: next(iter(data_hub.commits))}})

    assert (answers(pinned), answers()) == (["yes"], ["no"])
    data_hub.close()
    assert (answers(pinned), answers()) == (["yes"], ["no"])


def test_while_the_hub_is_down_only_a_complete_download_is_used(data_hub, tmp_path) -> None:
    publish(data_hub, tmp_path, {"train-0.csv": TABLE, "train-1.csv": TABLE})
    for faults in ({"train-1.csv": 503}, dict.fromkeys(("api", "README.md", "train-1.csv"), 503)):
        data_hub.faults = faults
        with pytest.raises(OutageError):
            patiently(answers, Outage("the hub", deadline_seconds=0))

    data_hub.faults = {}
    assert answers() == ANSWERS * 2
    data_hub.close()
    assert answers() == ANSWERS * 2


@pytest.mark.parametrize(("status", "is_used"), [(503, True), (403, False), (404, False)])
def test_a_download_stands_in_for_a_hub_that_is_down_but_not_for_one_that_refuses(data_hub, tmp_path, status, is_used):
    pinned = NEW_RUN.model_copy(update={"data_commits": {ID: publish(data_hub, tmp_path, {"train.csv": TABLE})}})
    assert answers(pinned) == ANSWERS
    data_hub.faults = dict.fromkeys(("api", "README.md", "train.csv"), status)
    HfFileSystem.clear_instance_cache()

    with nullcontext() if is_used else pytest.raises(ValueError, match="cannot be loaded from the Hugging Face hub"):
        assert answers(pinned) == ANSWERS


@pytest.mark.parametrize(
    ("download", "fault"),
    [
        (answers, ""),
        (lambda: snapshot_download(ID, repo_type="dataset"), ""),
        (lambda: snapshot_download(ID, repo_type="dataset", ignore_patterns="*1.csv"), "lacks train-1.csv"),
        (lambda: hf_hub_download(ID, "train-0.csv", repo_type="dataset"), "nothing shows that the cache has all"),
    ],
)
def test_offline_only_a_complete_download_is_used(data_hub, tmp_path, monkeypatch, download, fault) -> None:
    publish(data_hub, tmp_path, {"train-0.csv": TABLE, "train-1.csv": TABLE})
    download()
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.setattr("datasets.config.HF_HUB_OFFLINE", True)

    with pytest.raises(ValueError, match=f"{fault}.* run hf download {ID} ") if fault else nullcontext():
        assert answers() == ANSWERS * 2


def train(folder: Path, num_iterations: int) -> RunDirectory:
    file = stand_ins.write_job(folder, maxIterations=num_iterations)
    job = yaml.safe_load(file.read_text())
    job["spec"]["dataset"] = {"path": ID}
    file.write_text(yaml.safe_dump(job))
    stand_ins.run(file, folder / "run", update=lambda: None, draw=lambda _: None)
    return RunDirectory(folder / "run")


def test_a_run_resumes_on_an_empty_cache_after_the_owner_has_changed_a_row(data_hub, tmp_path) -> None:
    commit = publish(data_hub, tmp_path, {"train.csv": PADDED})
    train(tmp_path, 2)
    publish(data_hub, tmp_path, {"train.csv": PADDED.replace("\n7+1=", "\n1+7=")})
    shutil.rmtree(tmp_path / "cache")

    run = train(tmp_path, 4)

    assert (max(run.find_checkpoints()), pins_of_run(run).data_commits) == (4, {ID: commit})


@pytest.mark.parametrize("is_edited", [False, True])
def test_a_run_that_began_with_guessed_types_continues_without_them_unless_a_row_was_edited(
    data_hub, tmp_path, monkeypatch, caplog, is_edited
) -> None:
    table = PADDED + "no answer then,NA\n"
    commit = publish(data_hub, tmp_path, {"train.csv": table})
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(HubData, "is_text", False)
        earlier_release.setattr(HubData, "rows", HubData.rows_with_guessed_types)
        assert answers()[6] != "007"
        as_written_by_0_12_0(train(tmp_path, 2).path)

    if is_edited:
        publish(data_hub, tmp_path, {"train.csv": table.replace(",007", ",070")})
        HfFileSystem.clear_instance_cache()
        with pytest.raises(Exception, match="are not those with which this run started"):
            train(tmp_path, 4)
        return
    train(tmp_path, 4)
    run = train(tmp_path, 6)
    assert (max(run.find_checkpoints()), pins_of_run(run).data_commits) == (6, {ID: commit})
    assert caplog.text.count("this release reads some of them differently") == 1
