"""`gvm report`: write a report of a run, whether or not it has finished."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated, get_args

import typer

from gvm_cli.files import check_page_name, replace_file
from gvm_cli.records.location import NAMESPACE_HELP, Location, RunArgument, open_location
from gvm_cli.terminal import exit_on_problems
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.display.curves import ChartData
from gvm_runs.display.series import Section


@exit_on_problems()
def report(
    run_dir: RunArgument,
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", help="The page to write, NAME.html. Its plots go to NAME-plots next to it."),
    ] = None,
    namespace: Annotated[str | None, typer.Option("--namespace", "-n", help=NAMESPACE_HELP)] = None,
) -> None:
    """Write a report of a run.

    Writes RUN_DIR/report.html and its plots as PNG files to RUN_DIR/plots. The page
    is a single file that works offline. It shows held-out scores, rewards,
    responses before and after training, cost, failures, and how to reproduce the
    run. Runs that are still going or were stopped are reported as far as they got.

    The report of a job in a cluster goes to JOB.html. This needs kubectl, and also
    works after the job has ended.

    Example: gvm report runs/arithmetic

    Example: gvm report runs/arithmetic -o arithmetic.html

    Example: gvm report arithmetic -n research
    """
    if output is not None:
        check_page_name(output)
    with open_location(run_dir, namespace) as location:
        typer.echo(_write(location, output or (Path(f"{run_dir}.html") if location.files else None)))


def write_report(run_dir: Path, output: Path | None = None) -> Path:
    """Write the report of a run, and its plots as PNG; return the page's path.

    Raises:
        ValueError: `run_dir` has no completed iteration, or a file cannot be written.
    """
    return _write(Location(name=run_dir, directory=run_dir), output)


def _write(location: Location, output: Path | None) -> Path:
    # Imported here, because matplotlib takes a second to load.
    from gvm_cli.drawing.plots import to_png
    from gvm_cli.report import page, plots
    from gvm_cli.report.samples import newest_rewards, newest_samples

    run, run_dir = location.read(), location.directory
    files = RunDirectory(run_dir)
    ends = {run.curve(name)[end][0].iteration for name in run.evaluation_sets for end in (0, -1)}
    location.fetch([files.latest_samples, *map(files.evaluation_results, sorted(ends))])
    samples, num_torn = newest_samples(run_dir)
    run = replace(run, num_unreadable=run.num_unreadable + num_torn)
    data = ChartData(run.lines)
    drawn = {section: plots.section_plots(run, data, section) for section in get_args(Section)}
    if samples and (rewards := newest_rewards(run_dir, iteration := samples[0]["iteration"])):
        drawn["convergence"].append(plots.reward_plot(rewards, iteration))
    path = output or files.report
    # With --output nothing is written to the run directory, which may be read-only.
    folder = run_dir / "plots" if output is None else path.with_name(f"{path.stem}-plots")
    replace_file(
        path, page.render(run, drawn, samples, before_and_after(files, run.lines), arguments=location.arguments)
    )
    for plot in (plot for section in drawn.values() for plot in section):
        replace_file(folder / f"{plot.name}.png", plot.png)
    convergence = plots.convergence(run, data)
    if convergence is not None and output is None:
        replace_file(run_dir / "convergence.png", to_png(convergence))
    return path
