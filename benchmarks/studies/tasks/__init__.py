"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import overlap, reasoning, recipe

STUDIES = {study.name: study for task in (recipe, reasoning, overlap) for study in task.STUDIES}
