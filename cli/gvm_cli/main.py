"""The `gvm` command, also available as `kubectl gvm`.

Commands are listed here by name, and a command's module is loaded only when it is called, so that `gvm` starts quickly.
Exit codes: 0 for success, 1 if the run failed, 2 if the input is invalid.
"""

import errno
import io
import json
import os
import re
import sys
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup

ERRORS_FILE = "GVM_ERRORS_FILE"
"""The variable through which the Python client asks for field, reason and fix of each problem, as JSON in a file."""

_SECTIONS = {
    "Prepare a job": {
        "setup": ("setup.command:setup", "Install the learner and vLLM for this machine."),
        "example": ("example:example", "Write an example job into the current folder."),
        "init": ("init.command:init", "Create a job file for your model and data."),
        "validate": ("validate:validate", "Check a job file."),
        "plan": ("plan.command:plan", "Check whether a job fits its GPUs, and how long it takes."),
        "doctor": ("doctor:doctor", "Check a machine or a cluster before a run."),
    },
    "Train": {
        "run": ("run.command:run", "Run a job on this machine."),
        "resume": ("run.resume:resume", "Continue a run, on this machine or in a cluster."),
    },
    "Use a cluster": {
        "upload": ("upload.command:upload", "Upload a job's code and data to a cluster."),
        "submit": ("gvm_client.command:submit", "Check a job, and create it in a cluster."),
        "status": ("status.command:status", "Show the jobs of a cluster."),
        "page": ("page:page", "Open a job's live page from a cluster."),
        "download": ("download.command:download", "Download a job's model from a cluster."),
        "render": ("render:render", "Print the Kubernetes objects of a job."),
    },
    "After training": {
        "report": ("report.command:report", "Write a report of a run."),
        "samples": ("samples.command:samples", "Print samples of a run."),
        "eval": ("eval.command:evaluate", "Evaluate models with a job's template, tools and reward."),
        "compare": ("compare.command:compare", "Compare runs at equal cost."),
        "export": ("export.command:export", "Write a run's best or final model, with a model card."),
    },
    "Try rewards and allocation": {
        "score": ("score:score", "Judge responses with a reward."),
        "probe": ("probe.command:probe", "Forecast what allocation saves on a job's data."),
        "allocate": ("allocate.command:allocate", "Divide a sampling budget among prompts."),
    },
}
"""The sections of `gvm --help` in the order of use, with each command's module, function and summary."""
COMMANDS = {name: command for section in _SECTIONS.values() for name, command in section.items()}


class _Commands(TyperGroup):
    """Lists all commands, and loads one when it is called."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = {name: TyperCommand(name, short_help=about) for name, (_, about) in COMMANDS.items()}

    def format_commands(self, ctx: Any, formatter: Any) -> None:  # noqa: ARG002 (Typer's signature)
        """List the commands by section."""
        width = max(map(len, COMMANDS))
        for title, section in _SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), summary) for name, (_, summary) in section.items()])

    def main(self, *arguments: Any, **settings: Any) -> Any:
        """Start. A terminal that cannot show a character gets a question mark, and not half of the output."""
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(errors="replace")
        return super().main(*arguments, **settings)

    def resolve_command(self, ctx: Any, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Find the command in the arguments and load it."""
        name, command, rest = super().resolve_command(ctx, args)
        if not name:
            return name, command, rest
        loaded = load(name)
        loaded.help = re.sub(r"(?<!\n)\n(?!\n)", " ", loaded.help or "")  # the terminal's width decides where lines end
        return name, loaded, rest

    def invoke(self, ctx: Any) -> Any:
        """Run the command. Invalid jobs print one line per problem and exit with 2, unusable files one and 1."""
        from gvm_cli.cluster_choice import ClusterChoice  # the list of commands does not need it

        try:
            with ClusterChoice().kept():
                return super().invoke(ctx)
        except ValueError as error:
            from gvm_api.errors import InvalidJobError  # only errors need it

            if not isinstance(error, InvalidJobError):
                raise
            from gvm_cli.terminal import tell

            for problem in error.problems:
                tell(f"gvm: {problem}")
            if (file := Path(os.environ.get(ERRORS_FILE, ""))).is_file():  # it is removed once the run has started
                file.write_text(json.dumps([problem.parts for problem in error.errors]))
            raise typer.Exit(2) from error
        except OSError as error:
            if error.errno in (None, errno.EPIPE):  # not about a file, or `head` has read enough
                raise
            typer.echo(f"gvm: {error}", err=True)
            _drop_unwritable_output()
            raise typer.Exit(1) from error


def _drop_unwritable_output() -> None:
    """Discard output that cannot be written. Python would try again when it exits, and fail with a second message."""
    try:
        sys.stdout.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def load(name: str) -> Any:
    """Import the module of a command, and return the command."""
    module, _, function = COMMANDS[name][0].partition(":")
    package = "" if module.startswith("gvm_") else "gvm_cli."  # gvm_client stands over this package
    single_command = typer.Typer(add_completion=False)
    single_command.command(name)(getattr(import_module(package + module), function))
    return typer.main.get_command(single_command)


app = typer.Typer(
    name="gvm",
    cls=_Commands,
    help="Train language models to reason, with samples where they help most.",
    epilog=(
        "First steps: gvm setup, then gvm example arithmetic, then gvm run arithmetic.yaml.\n\n"
        "Exit codes: 0 success, 1 the run failed, 2 invalid input."
    ),
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,  # the list of commands needs no boxes, whose imports would double the time it takes
)


def _print_version(wanted: bool) -> None:
    if wanted:
        from gvm_cli.report.job import operator_version

        typer.echo(f"gvm {operator_version()}")
        raise typer.Exit


@app.callback()
def main(
    _: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Options of `gvm` itself."""


if __name__ == "__main__":
    app()
