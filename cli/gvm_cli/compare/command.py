"""`gvm compare`: accuracy of several runs by their cost, with intervals over seeds."""

from pathlib import Path
from typing import Annotated

import typer

from gvm_cli.compare.comparability import DEFAULT_TOKEN_TOLERANCE, caveats, check_comparable, sweep_remarks
from gvm_cli.compare.costs import CostName
from gvm_cli.compare.groups import read_groups
from gvm_cli.files import check_page_name, replace_file
from gvm_cli.terminal import exit_on_problems, fail, new_console, print_table, warn


@exit_on_problems()
def compare(
    run_dirs: Annotated[
        list[str] | None, typer.Argument(help="Run directories, at least two. LABEL=RUN_DIR assigns a run to a group.")
    ] = None,
    output: Annotated[
        Path,
        typer.Option(
            "--output", "-o", help="The page to write, NAME.html; its plots are written next to it as PNG files."
        ),
    ] = Path("compare.html"),
    baseline: Annotated[
        str | None,
        typer.Option(help="Name of the group to compare with. Default: uniform if there is one, otherwise the first."),
    ] = None,
    token_tolerance: Annotated[
        float, typer.Option(min=0.0, help="How much groups may differ in generated tokens, e.g. 0.1 for 10%.")
    ] = DEFAULT_TOKEN_TOLERANCE,
    allow_differences: Annotated[
        bool,
        typer.Option("--allow-differences", help="Also compare groups that are not comparable, and list why not."),
    ] = False,
    cost: Annotated[
        CostName,
        typer.Option(
            help="tokens: generated tokens. price: the cost of prefill, generation and training at GPU-like prices. "
            "seconds: time without evaluations and checkpoints."
        ),
    ] = "tokens",
    namespace: Annotated[
        str | None, typer.Option("--namespace", "-n", help="Compare jobs of this namespace, given by their names.")
    ] = None,
    selector: Annotated[
        str | None,
        typer.Option("--selector", "-l", help="Compare the jobs of a cluster with these labels, e.g. sweep=lr."),
    ] = None,
) -> None:
    """Compare runs at equal cost.

    Runs are grouped by the settings in which they differ, or by labels that you
    choose, and the seeds of a group are averaged. Prints each group's accuracy with
    its 95% interval, a verdict, and how the costs compare. Writes a page and PNG
    files with accuracy by cost, samples, iterations and wall time.

    A sweep may vary anything but the reward and the evaluation sets. Runs with
    different allocation policies must agree in all else: model, data, algorithm,
    optimiser, budget per iteration and generated tokens (--token-tolerance). Use
    the same seeds in every group: at least three, or five to quote how many times
    fewer tokens a group needs.

    Example: gvm compare runs/lr-*

    Example: gvm compare runs/uniform-* runs/gvm-* -o compare.html

    Example: gvm compare 'wide=runs/a-*' 'narrow=runs/b-*' --baseline narrow

    Example: gvm compare uniform-0 uniform-1 gvm-0 gvm-1 -n research --cost price

    Example: gvm compare -l sweep=lr
    """
    check_page_name(output)
    runs = run_dirs or []
    if selector is not None:
        namespace, runs = _with_selected_jobs(runs, selector, namespace)
    elif not runs:
        raise ValueError("RUN_DIRS: is missing; give at least two runs, or --selector")
    groups = read_groups(runs, namespace)
    if not allow_differences:
        check_comparable(groups, token_tolerance)
    differences = caveats(groups) if allow_differences else sweep_remarks(groups)
    # Imported here, because matplotlib and scipy take a second to load.
    from gvm_cli.compare import page, tables
    from gvm_cli.compare.comparison import compare_by_each_cost, compare_groups
    from gvm_cli.compare.verdicts import verdicts

    by_cost = compare_by_each_cost(groups, baseline)
    comparison, savings = by_cost[cost] or compare_groups(groups, baseline, cost), tables.savings_table(by_cost)
    drawn = page.comparison_plots(groups, comparison)
    remarks = differences + tables.remarks(groups, DEFAULT_TOKEN_TOLERANCE) + tables.coarse_remarks(groups, comparison)
    remarks += tables.limit_remarks(groups, comparison)
    replace_file(output, page.render(groups, comparison, drawn, remarks, savings))
    pictures = [output.with_suffix(".png"), *(output.with_name(f"{output.stem}_{p.name}.png") for p in drawn[1:])]
    for path, plot in zip(pictures, drawn, strict=True):
        replace_file(path, plot.png)
    console = new_console()
    print_table(console, "", tables.result_table(comparison))
    for text in (tables.caption(comparison), *verdicts(comparison), *remarks):
        console.print(text, soft_wrap=False)
    if savings:
        print_table(console, "", savings)
    for path in (output, *pictures):
        typer.echo(path)


def _with_selected_jobs(named: list[str], selector: str, namespace: str | None) -> tuple[str, list[str]]:
    """The namespace, and the named jobs followed by the selected ones. Those without an iteration are left out."""
    from gvm_cli.cluster_job import connection, jobs_with_labels  # its client is slow to load
    from gvm_operator.clients.cluster import ClusterError
    from gvm_operator.decision.observed import read_status

    if not selector.strip():  # as from an unset variable
        raise ValueError("--selector: is empty; write it like sweep=lr")
    try:
        with connection(namespace) as (cluster, namespace):
            jobs = jobs_with_labels(cluster, selector)
    except ClusterError as error:
        fail(f"the jobs cannot be listed: {error}")
    statuses = {job["metadata"]["name"]: read_status(job) for job in jobs}
    ready = [name for name, status in statuses.items() if status.progress.iteration or status.phase == "Succeeded"]
    for name, status in statuses.items():
        if name not in ready:
            warn([f"{name} is left out, because it has no iteration; it is {status.phase}: {status.message}"])
        elif status.phase != "Succeeded":
            warn([f"{name} is {status.phase}, at iteration {status.progress.summary}"])
    runs = [*named, *sorted(set(ready) - {text.rpartition("=")[2] for text in named})]
    if len(runs) < 2:
        number = "one job" if ready else "no job"
        fix = "gvm status -l shows the jobs that it matches"
        raise ValueError(f"--selector: {selector!r} matches {number} with results in namespace {namespace}; {fix}")
    return namespace, runs
