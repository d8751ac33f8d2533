"""Compares the teacher with the policy, and tries the user's own loss and advantage."""

from pathlib import Path

from gvm_api.errors import SpecProblem
from gvm_api.spec import ModelSpec
from gvm_api.spec.teacher import TEACHER
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say, load_failure, not_installed_warning
from gvm_checks.dry_run.tokenizer import (
    DOWNLOAD_SECONDS,
    NoTokenizerError,
    Tokenizer,
    tokenizer_errors,
    tokenizer_folder,
    tokenizer_of,
)
from gvm_host.model_folder import base_of, is_hub_id


async def try_teacher(request: Request, tokenizer: Tokenizer | None, say: Say) -> None:
    """Compare the teacher's vocabulary and end tokens with the policy's. Never downloads weights."""
    if (teacher := request.spec.algorithm.teacher) is None:
        return
    say(Note("step", "comparing the teacher with the policy", DOWNLOAD_SECONDS + STEP_SECONDS))
    try:
        if tokenizer is None:
            say(Note("untried", f"{TEACHER}, because the policy's tokenizer was not loaded"))
        elif teacher.url is None:
            _compare_files(request, tokenizer, say)
        elif request.calls_services:
            from gvm_trainer.factory.checks import TeacherServer

            async with TeacherServer(request.spec, tokenizer) as server:
                for warning in await server.check():
                    say(warning)
        else:
            say(Note("untried", f"the server of {TEACHER}; add --call-services to compare it with the policy"))
    except ValueError as error:
        say(error)
    except ConnectionError as error:  # it may only be reachable in the cluster
        say(SpecProblem.of(error))


def _compare_files(request: Request, tokenizer: Tokenizer, say: Say) -> None:
    from gvm_trainer.factory.checks import check_tokens

    spec, model = request.spec, request.spec.teacher_model
    assert model is not None
    if not is_hub_id(model.path) and not Path(model.path).is_dir():  # there is a warning about that already
        return
    try:
        teacher_tokenizer, folders = tokenizer_of(model), (_base_folder(spec.model), _base_folder(model))
    except NoTokenizerError as error:
        say(Note("untried", f"{TEACHER}, because {model.path!r} gave no tokenizer ({error})"))
        return
    for warning in check_tokens(spec, tokenizer, teacher_tokenizer, folders=folders):
        say(warning)


@tokenizer_errors()
def _base_folder(model: ModelSpec) -> str:
    """The folder with the configuration of the model, or of an adapter's model."""
    folder = tokenizer_folder(model.path, model.revision)
    return tokenizer_folder(*base) if (base := base_of(folder)) else folder


def try_functions(request: Request, say: Say) -> None:
    """Import each function and call it on made-up responses, as the learner does when it starts."""
    for field, name in request.spec.algorithm.own_functions.items():
        if not request.has_code:
            say(Note("untried", f"{name}, because spec.code.path is not on this machine"))
            continue
        say(Note("step", f"trying spec.algorithm.{field} ({name})", STEP_SECONDS))
        try:
            if field == "loss":
                from gvm_trainer.losses.custom import custom_loss

                custom_loss(name)
            else:
                from gvm_trainer.method.estimator.advantages.custom import Custom

                Custom(name)
        except ModuleNotFoundError as error:
            say(not_installed_warning(f"spec.algorithm.{field} was", error.name))
        except ValueError as error:
            say(load_failure(error, request, field=f"spec.algorithm.{field}", name=name))
        else:
            say(Note("shown", f"spec.algorithm.{field}: {name} works on made-up responses"))
