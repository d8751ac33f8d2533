"""What `gvm validate` and `gvm run` check beyond the job file itself: its model, data and reward function."""

import re
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import typer

from gvm_api.cost import ModelSize
from gvm_api.load import InvalidJobError, one_line
from gvm_api.model_folder import check_folder, check_model_files, check_positions, is_hub_id
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.training_warnings import training_warnings
from gvm_api.user_code import code_folder
from gvm_cli.job_inputs import check_reward, learner_variables
from gvm_cli.model_configuration import configuration_here
from gvm_cli.terminal import printable, progress
from gvm_operator.children.pods import is_for_one_node

_GENERATION = re.compile(r"\{%-?\s*(end)?generation\s*-?%\}")


def check_job(job: GVMTrainingJob, *, runs_here: bool) -> list[str]:
    """Check everything that the job names and this machine has, and return the warnings about it.

    Args:
        job: a valid job.
        runs_here: whether it is about to run on this machine. Otherwise what is missing here only gets a warning,
            because it may exist where the job will run.

    Raises:
        InvalidJobError: the job cannot start.
    """
    warnings, problems = [], []
    for check in (_model, _server_length, _chat_template, _data, _function, _environment, _training, _one_node):
        try:
            warnings += list(check(job, runs_here=runs_here))
        except ValueError as error:
            problems.append(str(error))
    if problems:
        raise InvalidJobError(problems)
    return warnings


def warn(warnings: Iterable[str]) -> None:
    """Print each warning once, to standard error."""
    for warning in dict.fromkeys(warnings):
        typer.echo(f"gvm: warning: {printable(warning)}", err=True)


def _not_here(field: str, value: str | None) -> str:
    return f"{field} {value!r} was not checked, because it is not on this machine"


def _not_installed(what: str, error: ModuleNotFoundError) -> str:
    return f"{what} not checked, because the package {error.name} is not installed; run gvm setup"


