"""The state machine: what a user does to a project, and what has to hold after every step.

It predicts whether each command is refused, and why, so a needless refusal fails like a wrong result.
"""

import contextlib
import json
import random
import re
import tempfile
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.sequences import project
from tests.support.sequences.commands import Outcome, Weights, gvm

from gvm_runs.directory import RunDirectory

_OTHER_BASE, _OTHER_ROWS = "other weights", "are not those with which this run started"
_INTERRUPTED = 130


@dataclass(kw_only=True, slots=True)
class Run:
    """The truth about the project's newest run."""

    name: str
    """Its directory, relative to the project."""
    base: int
    num_rows: int
    length: int
    has_finished: bool = False
    weights: dict[int, Weights] = field(default_factory=dict)
    trained: set[str] = field(default_factory=set)
    held_out: set[str] = field(default_factory=set)


class Machine:
    """One seeded sequence in an empty folder. A violation raises AssertionError.

    With `publish`, the data is on the hub as org/model. It makes a commit of a file, which no run may notice later.
    """

    def __init__(self, seed: int, root: Path, publish: Callable[[Path], None] | None = None) -> None:
        self._random, self._root, self._folder = random.Random(seed), root, root / "project"
        self._lora = ("adapter", None, "merged")[seed % 3]
        self._base, self._num_rows = 0, project.NUM_ROWS
        self._run = Run(name="", base=0, num_rows=0, length=0)
        self.steps: list[str] = []
        self.counts = Counter[str]()
        lora = {"model.lora": {"rank": 2, "alpha": 4, "export": self._lora}}
        on_hub = {"dataset.path": "org/model", "evaluation.datasets": [project.HELD_OUT | {"path": "org/model"}]}
        project.write_project(self._folder, (lora if self._lora else {}) | (on_hub if publish else {}))
        self._publish = publish
        if publish:
            publish(self._folder / "sums.jsonl")

    def play(self, num_steps: int) -> None:
        """Start a run, and take further steps at random."""
        weights = {
            self.run: 1, self.interrupt: 2, self.extend: 2, self.append_rows: 2,
            self.change_base: 2, self.move: 2, self.evaluate: 3, self.export: 2,
        }  # fmt: skip
        first = self._random.choice([self.run, self.run, self.interrupt])
        self.take([first, *self._random.choices(list(weights), list(weights.values()), k=num_steps - 1)])

    def take(self, steps: Sequence[Callable[[], None]]) -> None:
        """Take these steps, and export the run after each of them."""
        for step in steps:
            self.steps.append(step.__name__)
            self.counts[step.__name__] += 1
            step()
            self._check_export(None, "merged")

    def run(self, kill_at: int | None = None) -> None:
        """Start a new run, with settings that only `--set` has."""
        length, before = self._random.randint(1, 3), set(self._folder.glob("runs/*"))
        settings = [f"--set=algorithm.maxIterations={length}", f"--set=algorithm.seed={self._random.randrange(999)}"]
        with contextlib.chdir(self._folder):
            outcome = gvm("run", "job.yaml", "--new", *settings, kill_at=kill_at)
        (created,) = set(self._folder.glob("runs/*")) - before
        self._run = Run(name=f"runs/{created.name}", base=self._base, num_rows=self._num_rows, length=length)
        self._note_training(outcome)

    def interrupt(self) -> None:
        """Train, and kill the learner before one of its writes."""
        (self.extend if self._run.name else self.run)(self._random.randrange(1, 8))

    def extend(self, kill_at: int | None = None) -> None:
        """Resume the run by its directory alone, for longer if it has finished."""
        run, start = self._run, max(self._kept(), default=0)
        length = run.length + 2 * run.has_finished
        longer = [f"--set=algorithm.maxIterations={length}"] if run.has_finished else []
        saved = self._saved_files()
        outcome = self._from_outside("resume", *longer, kill_at=kill_at)
        has_other_rows = run.num_rows != self._num_rows and not self._publish
        causes = {_OTHER_BASE: self._lora and run.base != self._base, _OTHER_ROWS: has_other_rows}
        if start and self._is_refused(outcome, causes):
            assert self._saved_files() == saved, "a refusal has changed the run"
            return
        if not outcome.weights:  # killed while it restored its records
            run.length = length
        elif start:
            assert project.are_equal(outcome.weights[start], run.weights[start]), "it resumed with other weights"
            assert (_OTHER_BASE in outcome.log) == (run.base != self._base), outcome.log
            run.length = length
            if max(self._kept()) > start:  # the warning is repeated until a checkpoint has recorded the new base
                run.base = self._base
        else:
            self._run = Run(name=run.name, base=self._base, num_rows=self._num_rows, length=length)
        self._note_training(outcome)

    def append_rows(self) -> None:
        """With more rows, holdOut would choose others."""
        first, self._num_rows = self._num_rows, self._num_rows + self._random.randint(1, 9)
        project.append_rows(self._folder / "sums.jsonl", range(first, self._num_rows))
        if self._publish:
            self._publish(self._folder / "sums.jsonl")

    def change_base(self) -> None:
        """Replace the weights under the same path. Doing it again restores them."""
        self._base = 1 - self._base
        project.write_model(self._folder / "base", seed=self._base)

    def move(self) -> None:
        """Rename the project, or the run within it."""
        name = f"moved-{len(self.steps)}"
        if self._random.random() < 0.5:
            self._folder = self._folder.rename(self._root / name)
        else:
            (self._folder / self._run.name).rename(self._folder / name)
            self._run.name = name

    def evaluate(self) -> None:
        """Evaluate by the run's directory or by the job file, perhaps with a limit."""
        run, asked, limit = self._run, self._random.choice([None, "best", "final"]), self._random.choice([None, 4, 10])
        options = ["--json"]
        if asked:
            options.append(f"--model=checkpoints/{asked}")
        if limit:
            options.append(f"--limit={limit}")
        if asked and self._kept() and run.name.startswith("runs/") and self._random.random() < 0.5:
            with contextlib.chdir(self._folder):
                outcome = gvm("eval", "job.yaml", *options)
        else:
            outcome = self._from_outside("eval", *options)
        final = self._files.final_model
        last = max([*self._kept(), *self._accuracies()], default=0)
        is_current = final.exists() and json.loads((final / "gvm_checkpoint.json").read_text())["iteration"] == last
        causes = {
            "no checkpoint yet": not self._kept(),
            "has not finished": asked == "final" and not (run.has_finished or is_current),
            _OTHER_BASE: self._lora == "adapter" and run.base != self._base,
        }
        if self._is_refused(outcome, causes):
            return
        (result,) = json.loads(outcome.stdout)
        self._check_model(asked, result["iteration"], outcome.weights[0])
        assert not outcome.evaluated & run.trained, "it evaluated rows that were trained on"
        assert outcome.evaluated <= run.held_out, "it evaluated other rows than the run"
        assert len(outcome.evaluated) == min(limit or project.NUM_HELD_OUT, project.NUM_HELD_OUT)
        self.counts["evaluations checked"] += 1

    def export(self) -> None:
        """Export any checkpoint in any format."""
        asked = self._random.choice(["best", "final", *map(str, self._kept())])
        self._check_export(asked, self._random.choice(["merged", "adapter"]) if self._lora else "merged")

    def _check_export(self, asked: str | None, form: str) -> None:
        with tempfile.TemporaryDirectory() as folder:
            checkpoint = [f"--checkpoint={asked}"] if asked else []
            outcome = self._from_outside("export", folder, f"--format={form}", *checkpoint)
            lacks_base = "adapter" in (self._lora, form) and self._run.base != self._base
            if not self._is_refused(outcome, {"no checkpoint yet": not self._kept(), _OTHER_BASE: lacks_base}):
                (iteration,) = re.findall(r"from iteration (\d+)", outcome.stdout)
                self._check_model(asked, int(iteration), project.read_weights(Path(folder)))
                self.counts["exports checked"] += 1

    def _check_model(self, asked: str | None, iteration: int, weights: Weights) -> None:
        assert project.are_equal(weights, self._run.weights[iteration]), f"these are not the weights of {iteration}"
        others = (other_weights for at, other_weights in self._run.weights.items() if at != iteration)
        self.counts["models equal to another iteration's"] += any(
            project.are_equal(weights, other_weights) for other_weights in others
        )
        newest = max(self._kept())
        if asked in (None, "best"):
            _, expected = max((accuracy, at) for at, accuracy in self._accuracies().items() if 0 < at <= newest)
        else:
            expected = newest if asked == "final" else int(str(asked))
        assert iteration == expected, f"{asked or 'the default'} is iteration {expected}, not {iteration}"

    def _note_training(self, outcome: Outcome) -> None:
        assert outcome.code in (0, _INTERRUPTED), outcome.stderr
        run = self._run
        run.has_finished = outcome.code == 0
        run.weights |= outcome.weights
        run.trained |= outcome.trained
        run.held_out |= outcome.evaluated
        assert not run.trained & run.held_out, "a held-out row was trained on"
        assert not run.has_finished or max(outcome.weights) == run.length, "it forgot an earlier --set"
        self.counts["learners killed"] += not run.has_finished

    def _is_refused(self, outcome: Outcome, causes: Mapping[str, object]) -> bool:
        """Check that the command was refused with the first cause that holds, and only then."""
        cause = next((words for words, holds in causes.items() if holds), None)
        if cause is None:
            assert outcome.code in (0, _INTERRUPTED), outcome.stderr
            return False
        assert (outcome.code, cause in outcome.stderr) == (2, True), f"not refused with {cause!r}: {outcome.stderr}"
        self.counts[f"refused: {cause}"] += 1
        return True

    def _from_outside(self, command: str, *options: str, kill_at: int | None = None) -> Outcome:
        with contextlib.chdir(self._root):
            return gvm(command, self._files.path.relative_to(self._root), *options, kill_at=kill_at)

    @property
    def _files(self) -> RunDirectory:
        return RunDirectory(self._folder / self._run.name)

    def _kept(self) -> dict[int, Path]:
        return self._files.find_checkpoints()

    def _saved_files(self) -> dict[Path, bytes]:
        run = self._files
        records = [run.job, run.metrics, run.training_prompts, run.path / "inputs.json"]
        models = [file for folder in (run.final_model, *self._kept().values()) for file in folder.rglob("*")]
        return {file: file.read_bytes() for file in (*records, *models) if file.is_file()}

    def _accuracies(self) -> dict[int, float]:
        lines = [json.loads(line) for line in self._files.metrics.read_text().splitlines()]
        lines += [json.loads((path / "loop.json").read_text())["metricsLine"] for path in self._kept().values()]
        return {line["iteration"]: line["eval"]["heldout"]["accuracy"] for line in lines}
