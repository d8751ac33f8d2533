"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import choice, digits, reasoning, recipe, waste

STUDIES = {study.name: study for task in (recipe, choice, waste, reasoning, digits) for study in task.STUDIES}
