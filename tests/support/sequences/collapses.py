"""For collapses: a run with a mirror is trained, ruined, killed, cut off from its judge, and taken back.

Which models are sound is known from the learning rates that they were trained with, and not from the run's verdict.
"""

import contextlib
import json
import random
import re
import shlex
import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.support.sequences import judge, project
from tests.support.sequences.commands import AT_START, EVALUATION_TEMPERATURE, Outcome, Weights, gvm

from gvm_runs.directory import RunDirectory
from gvm_runs.models import NoSuchModelError, RunModels

_RUN, _MIRROR, _DATA = RunDirectory(Path("runs/sums")), RunDirectory(Path("mirror")), Path("sums.jsonl")
_RUINOUS, _INTERRUPTED = 0.1, 130
_HELD_OUT, _GUARDED = project.ARITHMETIC / "eval.jsonl", "--set=learner.stopOnCollapse=true"


class CollapseMachine:
    """One seeded sequence in an empty folder. A violation raises AssertionError."""

    def __init__(self, seed: int, root: Path) -> None:
        self._random, self._root = random.Random(seed), root
        self._weights: dict[int, Weights] = {}
        self._is_ruined = False
        self.steps: list[str] = []
        self.counts = Counter[str]()
        held_out = {"name": "heldout", "path": str(_HELD_OUT), "limit": 24}
        storage = {"keepLast": 1, "keepBest": seed % 2 == 1, "checkpointEveryIterations": self._random.randint(1, 2)}
        settings = {
            "dataset.path": str(_DATA),
            "reward": {"type": "python", "function": f"{judge.__name__}:correct", "workers": 1, "timeoutSeconds": 60},
            "runPolicy.outageDeadlineSeconds": 1,
            "algorithm.seed": seed,
            "algorithm.maxIterations": 3,
            "learner.learningRate": 1e-5,
            "evaluation.everyIterations": self._random.randint(1, 3),
            "evaluation.datasets": [held_out | {"temperature": EVALUATION_TEMPERATURE}],
            "storage": storage | {"saveSamples": False, "mirror": {"url": f"file://{root}/mirror"}},
        }
        project.write_project(root, project.SOLVING | settings)
        shutil.copy(project.ARITHMETIC / "tune.jsonl", root / _DATA)

    def play(self, num_steps: int) -> None:
        """Start a run, and take further steps at random."""
        steps = [self.extend, self.ruin, self.ruin, self.go_back, self.go_back, self.ask_wrongly, self.lose_volume]
        steps += [self.go_on, self.lose_judge, self.lose_judge]
        self.take([self.run, *self._random.choices(steps, k=num_steps - 1)])

    def take(self, steps: Sequence[Callable[[], None]]) -> None:
        """Take these steps, and check the default model after each of them."""
        with contextlib.chdir(self._root):
            for step in steps:
                self.steps.append(step.__name__)
                self.counts[step.__name__] += 1
                step()
                self._check_default()

    def run(self) -> None:
        """Train at a sound rate."""
        self._complete("run", "job.yaml")

    def extend(self) -> None:
        """Train further, which a collapse forbids."""
        if self._is_ruined:
            self._is_refused("has collapsed", self._longer(2), _GUARDED)
        else:
            self._complete("resume", _RUN.path, self._longer(2))

    def ruin(self) -> None:
        """Train further at a rate that destroys the model in one update."""
        if not self._is_ruined:
            last = self._newest
            self._complete("resume", _RUN.path, self._longer(8), _GUARDED, f"--set=learner.learningRate={_RUINOUS}")
            self._is_ruined = True
            assert self._newest < last + 8, "the collapse has not ended the run"

    def go_on(self) -> None:
        """Train further, whether or not the model has collapsed."""
        self._complete("resume", _RUN.path, self._longer(3), "--set=learner.stopOnCollapse=false")

    def lose_judge(self, num_rows: int | None = None) -> None:
        """Train further and restart, while the judge fails for so many held-out rows. 0 stands for all prompts."""
        if self._is_ruined:
            return
        num_rows = self._random.choice([0, 18]) if num_rows is None else num_rows
        prompts = [json.loads(row)["prompt"] for row in _HELD_OUT.read_text().splitlines()[:num_rows]]
        judge.OUTAGE.write_text(json.dumps(prompts))
        end = self._newest + 3
        command = ("resume", _RUN.path, self._longer(3), _GUARDED)
        for _ in range(2):
            if (outcome := self._noting(gvm(*command))).code == 0:
                break
            assert (outcome.code, "has been unavailable" in outcome.stderr) == (1, True), outcome.stderr
            self.counts["outages that ended a learner"] += 1
        judge.OUTAGE.unlink()
        if outcome.code:
            self._complete(*command)
        lines = _RUN.read_metrics().records
        in_scores = [score.num_penalised for line in lines for score in line.scores.values()]
        assert not any([*in_scores, *(line.num_penalised for line in lines)]), "an outage has made a response wrong"
        assert self._newest == end, "an outage has ended the run"
        self.counts["scores without their judge"] += any(score.num_unjudged for score in lines[-1].scores.values())

    def go_back(self, kill_at: int | None = None) -> None:
        """Go back to a sound checkpoint, or to the beginning."""
        sound = self._sound_iterations()
        target = self._random.choice([0, *(at for at in _RUN.find_checkpoints() if at in sound)])
        rate, weights = self._random.choice([2e-6, 4e-6, 8e-6]), self._weights[target]
        settings = [f"--set=learner.learningRate={rate:.1e}", f"--set=algorithm.maxIterations={target + 3}"]
        deletes = ["--delete-abandoned"] if self._random.random() < 0.5 else []
        self._complete("resume", _RUN.path, f"--iteration={target}", *settings, *deletes, kill_at=kill_at)
        self._is_ruined = False
        assert project.are_equal(self._weights[target], weights), "it went back to other weights"
        rates = [line.learning_rate for line in _RUN.read_metrics().records if line.iteration > target]
        assert rates == [rate] * 3, f"the request was forgotten: the rates after iteration {target} are {rates}"
        assert not (deletes and any(_RUN.abandoned.glob("*/checkpoints"))), "abandoned checkpoints are left"

    def ask_wrongly(self) -> None:
        """Ask to go back with edited data, or to a checkpoint that does not exist."""
        options = (self._longer(9), "--set=learner.learningRate=1.0e-3", "--delete-abandoned")
        if self._random.random() < 0.5:
            self._is_refused("has no checkpoint of iteration", f"--iteration={self._newest + 1}", *options)
            return
        rows = _DATA.read_text()
        _DATA.write_text("".join(json.dumps(json.loads(row) | {"answer": "7"}) + "\n" for row in rows.splitlines()))
        self._is_refused("sums.jsonl", f"--iteration={min(_RUN.find_checkpoints())}", *options)
        _DATA.write_text(rows)

    def lose_volume(self) -> None:
        """Delete the run directory, and start the job that the mirror has recorded."""
        shutil.rmtree(_RUN.path)
        shutil.copy(_MIRROR.job, "recorded.yaml")
        before = max(_MIRROR.find_checkpoints())
        outcome = gvm("run", "recorded.yaml")
        assert outcome.code == 0, outcome.stderr
        assert list(outcome.weights) == [before], f"it had {before} iterations, and trained {sorted(outcome.weights)}"

    def _complete(self, *command: object, kill_at: int | None = None) -> None:
        """Run a command, perhaps kill it, and then do what it has printed."""
        kill_at = kill_at or self._random.choice([None, AT_START, *self._random.sample(range(12), 2)])
        outcome = self._noting(gvm(*command, kill_at=kill_at))
        if outcome.code == _INTERRUPTED:
            self.counts["learners killed"] += 1
            advice = re.search(r"interrupted; run (.*) to (?:start from|.* iteration (\d+))", outcome.stderr)
            assert advice, outcome.stderr
            again = command if advice[1] == "the same command" else shlex.split(advice[1])[1:]
            outcome = self._noting(gvm(*again))
            assert min(outcome.weights, default=None) == int(advice[2] or 0), f"it has not done this: {advice[0]}"
        assert outcome.code == 0, outcome.stderr

    def _noting(self, outcome: Outcome) -> Outcome:
        self._weights |= outcome.weights
        return outcome

    def _is_refused(self, cause: str, *options: str) -> None:
        before = _files()
        outcome = gvm("resume", _RUN.path, *options)
        assert (outcome.code, cause in outcome.stderr) == (2, True), f"not refused with {cause!r}: {outcome.stderr}"
        changed = {path for path, _ in before.items() ^ _files().items()}
        assert not changed, f"a refusal has changed {sorted(changed)}"
        self.counts[f"refused: {cause}"] += 1

    def _check_default(self) -> None:
        sound, lines = self._sound_iterations(), _RUN.read_metrics().records
        scores = {line.iteration: line.scores["heldout"] for line in lines if line.scores}
        scored = [(score.accuracy, at) for at, score in scores.items() if not score.num_unjudged]
        _, best = max(pair for pair in scored if pair[1] in sound)
        for folder in (_RUN, _MIRROR):
            try:
                chosen = RunModels(folder, _RUN.read_job().spec).choose()
            except NoSuchModelError as error:
                raise AssertionError(f"the best good model, {best}, is disowned in {folder.path}") from error
            assert chosen.iteration == best, f"the default in {folder.path} is {chosen.iteration}, and not {best}"
            assert project.are_equal(project.read_weights(chosen.model), self._weights[best])
        self.counts["defaults checked"] += 1

    def _sound_iterations(self) -> range:
        lines = _RUN.read_metrics().records
        return range(1, min((at.iteration for at in lines if at.learning_rate == _RUINOUS), default=self._newest + 1))

    def _longer(self, num_iterations: int) -> str:
        return f"--set=algorithm.maxIterations={self._newest + num_iterations}"

    @property
    def _newest(self) -> int:
        return max(_RUN.find_checkpoints())


def _files() -> dict[Path, bytes]:
    """All but the logs, the status and the allocator's database, which starting any process changes."""
    files = [file for folder in (_RUN, _MIRROR) for file in folder.path.rglob("*") if file.is_file()]
    kept = [file for file in files if _RUN.logs not in file.parents and file not in (_RUN.status, _RUN.database)]
    return {file: file.read_bytes() for file in kept}
