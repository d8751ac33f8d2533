"""`gvm score`: try a reward on responses."""

import importlib.util
import os
import signal
import sys
from pathlib import Path
from typing import Annotated, Literal

import typer
from pydantic import ValidationError

from gvm_api.errors import missing_package
from gvm_api.load import InvalidJobError, load_with_warnings, spec_error
from gvm_api.spec import RewardSpec
from gvm_api.text import read_lines
from gvm_checks.dry_run.starting import learner_variables
from gvm_cli.job_argument import Overrides
from gvm_cli.terminal import fail, tell


def score(
    job: Annotated[
        Path | None, typer.Option(help="A job file, whose reward is used with all its parts, in place of the options.")
    ] = None,
    overrides: Overrides = None,
    reward: Annotated[
        Literal["math", "exact", "regex", "python", "http"], typer.Option(help="Type of reward.")
    ] = "math",
    pattern: Annotated[
        str | None, typer.Option(help="Regular expression. math, exact: its group is the answer. regex: it must match.")
    ] = None,
    function: Annotated[
        str | None, typer.Option(help="Your function as package.module:function, for the type python.")
    ] = None,
    url: Annotated[str | None, typer.Option(help="Address of your service, for the type http.")] = None,
    include_thinking: Annotated[
        bool | None,
        typer.Option(help="Whether the reward sees <think>...</think>. Default: as reward.includeThinking."),
    ] = None,
    require_order: Annotated[
        bool | None, typer.Option(help="Whether math requires the order of a list. Default: as reward.requireOrder.")
    ] = None,
    timeout: Annotated[float, typer.Option(help="Seconds allowed for judging one response.")] = 5.0,
    workers: Annotated[int, typer.Option(help="Number of processes that judge responses.")] = 2,
) -> None:
    """Judge responses with a reward.

    Reads one JSON object per line: a row of your data set, with the response as "completion".

    Example: echo '{"completion": "so \\\\boxed{1/2}", "answer": "0.5"}' | gvm score --reward math
    """
    from gvm_tasks.rewards import Verifier, score_lines  # other commands need not wait for this

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the workers end too
    try:
        kind = {"type": reward, "pattern": pattern, "function": function, "url": url, "requireOrder": require_order}
        judging = {"includeThinking": include_thinking, "timeoutSeconds": timeout, "workers": workers}
        spec = RewardSpec.model_validate(kind | judging)
        job_spec = None
        if overrides and job is None:
            raise ValueError("--set: changes a field of a job; add --job FILE")
        if job is not None:
            if spec != RewardSpec():
                raise ValueError("--job: takes the reward from the file; leave out the other options")
            loaded, _ = load_with_warnings(job, overrides or ())
            job_spec, spec = loaded.spec, loaded.spec.reward
            os.environ.update(learner_variables(loaded))
            sys.path[:0] = filter(None, os.environ["PYTHONPATH"].split(os.pathsep))
        types = {part.type for part in spec.resolved_parts}
        if "math" in types and importlib.util.find_spec("mpmath") is None:
            raise missing_package("mpmath")
        if "python" in types:
            # The learner finds functions there, because it is started with `python -m`. Installed commands do not.
            sys.path.insert(0, str(Path.cwd()))
        with Verifier(spec, job_spec) as verifier:
            dataset, stop = (job_spec.dataset, job_spec.rollout.stop) if job_spec else (None, ())
            for line in score_lines(
                read_lines(sys.stdin.buffer), verifier, dataset, lambda text: tell(f"gvm: warning: {text}"), stop
            ):
                typer.echo(line)
    except ValidationError as error:
        problems = [spec_error(RewardSpec, dict(details)).problem for details in error.errors(include_url=False)]
        raise InvalidJobError(
            [each.at("timeout") if each.field == "timeoutSeconds" else each for each in problems]
        ) from error
    except ValueError as error:
        fail(str(error), 2)
