"""`gvm score`: try a reward on responses."""

import signal
import sys
from pathlib import Path
from typing import Annotated, Literal

import typer
from pydantic import ValidationError

from gvm_api.load import describe_problem
from gvm_api.spec import RewardSpec
from gvm_cli.packages import missing_package


def score(
    reward: Annotated[Literal["math", "exact", "regex", "python"], typer.Option(help="Type of reward.")] = "math",
    pattern: Annotated[
        str | None, typer.Option(help="Regular expression. math, exact: its group is the answer. regex: it must match.")
    ] = None,
    function: Annotated[
        str | None, typer.Option(help="Your function as package.module:function, for the type python.")
    ] = None,
    include_thinking: Annotated[
        bool | None,
        typer.Option(help="Whether the reward sees <think>...</think>. Default: as reward.includeThinking."),
    ] = None,
    timeout: Annotated[float, typer.Option(help="Seconds allowed for judging one response.")] = 5.0,
    workers: Annotated[int, typer.Option(help="Number of processes that judge responses.")] = 2,
) -> None:
    """Judge responses with a reward.

    Example: echo '{"completion": "so \\\\boxed{1/2}", "answer": "0.5"}' | gvm score --reward math
    """
    # Imported here, because the verifier needs the trainer's dependencies, and other commands do not.
    try:
        from gvm_trainer.rewards import Verifier, read_lines, score_lines
    except ModuleNotFoundError as error:
        typer.echo(f"gvm: {missing_package(error.name or str(error))}", err=True)
        raise typer.Exit(2) from error

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the workers end too
    if reward == "python":
        # The learner finds functions there, because it is started with `python -m`. Installed commands do not.
        sys.path.insert(0, str(Path.cwd()))
    try:
        chosen = {"type": reward, "pattern": pattern, "function": function, "includeThinking": include_thinking}
        spec = RewardSpec.model_validate(chosen | {"timeoutSeconds": timeout, "workers": workers})
        with Verifier(spec) as verifier:
            for line in score_lines(read_lines(sys.stdin.buffer), verifier):
                typer.echo(line)
    except ValidationError as error:
        for each in error.errors(include_url=False):
            problem = describe_problem(RewardSpec, dict(each)).replace("timeoutSeconds", "timeout")
            typer.echo(f"gvm: {problem}", err=True)
        raise typer.Exit(2) from error
    except ValueError as error:
        typer.echo(f"gvm: {error}", err=True)
        raise typer.Exit(2) from error
