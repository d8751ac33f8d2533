"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import digits, lists, reasoning, reverse, waste, word_problems

STUDIES = {
    study.name: study for task in (waste, lists, reasoning, reverse, digits, word_problems) for study in task.STUDIES
}
