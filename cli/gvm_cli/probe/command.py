"""`gvm probe`: say beforehand what allocation can save on a job's model and data."""

import json
import textwrap
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from gvm_api import yaml_format
from gvm_api.spec.teacher import TEACHER
from gvm_api.trial import PROBE_PROMPTS, Forecast, Interval, Probe, Quantiles
from gvm_api.wording import percent
from gvm_cli.checking import check_job
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.packages import exit_unless_installed
from gvm_cli.probe.advice import Advice, advise, format_saving
from gvm_cli.probe.verdict import Conclusion, verdict_on
from gvm_cli.run.gpus import visible_gpus
from gvm_cli.terminal import invalid_job, new_console, print_table, printable, warn
from gvm_cli.trials.running import AsJson, InCluster, Namespace, RunDir, Timeout, finding_of, run_trial, trial_job
from gvm_runs.verdicts.shares import wilson_interval

_BAR = 30
_FEW_MIXED = 0.05
_Z_95 = 1.96


def probe(
    file: JobFile,
    overrides: Overrides = None,
    prompts: Annotated[
        int, typer.Option(min=16, max=4096, help="Prompts to sample, four times each. More narrow the intervals.")
    ] = 128,
    cluster: InCluster = False,
    namespace: Namespace = None,
    run_dir: RunDir = None,
    timeout: Timeout = 3600,
    as_json: AsJson = False,
) -> None:
    """Forecast what allocation saves on a job's data.

    Samples a few hundred responses with the job's servers and reward, and trains on
    none. Prints acceptance rates, lengths and gradient norms, the savings in total
    cost with their intervals, which baseline to use, and the settings. The job's run directory is
    left alone. A job with sft takes those steps first, within --timeout.

    Example: gvm probe arithmetic.yaml
    """
    job, warnings = read_here(file, overrides)
    if job.spec.algorithm.teacher is not None:
        problem = "a job with a teacher samples uniformly, so there is no allocation to forecast"
        raise invalid_job(TEACHER, problem, "to see the teacher's accuracy, use gvm eval with --model")
    copy = trial_job(job, "probe", timeout=timeout, variables={PROBE_PROMPTS: str(prompts)})
    is_here = not cluster and namespace is None
    warn([*warnings, *(check_job(job, runs_here=True) if is_here else ())])
    if is_here:
        exit_unless_installed(job.spec, has_gpus=bool(visible_gpus()))
    beside = (run_dir or Path("runs") / job.metadata.name) if is_here else None
    outcome = run_trial(copy, beside=beside, namespace=namespace, timeout=timeout)
    measured = finding_of(outcome, Probe, "a probe")
    if not measured.remarks:  # which refer to the samples
        outcome.tidy()
    advice, verdict = advise(job, measured), verdict_on(job, measured)
    if as_json:
        typer.echo(
            json.dumps(measured.model_dump(mode="json") | asdict(advice) | {"verdict": asdict(verdict)}, indent=2)
        )
    else:
        print_probe(new_console(), measured, advice, verdict)


def print_probe(console: Console, measured: Probe, advice: Advice, verdict: Conclusion) -> None:
    """Print a probe for people."""
    counts = measured.prompts_by_accepted
    rows = [
        (f"{k} of {len(counts) - 1}", f"{num:,}", "█" * round(_BAR * num / max(counts))) for k, num in enumerate(counts)
    ]
    console.print(f"{_opening_sentences(counts)}\n", soft_wrap=False)
    print_table(console, "", [("responses accepted", "prompts", ""), *rows])
    unmixed = (counts[0] + counts[-1]) / sum(counts)
    console.print(f"With GRPO and a reward of 0 or 1, {percent(unmixed)} of these groups have no gradient.\n")
    kinds = {"accepted": measured.accepted, "rejected": measured.rejected}
    described = [
        (name, f"{r.count:,}", _format_quantiles(r.tokens), _format_quantiles(r.grad_norm))
        for name, r in kinds.items()
        if r
    ]
    print_table(console, "responses: median (10 to 90 %)", [("", "number", "tokens", "gradient norm"), *described])
    console.print(
        f"{percent(measured.accepted_token_share)} of the generated tokens are in accepted responses, and "
        f"{percent(measured.cut_off_share)} of the responses were cut off."
    )
    if measured.num_unjudged:
        console.print(
            f"{measured.num_unjudged} of {measured.num_samples} samples were not judged; their prompts are left out."
        )
    if measured.forecast is not None:
        _print_forecast(console, measured.forecast, measured.prices)
    for line in (*measured.remarks, *advice.reasons):
        console.print(f"\n{printable(line[0].upper() + line[1:])}.")
    console.print(f"\nVerdict: {verdict.reason}.")
    if verdict.settings:
        console.print("Use these settings, which keep the number of samples per iteration:\n")
        console.print(textwrap.indent(yaml_format.dump(verdict.settings), "  "), end="")
    elif measured.forecast is not None:
        console.print("The job needs no other settings.")


def _opening_sentences(counts: Sequence[int]) -> str:
    """Say whether there is anything to learn. `counts[k]` is the number of prompts with k accepted responses."""
    num_prompts, num_each = sum(counts), len(counts) - 1
    rate = sum(k * num for k, num in enumerate(counts)) / (num_prompts * num_each)
    mixed = sum(counts[1:-1]) / num_prompts
    seen = (
        f"The reward accepts {percent(rate)} of the model's responses, and {percent(mixed)} of the prompts get both "
        "accepted and rejected ones"
    )
    if mixed >= _FEW_MIXED:
        return f"{seen}, so there is something to learn from."
    _, most = wilson_interval(mixed, num_prompts, z=_Z_95)
    if most < 2 * _FEW_MIXED:
        return f"{seen}, so there is little to learn from."
    return (
        f"{seen}. With {num_prompts} prompts, that share could still be up to {percent(most)}; raise --prompts to see "
        "whether there is enough to learn from."
    )


def _print_forecast(console: Console, forecast: Forecast, prices: dict[str, float]) -> None:
    ways = {
        "the fitted baseline instead of groups": forecast.baseline,
        f"1 sample each of more prompts, instead of groups of {forecast.width}": forecast.breadth,
        "on top of 1 sample: reading every prompt to choose (gvm_auto only does if it pays)": forecast.realised,
        "or, at best: if their difficulty were known for free": forecast.ceiling,
    }
    rows = [(way, format_saving(saving), _meaning(saving)) for way, saving in ways.items() if saving]
    header = ("way of sampling", "times cheaper (90 % interval)", "result")
    print_table(console, "total cost of an equally precise gradient", [header, *rows])
    console.print(
        f"Reading a prompt's token costs {prices['prefilled']:g} times as much as generating one, and training on a "
        f"token {prices['trained']:g} times. The forecast is for the first iteration, without replay.",
        soft_wrap=False,
    )


def _meaning(saving: Interval) -> str:
    if saving.low <= 1 <= saving.high:
        return "no clear difference"
    if saving.value >= 1:
        return f"saves {percent(1 - 1 / saving.value)}"
    return f"a loss: costs {100 * (1 / saving.value - 1):,.0f} % more" if saving.value > 0 else "a loss"


def _format_quantiles(quantiles: Quantiles) -> str:
    p10, median, p90 = (
        f"{x:,.0f}" if x >= 100 else f"{x:.3g}" for x in (quantiles.p10, quantiles.median, quantiles.p90)
    )
    return f"{median} ({p10} to {p90})"
