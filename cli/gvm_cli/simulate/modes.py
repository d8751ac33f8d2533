"""Runs and prints the three kinds of simulation: on a log, on made-up prompts, and on the prompts of a run."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer

from gvm_api.spec import GVMTrainingJob
from gvm_cli.checks.job_checks import warn
from gvm_cli.files import replace_file
from gvm_cli.terminal import new_console, print_table, printable

if TYPE_CHECKING:
    from gvm_cli.simulate.experiment import Setting
    from gvm_cli.simulate.figures import Policy
    from gvm_cli.simulate.jobs import SimulatedJob


def simulate_on_log(
    path: Path,
    job: GVMTrainingJob | None,
    policies: list[str],
    changes: list[str],
    budget: dict[str, Any],
    options: dict[str, Any],
    seeds: int,
    as_json: bool,
    output: Path | None,
) -> None:
    """Score the job and its variants on the acceptance rates in a log."""
    from gvm_cli.simulate import log_report as report
    from gvm_cli.simulate.jobs import base_manifest, policy_name, simulated_jobs
    from gvm_cli.simulate.log_options import simulate_log

    if job is None:
        raise ValueError(f"--log {path} needs a job to simulate; write gvm simulate job.yaml --log {path}")
    manifest = base_manifest(job, budget)
    jobs = simulated_jobs(manifest, list(dict.fromkeys([policy_name(manifest), *policies, *changes])))
    simulated = simulate_log(path, jobs, options, [jobs[0].spec.algorithm.seed + offset for offset in range(seeds)])
    warn(report.warnings(simulated))
    findings, table, notes = report.findings(simulated), report.gain_table(simulated), report.assumptions(simulated)
    if output is not None:
        from gvm_cli.simulate.page import render_log

        opening = [report.HEADLINE, *findings, *report.warnings(simulated)]
        replace_file(output, render_log(simulated.simulation.policies, opening, table, notes))
    if as_json:
        typer.echo(json.dumps(report.as_object(simulated), allow_nan=False))
        return
    console = new_console()
    console.print(report.HEADLINE, style="bold", soft_wrap=False)
    console.print(printable("\n".join(findings)), soft_wrap=False)
    print_table(console, report.TITLE, table)
    console.print(printable("\n".join(notes)), soft_wrap=False)
    if output is not None:
        typer.echo(output)


def simulate_synthetic(
    base_job: GVMTrainingJob | None,
    texts: list[str],
    budget: dict[str, Any],
    world: dict[str, Any],
    seeds: int,
    as_json: bool,
    output: Path | None,
) -> None:
    """Simulate the policies in `texts` on made-up prompts, on which the model improves."""
    # Imported here, because libraries that use numpy are slow to load.
    from gvm_cli.simulate.jobs import base_manifest, default_jobs, simulated_jobs
    from gvm_cli.simulate.setting import describe, headline, synthetic_setting

    manifest = base_manifest(base_job, budget)
    jobs = simulated_jobs(manifest, texts) if texts else default_jobs(manifest)
    spec = jobs[0].spec
    run_seeds = [spec.algorithm.seed + offset for offset in range(seeds)]
    widest = max(job.spec.algorithm.prompts_per_iteration for job in jobs)
    setting = synthetic_setting(world, widest, run_seeds, None if base_job is None else base_job.spec)
    policies = _play_with_spinner(setting, jobs, run_seeds)
    _show(policies, jobs, [headline(setting), *describe(setting), *_remarks(jobs)], run_seeds, as_json, output)


def simulate_on_run(
    run_dir: Path,
    texts: list[str],
    budget: dict[str, Any],
    world: dict[str, Any],
    shared_options: dict[str, Any],
    seeds: int,
    as_json: bool,
    output: Path | None,
) -> None:
    """Simulate the policies in `texts` on the prompts of a recorded run, beside its own."""
    from gvm_allocator.allocation.policies import is_known
    from gvm_cli.records.run import read_run
    from gvm_cli.simulate.experiment import recorded_policy
    from gvm_cli.simulate.jobs import base_manifest, policy_name, simulated_jobs, uniform_job
    from gvm_cli.simulate.run import estimator_of
    from gvm_cli.simulate.setting import describe, headline, recorded_setting

    unused = next((name for name, value in world.items() if value is not None), None)
    if unused is not None:
        raise ValueError(f"--{unused} does not apply to {run_dir}: the prompts are those of the run; remove it")
    run = read_run(run_dir)
    most_iterations = budget.pop("maxIterations", None)
    changes = "".join(f",{name}={value}" for name, value in budget.items())
    manifest = base_manifest(run.job, {})
    jobs, remarks = [], []
    if is_known(policy_name(manifest)):
        jobs = simulated_jobs(manifest, [policy_name(manifest)])
    else:
        remarks.append(f"The run's own policy is not simulated, because {policy_name(manifest)} is not installed here.")
    if texts or changes:
        requested = simulated_jobs(manifest, [f"{text}{changes}" for text in texts or [policy_name(manifest)]])
        jobs += [job for job in requested if job.label != policy_name(manifest)]
    elif policy_name(manifest) != "uniform":
        jobs += uniform_job(manifest)
    if any(job.spec.algorithm.max_iterations != run.job.spec.algorithm.max_iterations for job in jobs):
        raise ValueError(f"maxIterations: {run_dir} is simulated as it was; --max-iterations simulates a part of it")
    widths = [job.spec.algorithm.prompts_per_iteration for job in jobs]
    setting = recorded_setting(run, shared_options, widths, most_iterations=most_iterations)
    run_seeds = [run.job.spec.algorithm.seed + offset for offset in range(seeds)]
    policies = [
        recorded_policy(setting.record, estimator_of(run.job.spec), run_seeds),
        *_play_with_spinner(setting, jobs, run_seeds),
    ]
    _show(
        policies, jobs, [headline(setting), *describe(setting), *remarks, *_remarks(jobs)], run_seeds, as_json, output
    )


def _play_with_spinner(setting: "Setting", jobs: "Sequence[SimulatedJob]", seeds: Sequence[int]) -> "list[Policy]":
    from gvm_cli.simulate.experiment import play

    console = new_console(stderr=True)
    if not console.is_terminal:
        return play(setting, jobs, seeds)
    with console.status("simulating"):
        return play(setting, jobs, seeds)


def _remarks(jobs: "Sequence[SimulatedJob]") -> list[str]:
    remarks = [remark for job in jobs for remark in job.remarks]
    if any(job.spec.allocation.known_rates for job in jobs):
        remarks.append("knownRates are only simulated with --log.")
    return remarks


def _show(
    policies: "Sequence[Policy]",
    jobs: "Sequence[SimulatedJob]",
    remarks: Sequence[str],
    seeds: Sequence[int],
    as_json: bool,
    output: Path | None,
) -> None:
    from gvm_cli.simulate import tables

    if output is not None:
        from gvm_cli.simulate.page import render

        replace_file(output, render(policies, remarks))
    if as_json:
        typer.echo(json.dumps(tables.as_object(policies, jobs, remarks, seeds), allow_nan=False))
        return
    console, (first, *others) = new_console(), remarks
    console.print(first, style="bold", soft_wrap=False)
    print_table(console, "per run", tables.result_table(policies))
    title = "share of samples by true acceptance rate p"
    print_table(console, title, tables.band_table(policies))
    for text in (tables.CAPTION, *others):
        console.print(text, soft_wrap=False)
    if output is not None:
        typer.echo(output)
