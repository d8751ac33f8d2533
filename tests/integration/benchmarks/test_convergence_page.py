"""The pages show what is in the records of benchmarks/results, and `gvm compare` reads these records."""

import json
import re
import shlex
import shutil
from contextlib import chdir
from pathlib import Path

import numpy as np
import pytest
from benchmarks.convergence import published, unpack
from benchmarks.convergence.options import chosen_studies, new_parser
from benchmarks.convergence.page import PAGES, STUDIES, published_results, with_tables
from benchmarks.convergence.results import read_curve
from benchmarks.convergence.studies import Trial, load_studies
from typer.testing import CliRunner

from gvm_cli.main import app

TEXT = STUDIES.read_text()


@pytest.fixture(autouse=True)
def _from_the_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(Path(__file__).parents[3])


def calls_of(command: str) -> list[list[str]]:
    """The arguments of each call of a command on the page."""
    calls = re.findall(rf"^    {command} (.*)", TEXT.replace("\\\n", ""), re.MULTILINE)
    assert calls
    return [shlex.split(arguments, comments=True) for arguments in calls]


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the arithmetic study's runs, below one in which the page's command has unpacked them."""
    folder = tmp_path_factory.mktemp("unpacked")
    with chdir(folder):
        for arguments in calls_of("python -m benchmarks.convergence.unpack"):
            unpack.main(arguments)
    return folder / "runs/results/arithmetic"


def compare(arguments: list[str], folder: Path) -> str:
    done = CliRunner().invoke(app, ["compare", *arguments, "-o", str(folder / "page.html")], env={"COLUMNS": "300"})
    assert done.exit_code == 0, done.output
    return done.stdout


def test_every_study_is_reported_and_every_record_belongs_to_a_study() -> None:
    studies = load_studies()
    assert set(studies) <= set(re.findall(r"[\w-]+", " ".join(re.findall(r"`[\w-]+`|<!--.*-->", TEXT))))
    for name, study in studies.items():
        assert set(published_results(name)) == set(study.designs)
        assert set(published.published_runs(name)) == {f"{each.design}-{each.seed}" for each in study.trials({})}


@pytest.mark.parametrize("page", PAGES, ids=["studies", "performance"])
def test_the_tables_are_up_to_date(page: Path) -> None:
    assert "<!-- end -->" in page.read_text()
    assert with_tables(page.read_text()) == page.read_text(), "run python -m benchmarks.convergence.page"


def test_a_figure_that_was_changed_by_hand_is_restored() -> None:
    table = with_tables("<!-- tokens: skills --><!-- end -->")
    assert " ± " in table
    assert with_tables(table.replace(" ± ", "9 ± ")) == table


def test_the_benchmark_accepts_the_commands_on_the_page() -> None:
    for arguments in calls_of("python -m benchmarks.convergence"):
        assert chosen_studies(new_parser(None).parse_args(arguments))


@pytest.mark.parametrize(("arguments", "ratio"), [*zip(calls_of("gvm compare"), ["1.59", "3.74"], strict=True)])
def test_gvm_compare_draws_the_records_as_the_page_says(
    unpacked: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], ratio: str
) -> None:
    monkeypatch.chdir(unpacked.parents[2])
    said = compare(arguments, tmp_path)
    assert re.search(rf"gvm reaches uniform's best mean accuracy .* with {ratio} times fewer tokens", said)
    assert (tmp_path / "page.png").exists()
    assert (tmp_path / "page_by_time.png").exists()


@pytest.mark.parametrize("design", ["gvm", "uniform-1", "uniform-4"])
def test_the_last_accuracies_in_the_table_are_those_of_the_unpacked_runs(unpacked: Path, design: str) -> None:
    ends = [json.loads(path.read_text().splitlines()[-1]) for path in unpacked.glob(f"{design}-7?/metrics.jsonl")]
    tokens, accuracy = np.mean([(end["tokens_total"], end["eval"]["heldout"]["accuracy"]) for end in ends], axis=0)
    table = TEXT.partition("<!-- tokens: arithmetic -->")[2]
    line = next(each for each in table.splitlines() if each.startswith(f"| {design} "))
    shown = re.findall(r"(\d+)k \.(\d{3})", line)[-1]
    assert (float(shown[0]), float(shown[1])) == pytest.approx((tokens / 1e3, accuracy * 1e3), abs=0.51)


@pytest.mark.parametrize("elapsed", [None, 1e9])
def test_runs_without_a_time_in_common_are_still_compared(
    unpacked: Path, tmp_path: Path, elapsed: float | None
) -> None:
    metrics = shutil.copytree(unpacked / "gvm-70", tmp_path / "run") / "metrics.jsonl"
    lines = [json.loads(line) | {"elapsed_seconds": elapsed} for line in metrics.read_text().splitlines()]
    metrics.write_text("".join(json.dumps(line) + "\n" for line in lines))
    compare([f"a={unpacked / 'gvm-70'}", f"b={metrics.parent}"], tmp_path)
    assert not (tmp_path / "page_by_time.png").exists()


def test_publishing_adds_and_replaces_runs_but_only_those_that_have_succeeded(
    unpacked: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = published.published_runs("arithmetic")
    monkeypatch.setattr(published, "RECORDS", tmp_path)
    # These jobs have different fields, so that one is stored by removing fields from the other.
    trials = {Trial(design, 70, 2e-4): unpacked / f"{design}-70" for design in ("uniform-1", "gvm")}
    published.publish("mine", {}, dict.fromkeys(trials, unpacked / "uniform-1-70"))
    published.publish("mine", {}, {Trial("gvm", 70, 2e-4): unpacked / "gvm-70"})
    assert published.published_runs("mine") == {name: before[name] for name in ("uniform-1-70", "gvm-70")}
    np.testing.assert_array_equal(before["gvm-70"].curve, read_curve(unpacked / "gvm-70"))

    (tmp_path / "run").mkdir()
    (tmp_path / "run/status.json").write_text('{"phase": "Running"}')
    with pytest.raises(ValueError, match="is Running; publish runs that have succeeded"):
        published.publish("mine", {}, {Trial("gvm", 71, 2e-4): tmp_path / "run"})
    assert len(published.published_runs("mine")) == 2
