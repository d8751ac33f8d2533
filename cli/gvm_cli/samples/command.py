"""`gvm samples`: read what the model wrote, and how it was judged."""

import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from gvm_api.wording import counted
from gvm_cli.records import sample_query
from gvm_cli.records.location import NAMESPACE_HELP, Location, RunArgument, open_location
from gvm_cli.records.sample_query import Outcome, Query, SortKey, Stage
from gvm_cli.records.samples import count, find
from gvm_cli.samples.evaluations import by_prompt, evaluation_files
from gvm_cli.samples.view import evaluations_text, sample_json, sample_text
from gvm_cli.terminal import exit_on_problems, new_console, tell
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.sft import start_label


@exit_on_problems()
def samples(
    run_dir: RunArgument,
    iteration: Annotated[
        str | None,
        typer.Option("--iteration", "-i", help="An iteration, a range such as 3-5, or all. Default: the last one."),
    ] = None,
    evaluations: Annotated[
        bool,
        typer.Option(
            "--eval", help="Held-out prompts with their responses, by default in the first and last evaluation."
        ),
    ] = False,
    changed: Annotated[
        bool, typer.Option("--changed", help="Like --eval, but only prompts whose score has changed.")
    ] = False,
    prompt: Annotated[str | None, typer.Option(help="ID of a prompt.")] = None,
    source: Annotated[str | None, typer.Option(help="Name of one of dataset.sources, or of an evaluation set.")] = None,
    outcome: Annotated[
        Outcome | None, typer.Option(help="Result of judging. error includes the failures that count as wrong.")
    ] = None,
    stage: Annotated[
        Stage | None, typer.Option(help="pilot: samples of the first stage under gvm_paper. main: all others.")
    ] = None,
    min_accept_rate: Annotated[
        float | None,
        typer.Option(min=0.0, max=1.0, help="Only prompts with at least this estimated share of high rewards."),
    ] = None,
    max_accept_rate: Annotated[
        float | None,
        typer.Option(min=0.0, max=1.0, help="Only prompts with at most this estimated share of high rewards."),
    ] = None,
    search: Annotated[
        str,
        typer.Option("--search", "-s", help="Text in the prompt, answer, completion, episode or error, ignoring case."),
    ] = "",
    sort: Annotated[
        SortKey | None,
        typer.Option(
            help="Sort, largest first. Of the prompt: n_i is its number of samples, p its estimated share of high "
            "rewards, G its gradient norm. Default: in the order of sampling."
        ),
    ] = None,
    ascending: Annotated[bool, typer.Option("--ascending", help="Sort in ascending order.")] = False,
    limit: Annotated[int, typer.Option(min=0, help="Number of samples, or of held-out prompts; 0 prints all.")] = 10,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON lines with all columns.")] = False,
    namespace: Annotated[str | None, typer.Option(help=NAMESPACE_HELP)] = None,
    short: Annotated[
        list[str] | None, typer.Option("-n", help="Short for --namespace or, with a number, for --limit.")
    ] = None,
) -> None:
    """Print samples of a run.

    Each is shown with its prompt, answer, completion and result, and with what was
    known about the prompt before the iteration: its gradient norm and estimated share
    of high rewards, which is its acceptance rate if rewards are 0 or 1. Each
    conversation of an episode is shown as the model read it. Filters can be combined;
    with --eval they choose prompts by the last evaluation. Invisible characters are
    printed as escapes.

    The first ten of the last iteration:

    Example: gvm samples runs/arithmetic

    The same held-out prompts before and after training:

    Example: gvm samples runs/arithmetic --eval

    Mistakes on easy prompts:

    Example: gvm samples runs/arithmetic --outcome rejected --min-accept-rate 0.8

    One prompt over the whole run:

    Example: gvm samples runs/arithmetic --iteration all --prompt train-0448

    The longest responses, for jq:

    Example: gvm samples runs/arithmetic --sort tokens --json | jq .completion

    Of a job in a cluster, also after it has ended:

    Example: gvm samples arithmetic -n research
    """
    for argument in short or ():
        if argument.isdecimal():
            limit = int(argument)
        elif re.fullmatch(r"[a-z0-9][a-z0-9-]*", argument):
            namespace = argument
        else:
            raise ValueError(f"-n {argument!r} is neither a namespace nor a number of 0 or more")
    query = Query(
        prompt_id=prompt,
        source=source,
        outcome=outcome,
        stage=stage,
        min_accept_rate=min_accept_rate,
        max_accept_rate=max_accept_rate,
        search=search,
        sort=sort,
        is_ascending=ascending,
        limit=limit,
    )
    with open_location(run_dir, namespace) as location:
        if evaluations or changed or iteration == "0":  # before training there is only an evaluation
            _print_evaluations(location, iteration, query, only_changed=changed, as_json=as_json)
            return
        location.list_samples()
        files = list(sample_query.choose(sample_query.sample_files(location.directory), iteration).values())
        location.fetch(files)
        _print(files, query, "" if iteration == "all" else ", or add --iteration all", as_json=as_json)


def _print_evaluations(
    location: Location, iteration: str | None, query: Query, *, only_changed: bool, as_json: bool
) -> None:
    run = RunDirectory(location.directory)
    location.list_samples(of_evaluations=True)
    location.fetch([run.metrics])
    files, remark = evaluation_files(location.directory, iteration, query.source)
    if remark:
        tell(f"gvm: {remark}")
    if only_changed and len(files) < 2:
        raise ValueError("--changed: needs two evaluations, and there is one; use --eval, or more iterations")
    location.fetch(list(files.values()))
    prompts, num_matching = by_prompt(files, query, _columns(as_json=as_json), only_changed=only_changed)
    console, start = new_console(), start_label(run.read_metrics().records)
    for rows in prompts:
        if as_json:
            sys.stdout.writelines(sample_json(row) + "\n" for row in rows)
        else:
            console.print(evaluations_text(rows, start=start, has_colours=_has_colours(console)))
    if not prompts:
        tell("gvm: no held-out prompt matches; remove a filter")
    elif num_matching > len(prompts):
        tell(f"gvm: {len(prompts):,} of {num_matching:,} prompts; --limit 0 prints all")


def _has_colours(console: Console) -> bool:
    return console.color_system is not None and not console.no_color


def _columns(*, as_json: bool) -> tuple[str, ...]:
    return (*(sample_query.ALL_COLUMNS if as_json else sample_query.COLUMNS), *sample_query.OPTIONAL_COLUMNS)


def _print(files: Sequence[Path], query: Query, wider: str, *, as_json: bool) -> None:
    """`wider` says how to search more samples."""
    console, num_shown = new_console(), 0
    for row in find(files, query, _columns(as_json=as_json)):
        num_shown += 1
        if as_json:
            sys.stdout.write(sample_json(row) + "\n")
        else:
            console.print(sample_text(row, has_colours=_has_colours(console)))
    if not num_shown:
        tell(f"gvm: none of {counted(count(files, Query()), 'sample')} match; remove a filter{wider}")
    elif num_shown == query.limit and (num_matching := count(files, query)) > num_shown:
        tell(f"gvm: {num_shown:,} of {num_matching:,} samples; --limit 0 prints all")
