"""Checks the data sets of a job that are on this machine before anything is started."""

from importlib.util import find_spec
from pathlib import Path

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import DataSpec, EvaluationDataset, JobSpec, ModelSpec
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.evaluation_sets import default_split
from gvm_tasks.prompts.files.formats import one_line
from gvm_tasks.prompts.job_problems import JobProblems, check_sizes, read_problems
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.row_images import RowImages
from gvm_tasks.prompts.rows import SFT_DATASET, by_field, open_rows


def check_files(spec: JobSpec, pins: RunPins = NEW_RUN, *, renders: bool = False) -> list[SpecProblem]:
    """Check format, columns, IDs, questions, answers, prompt template and number of rows. Returns warnings.

    Hub IDs are left to the learner, because downloading them can take minutes. With `renders`, chat template and
    lengths are checked too if the model is a folder, which takes seconds to import transformers.

    Raises:
        ValueError: the first problem, with field, value and fix.
    """
    if not all(map(is_here, spec.dataset.sets)):
        local_sets = {field: data for field, data in by_field(spec).items() if is_here(data) and field != SFT_DATASET}
        return [remark for field, data in local_sets.items() for remark in _check_alone(spec, data, field)]
    problems = read_problems(spec, pins, is_wanted=is_here)
    if renders and _has_tokenizer(spec.model):
        return _check_rendered(problems)
    return check_problems(problems)


def check_problems(problems: JobProblems) -> list[SpecProblem]:
    """`check_files` for data sets that have been read, without a tokenizer."""
    counts = []
    for problem_set in (*problems.training, *problems.evaluation.values()):
        if not problems.spec.dataset.use_chat_template:
            problem_set.require_text(problem_set)
        counts.append(sum(1 for _ in problem_set))
    return [*check_sizes(problems, counts[: len(problems.training)]), *problems.remarks()]


def _has_tokenizer(model: ModelSpec) -> bool:
    """Whether the tokenizer is on this machine, and can be loaded without running the model's code."""
    has_file = Path(model.path, "tokenizer.json").is_file()
    return has_file and not model.trust_remote_code and find_spec("transformers") is not None


def _check_rendered(problems: JobProblems) -> list[SpecProblem]:
    from gvm_tasks.prompts.loading import prompts_of
    from gvm_tasks.prompts.prompt_set import remarks
    from gvm_tasks.prompts.tokenizer import load_tokenizer

    try:
        tokenizer = load_tokenizer(problems.spec.model, problems.pins)
    except Exception as error:  # `tokenizers` raises a bare Exception for a damaged file
        raise SpecError(
            "spec.model.path", f"its tokenizer cannot be loaded ({one_line(error)})", "save it again"
        ) from error
    return remarks(*prompts_of(problems, tokenizer))


def is_here(data: DataSpec) -> bool:
    """Whether the data set is a file or a folder on this machine."""
    return Path(data.path).expanduser().exists()


def _check_alone(spec: JobSpec, data: DataSpec, field: str) -> list[SpecProblem]:
    """Check a data set without the template, whose placeholders depend on the training set's columns."""
    if isinstance(data, EvaluationDataset) and not data.split:
        data = data.model_copy(update={"split": default_split(spec, data, NEW_RUN, field=field)})
    rows = open_rows(data, field=field)
    rows.require_columns(data, field=field)
    problems = Problems(rows=rows, data=data, field_name=field, template="{prompt}", placeholders=())
    if spec.has_images:
        at = data.source_in(spec.dataset) if isinstance(data, EvaluationDataset) else None
        problems.images = RowImages.of(
            rows, data, spec.dataset if at is None else spec.dataset.sets[at], field_name=field
        )
    for _ in problems:  # iterating checks every row
        pass
    return [*rows.remarks_on_files(field=field), *problems.remarks()]
