"""The studies, by the task on which they train."""

from benchmarks.studies.tasks import overlap, reasoning, recipe, updates

STUDIES = {study.name: study for task in (recipe, reasoning, overlap, updates) for study in task.STUDIES}
