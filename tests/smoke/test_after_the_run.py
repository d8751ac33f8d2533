"""The steps of docs/after-training.md on a finished run, except those that start servers."""

import json
import re

from real_runs import metrics
from typer.testing import CliRunner

from gvm_cli.main import app


def test_the_best_checkpoint_is_linked_and_named(run) -> None:
    accuracies = [line["eval"]["heldout"]["accuracy"] for line in metrics(run.run_dir)[1:]]
    best = len(accuracies) - accuracies[::-1].index(max(accuracies))
    assert (run.run_dir / "checkpoints/best").samefile(run.run_dir / f"checkpoints/iteration-{best:06}/model")
    progress = json.loads((run.run_dir / "status.json").read_text())["progress"]
    assert (progress["bestIteration"], progress["bestCheckpoint"]) == (best, "checkpoints/best")
    assert f"{run.run_dir}/checkpoints/best" in run.output
    assert re.search(r"change .*95 % interval .* on 32 prompts", " ".join(run.output.split()))


def test_saved_evaluation_responses_match_the_recorded_accuracy(run) -> None:
    printed = CliRunner().invoke(app, ["samples", str(run.run_dir), "--eval", "--json", "-n", "0"]).stdout
    rows, lines = [json.loads(line) for line in printed.splitlines()], metrics(run.run_dir)
    for iteration in (0, run.num_iterations):
        verdicts = [row["outcome"] == "accepted" for row in rows if row["iteration"] == iteration]
        assert (len(verdicts), sum(verdicts) / 64) == (64, lines[iteration]["eval"]["heldout"]["accuracy"])


def test_the_exported_model_answers_in_transformers(run, tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    assert CliRunner().invoke(app, ["export", str(run.run_dir), "my-model"]).exit_code == 0
    (program,) = re.findall(r"```python\n(.*?)```", (tmp_path / "my-model/README.md").read_text(), flags=re.DOTALL)
    greedy = program.replace("do_sample=True", "do_sample=True, min_p=1.0")
    exec(greedy.replace("Your question", "12+25="), {})
    assert re.search(r"#\d+$", capsys.readouterr().out)
