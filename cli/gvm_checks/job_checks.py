"""The entry to the checks of a job beyond its file: its model, data, rewards and tools. It prints nothing."""

import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path

from gvm_api.errors import SpecError, SpecProblem, refusals
from gvm_api.job_file.changes import refuse_hidden
from gvm_api.job_file.proved_faults import proved_faults
from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.load import InvalidJobError, one_line
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.teacher import TEACHER, blaming_the_teacher
from gvm_checks.dry_run.findings import Note, Request, cluster_only_warning, not_installed_warning
from gvm_checks.dry_run.starting import dry_run
from gvm_checks.model_configuration import cache_configuration, configuration_here, without_adapter
from gvm_checks.model_support import check_job_model, check_learner_knows, kernel_warnings, unless_other_image
from gvm_checks.queue_checks import queue_warnings
from gvm_host import model_folder
from gvm_host.starting_model import check_start, server_differences
from gvm_host.user_code import code_folder, declare_code, relative_to
from gvm_operator.children import model_copy
from gvm_operator.children.placement import one_node_warnings
from gvm_runs.pins import NEW_RUN, RunPins

STATIC_CHECKS = "GVM_STATIC_CHECKS"
Show = Callable[[str], None]
Progress = Callable[[str], AbstractContextManager[Callable[[int, int], None]]]
"""Takes a title, and gives a function that is told how much of a total is done."""
_GENERATION = re.compile(r"\{%-?\s*(end)?generation\s*-?%\}")


def check_job(
    job: GVMTrainingJob,
    *,
    runs_here: bool,
    static: bool = False,
    calls_services: bool = False,
    is_brief: bool = False,
    trains: bool = True,
    resumes: bool = False,
    resumed_run: Path | None = None,
    pins: RunPins = NEW_RUN,
    show: Show = lambda _: None,
    progress: Progress = lambda _: nullcontext(lambda *_: None),
) -> list[SpecProblem]:
    """Check everything that the job names and this machine has, and return the warnings about it.

    `calls_services`, `trains`, `resumes`, `resumed_run` and `pins` are those of a `Request`.

    Args:
        runs_here: whether it is about to run on this machine. Otherwise what is missing here only gets a warning,
            because it may exist where the job will run, and the dry run shows what it has tried.
        static: whether to leave out the dry run, as the variable GVM_STATIC_CHECKS does too.
        is_brief: whether the dry run only shows its prompt and responses as evidence for a problem.
        show: gets what was tried and what was left out, unless the job runs here.
        progress: follows the reading of a large file.

    Raises:
        InvalidJobError: the job cannot start.
    """
    refuse_hidden(job.spec)
    declare_code(job.spec)
    model_copy.refuse_own_model(job)
    for field, copied in model_copy.models_of(job).items() if runs_here else ():
        fix = f"run this job there with gvm submit, or give a folder that gvm export {copied.job} has written"
        raise InvalidJobError([SpecProblem(field, f"{copied.uri!r} is the model of a job in a cluster", fix)])
    if not (runs_here or is_static(static)):
        for model in job.spec.models.values():
            cache_configuration(model)
    warnings: list[SpecProblem] = []
    problems: list[SpecProblem] = []
    failed = set()

    def make(*checks: Iterable[SpecProblem]) -> None:
        for check in checks:
            try:
                warnings.extend(check)
            except InvalidJobError as error:
                problems.extend(error.errors)
            except ValueError as error:
                failed.add(check)
                problems.append(SpecProblem.of(error))

    data = _data(job, runs_here=runs_here, progress=progress)
    make(
        _model(job, runs_here=runs_here, is_new=pins.is_new),
        _teacher(job, runs_here=runs_here) if trains else (),
        _chat_template(job.spec.model.chat_template),
        data,
        _code(job, runs_here=runs_here),
    )
    if job.spec.environment is None and any(part.type == "environment" for part in job.spec.reward.resolved_parts):
        fix = "add a class or an agent there"
        problems.append(SpecProblem("spec.reward", "type environment needs spec.environment", fix))
    if not runs_here:
        make(one_node_warnings(job), queue_warnings(job))
    warnings += [*proved_faults(job.spec, trains=trains), *(training_warnings(job.spec) if trains else ())]
    is_new = not (resumes or (runs_here and job.spec.storage.mirror))  # only the learner reads the mirror
    if not (is_static(static) or problems or (is_new and refusals(warnings))):
        request = Request(
            spec=job.spec,
            runs_here=runs_here,
            has_code=not _lacks_code(job),
            calls_services=calls_services,
            trains=trains,
            resumes=resumes,
            resumed_run=resumed_run,
            pins=pins,
        )
        make(_dry_run(job, request, is_brief=is_brief, show=show))
    elif data not in failed:
        make(_rows(job, runs_here=runs_here, pins=pins))
    if is_new:
        problems += refusals(warnings)
    if problems:
        raise InvalidJobError(list({str(problem): problem for problem in problems}.values()))
    return warnings


def is_static(option: bool) -> bool:
    """Whether `--static` or the environment leaves out the dry run."""
    return option or os.environ.get(STATIC_CHECKS, "") not in ("", "0", "false")


def _dry_run(job: GVMTrainingJob, request: Request, *, is_brief: bool, show: Show) -> Iterator[SpecProblem]:
    outputs = list(dry_run(job, request))
    problems = [output.problem for output in outputs if isinstance(output, SpecError)]
    shown_kinds = () if request.runs_here else ("untried",) if is_brief and not problems else ("untried", "shown")
    for output in outputs:
        if isinstance(output, SpecProblem):
            yield replace(output, is_proved=output.is_proved and request.trains)
        elif isinstance(output, Note) and output.kind in shown_kinds:
            show(f"not tried: {output.text}" if output.kind == "untried" else output.text)
    if problems:
        raise InvalidJobError(problems)


