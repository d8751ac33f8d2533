"""Checks the data sets of a job that are on this machine before anything is started."""

from pathlib import Path

from gvm_api.spec import DataSpec, JobSpec
from gvm_trainer.prompts.problems import Problems, check_number, read_problems
from gvm_trainer.prompts.rows import by_field, open_rows


def check_files(spec: JobSpec) -> list[str]:
    """Check format, columns, IDs, questions, answers, prompt template and number of rows. Returns warnings.

    Hub IDs are left to the learner, because downloading them can take minutes.

    Raises:
        ValueError: the first problem, with field, value and fix.
    """
    if not _is_here(spec.dataset):
        return [remark for field, data in by_field(spec).items() if _is_here(data) for remark in _alone(data, field)]
    problems = read_problems(spec, is_wanted=_is_here)
    num_prompts, *_ = [sum(1 for _ in each) for each in (problems.training, *problems.evaluation.values())]
    check_number(spec, problems.training, num_prompts)
    return problems.remarks()


def _is_here(data: DataSpec) -> bool:
    return Path(data.path).expanduser().exists()


def _alone(data: DataSpec, field: str) -> list[str]:
    """Check an evaluation set without the template, whose placeholders depend on the training set's columns."""
    rows = open_rows(data, field=field)
    rows.require_columns(data, field=field)
    problems = Problems(rows=rows, data=data, field_name=field, template="{prompt}", placeholders=())
    for _ in problems:
        pass
    return [*rows.remarks_on_files(field=field), *problems.remarks()]