def _model(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    model = job.spec.model
    if not runs_here and not is_hub_id(model.path) and not Path(model.path).exists():
        yield _not_here("spec.model.path", model.path)
        return
    check_folder(model.path)
    if (configuration := configuration_here(model)) is None:
        return
    check_positions(job.spec, configuration)
    if not is_hub_id(model.path):
        check_model_files(model.path)
    if _is_plain(job.spec, configuration) or model.trust_remote_code:  # checking a file must not run a model's code
        return
    try:
        from gvm_trainer.engine.model_check import check_model
    except ModuleNotFoundError as error:
        yield _not_installed("the model's architecture was", error)
    else:
        check_model(job.spec)


def _is_plain(spec: JobSpec, configuration: Mapping[str, Any]) -> bool:
    """Whether it is a dense causal model, served as it is. Only others are worth the seconds of importing torch."""
    is_causal = str(configuration.get("architectures")).endswith(("ForCausalLM']", "LMHeadModel']"))
    has_experts = any("expert" in key for key in configuration)
    is_special = "quantization_config" in configuration or "linear_num_key_heads" in configuration
    return (
        is_causal
        and not (has_experts or is_special)
        and spec.rollout.tensor_parallel_size == 1
        and not spec.serves_adapter
    )


def _server_length(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:  # noqa: ARG001 (like the other checks)
    own, longest_prompt = job.spec.rollout.engine_args.get("max-model-len"), job.spec.dataset.max_prompt_tokens
    if str(own).isdecimal() and int(str(own)) <= longest_prompt:
        yield (
            f"spec.rollout.engineArgs.max-model-len: a prompt of {own} tokens or more ends the run, and "
            f"dataset.maxPromptTokens allows {longest_prompt}; lower that, or remove max-model-len"
        )


def _chat_template(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:  # noqa: ARG001 (like the other checks)
    if (template := job.spec.model.chat_template) is None:
        return
    if "messages" not in template:
        raise ValueError(
            f"spec.model.chatTemplate: {one_line(template, 60)!r} does not use `messages`, so no question would reach "
            "the model; give the text of a Jinja template, not its name or file"
        )
    try:
        import jinja2
    except ModuleNotFoundError as error:
        yield _not_installed("spec.model.chatTemplate was", error)
        return
    try:  # `generation` is a tag of transformers' own
        jinja2.Environment(extensions=["jinja2.ext.loopcontrols"]).parse(_GENERATION.sub("", template))
    except jinja2.TemplateSyntaxError as error:
        raise ValueError(f"spec.model.chatTemplate: line {error.lineno}: {error.message}; correct it") from error


def _data(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    try:  # imported here, so that the help of commands does not have to wait for pyarrow
        from gvm_trainer.prompts.file_checks import check_files
        from gvm_trainer.prompts.rows import by_field, check_path, is_missing

        for field, data in by_field(job.spec).items():
            if runs_here:
                check_path(data, field=field)
            elif is_missing(data):
                yield _not_here(f"{field}.path", data.path)
        yield from check_files(job.spec, renders=not runs_here)
        yield from _known_rates(job.spec, runs_here=runs_here)
    except ModuleNotFoundError as error:
        yield _not_installed("the data sets were", error)


def _known_rates(spec: JobSpec, *, runs_here: bool) -> Iterator[str]:
    if (known := spec.allocation.known_rates) is None:
        return
    from gvm_trainer.allocation.known_rates import FIELD, check_known_rates

    if known.path is not None and not runs_here and not Path(known.path).expanduser().exists():
        yield _not_here(f"{FIELD}.path", known.path)
        return
    with progress(f"reading {known.path}") as on_progress:
        warnings = check_known_rates(spec, on_progress)
    if not runs_here:  # otherwise the learner gives them
        yield from warnings


def _function(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    if not runs_here and job.spec.code is not None and _lacks_code(job):
        yield _not_here("spec.code.path", job.spec.code.path)
        return
    code_folder(job)
    try:
        check_reward(job)
    except ValueError as error:
        if runs_here or "(ModuleNotFoundError: " not in str(error):
            raise
        field = str(error).partition(": ")[0]
        index = re.search(r"parts\[(\d+)\]", field)
        yield _not_here(field, job.spec.reward.resolved_parts[int(index[1]) if index else 0].function)


def _environment(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    """Imports the tools or the agent. Only the learner makes an object, because that may need the cluster."""
    if job.spec.environment is None or _lacks_code(job):  # `_function` says so
        return
    try:
        done = subprocess.run(
            [sys.executable, "-m", "gvm_trainer.environments.startup"],
            input=job.spec.model_dump_json(ensure_ascii=True),
            env=learner_variables(job),
            capture_output=True,
            text=True,
            errors="replace",
            timeout=120,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return  # the learner has more time
    said = done.stdout.strip()  # empty if all is well, or if the learner is not installed here
    if "(ModuleNotFoundError: " in said and not runs_here:
        yield _not_here("spec.environment", said.split("'")[3])
    elif said and job.spec.learner.env:
        yield f"{said}, unless it needs a variable or a folder that only the learner has"
    elif said:
        raise ValueError(said)


def _lacks_code(job: GVMTrainingJob) -> bool:
    return job.spec.code is not None and not Path(job.spec.code.path).expanduser().is_dir()


def _training(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:  # noqa: ARG001 (like the other checks)
    try:
        configuration = configuration_here(job.spec.model)
    except ValueError:  # `_model` says why
        configuration = None
    yield from training_warnings(job.spec, ModelSize.of(configuration).num_parameters if configuration else None)


def _one_node(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    learner = job.spec.learner
    if not runs_here and learner.replicas > 1 and learner.resources.num_gpus and is_for_one_node(job):
        yield (
            f"spec.storage.accessModes: without ReadWriteMany, all {learner.replicas} of the learner's pods must fit "
            f"on one node, with {learner.replicas * learner.resources.num_gpus} GPUs; use a storage class that has it"
        )