def _model(job: GVMTrainingJob, *, runs_here: bool, is_new: bool) -> Iterator[SpecProblem]:
    model = job.spec.model
    if not runs_here and (error := model_folder.ambiguous_model(job.spec)):
        yield error.problem
    if not runs_here and not model_folder.is_hub_id(model.path) and not Path(model.path).exists():
        yield cluster_only_warning("spec.model.path", model.path)
        return
    model_folder.check_folder(model.path)
    if is_new:
        yield from _start(job, runs_here=runs_here)
    configuration = configuration_here(model)
    yield from server_differences(job.spec, configuration or {}, without_adapter(model).path)
    if configuration is None:
        return
    yield from check_job_model(job.spec, configuration, runs_here=runs_here)
    if not model_folder.is_hub_id(model.path):
        model_folder.check_model_files(model.path)
    yield from kernel_warnings(job.spec, configuration)


def _start(job: GVMTrainingJob, *, runs_here: bool) -> list[SpecProblem]:
    """Only the learner reads the mirror, so it decides whether a run continues from there."""
    try:
        return check_start(job.spec.model.path, is_teacher=False)
    except SpecError as error:
        if not (runs_here and job.spec.storage.mirror):
            raise
        return [SpecProblem(error.field, f"{error.reason} (only a run in the mirror can continue)", error.fix)]


def _teacher(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[SpecProblem]:
    if (model := job.spec.teacher_model) is None:
        return
    if not runs_here and not model_folder.is_hub_id(model.path) and not Path(model.path).exists():
        yield cluster_only_warning(f"{TEACHER}.path", model.path)
        return
    with blaming_the_teacher():
        model_folder.check_folder(model.path)
        for warning in check_start(model.path, is_teacher=True):
            yield warning.at(f"{TEACHER}.path")
        if (configuration := configuration_here(model)) is not None:
            model_folder.check_teacher_config(job.spec, configuration)
            try:
                yield from check_learner_knows(model, configuration)
            except SpecError as error:
                yield unless_other_image(error.at(f"{TEACHER}.path"), job.spec, ["learner"], runs_here=runs_here)
        if not model_folder.is_hub_id(model.path):
            model_folder.check_model_files(model.path)


def _chat_template(template: str | None) -> Iterator[SpecProblem]:
    if template is None:
        return
    if "messages" not in template:
        raise SpecError(
            "spec.model.chatTemplate",
            f"{one_line(template, 60)!r} does not use `messages`, so no question would reach the model",
            "give the text of a Jinja template, not its name or file",
        )
    try:
        import jinja2
    except ModuleNotFoundError as error:
        yield not_installed_warning("spec.model.chatTemplate was", error.name)
        return
    try:  # `generation` is a tag of transformers' own
        jinja2.Environment(extensions=["jinja2.ext.loopcontrols"]).parse(_GENERATION.sub("", template))
    except jinja2.TemplateSyntaxError as error:
        raise SpecError("spec.model.chatTemplate", f"line {error.lineno}: {error.message}", "correct it") from error


def _data(job: GVMTrainingJob, *, runs_here: bool, progress: Progress) -> Iterator[SpecProblem]:
    try:  # imported here, so that the help of commands does not have to wait for pyarrow
        from gvm_tasks.prompts.rows import by_field, check_path, is_missing

        for field, data in by_field(job.spec).items():
            if runs_here:
                check_path(data, field=field)
            elif is_missing(data):
                yield cluster_only_warning(f"{field}.path", data.path)
        yield from _known_rates(job.spec, runs_here=runs_here, progress=progress)
    except ModuleNotFoundError as error:
        yield not_installed_warning("the data sets were", error.name)


def _known_rates(spec: JobSpec, *, runs_here: bool, progress: Progress) -> Iterator[SpecProblem]:
    if (source := spec.allocation.known_rates) is None:
        return
    from gvm_trainer.allocation.known_rates import FIELD, check_known_rates

    if source.path is not None and not runs_here and not Path(source.path).expanduser().exists():
        yield cluster_only_warning(f"{FIELD}.path", source.path)
        return
    with progress(f"reading {source.path}") as on_progress:
        warnings = check_known_rates(spec, on_progress)
    if not runs_here:  # otherwise the learner gives them
        yield from warnings


def _rows(job: GVMTrainingJob, *, runs_here: bool, pins: RunPins) -> Iterator[SpecProblem]:
    """What a dry run would find in the data sets."""
    try:
        from gvm_tasks.prompts.file_checks import check_files

        yield from check_files(job.spec, pins, renders=not runs_here)
    except ModuleNotFoundError as error:
        yield not_installed_warning("the data sets were", error.name)


def _code(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[SpecProblem]:
    if not runs_here and job.spec.code is not None and _lacks_code(job):
        yield cluster_only_warning("spec.code.path", job.spec.code.path)
    elif (folder := code_folder(job)) and job.spec.code and job.spec.code.volume and not runs_here:
        for field, model in job.spec.models.items():
            if not Path(model.path).is_dir() or relative_to(model.path, job.spec.code.path):
                continue
            if inside := relative_to(str(Path(model.path).absolute()), str(folder)):
                reason = f"{model.path!r} does not begin with code.path, so pods will not find it in the upload"
                yield SpecProblem(field, reason, f"write {job.spec.code.path.rstrip('/')}/{inside}")


def _lacks_code(job: GVMTrainingJob) -> bool:
    return job.spec.code is not None and not Path(job.spec.code.path).expanduser().is_dir()
