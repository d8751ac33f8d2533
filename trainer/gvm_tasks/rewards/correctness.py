"""Knows whether a run's rewards still say which responses are correct.

A user's reward without `acceptThreshold` does so as long as all its values are 0 or 1. After that, the run reports
only rewards. Training and the choice of prompts follow the values in either case.
"""

from collections.abc import Sequence
from dataclasses import replace

from gvm_api.errors import InvalidInputError
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.reward_use import undefined_correctness
from gvm_api.spec import JobSpec
from gvm_api.spec.reward import is_verdict
from gvm_tasks.datatypes.samples import Group


class Correctness:
    """Follows the values of the parts that decide acceptance. `trains` is false for an evaluation alone."""

    def __init__(self, spec: JobSpec, *, trains: bool = True) -> None:
        self._spec, self._trains = spec, trains
        self._undefined = {part.name for part in spec.reward.resolved_parts if not part.defines_correct}
        self._graded: set[str] = set()

    def recall(self, lines: Sequence[IterationRecord]) -> None:
        """Continue after a run's records."""
        self._graded |= self._undefined.intersection(name for line in lines for name in line.graded_rewards or ())

    def noted_in(self, line: IterationRecord) -> IterationRecord:
        """The record with what `recall` needs."""
        return line.model_copy(update={"graded_rewards": tuple(sorted(self._graded))}) if self._graded else line

    def observe(self, groups: Sequence[Group]) -> None:
        """Take note of these responses' rewards.

        Raises:
            InvalidInputError: one is neither 0 nor 1, and the job needs to know what is correct.
        """
        for group in groups:
            if (name := self._deciding(group)) not in self._undefined:
                continue
            for rollout in group.rollouts:
                value = rollout.reward_parts.get(name) if self._spec.reward.parts else rollout.reward
                if value is None or rollout.is_penalised or is_verdict(value):
                    continue
                if error := undefined_correctness(self._spec, name, value, trains=self._trains):
                    raise InvalidInputError.wrapping(error)
                self._graded.add(name)
                break

    def reported(self, groups: Sequence[Group]) -> list[Group]:
        """The groups for the run's records, in which a reward that is no verdict has the outcome "scored"."""
        return [_scored(group) if self._deciding(group) in self._graded else group for group in groups]

    def _deciding(self, group: Group) -> str:
        return (group.prompt.rewards or self._spec.reward.deciding_first)[0]


def _scored(group: Group) -> Group:
    return replace(group, rollouts=tuple(replace(r, outcome="scored") if r.is_judged else r for r in group.rollouts))
