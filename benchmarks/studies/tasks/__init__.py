"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import digits, reasoning, reverse, word_problems

STUDIES = {study.name: study for task in (reasoning, reverse, digits, word_problems) for study in task.STUDIES}
