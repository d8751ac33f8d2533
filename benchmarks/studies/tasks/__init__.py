"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import digits, reasoning, reverse, waste, word_problems

STUDIES = {study.name: study for task in (waste, reasoning, reverse, digits, word_problems) for study in task.STUDIES}
