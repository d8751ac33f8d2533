"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import digits, reasoning, recipe

STUDIES = {study.name: study for task in (recipe, reasoning, digits) for study in task.STUDIES}
