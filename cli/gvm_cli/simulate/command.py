"""`gvm simulate`: what a policy would do with a budget, on made-up prompts or on those of a recorded run."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from gvm_api.load import load_with_warnings
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import AlgorithmName, GVMTrainingJob
from gvm_cli.checks.job_checks import warn
from gvm_cli.files import check_page_name
from gvm_cli.job_argument import Overrides
from gvm_cli.simulate.modes import simulate_on_log, simulate_on_run, simulate_synthetic
from gvm_cli.terminal import exit_on_problems

if TYPE_CHECKING:
    pass

_LOG, _WORLD, _BUDGET = "The log of a run", "The prompts", "The budget (default: the job's own, or these values)"


@exit_on_problems()
def simulate(
    source: Annotated[
        Path | None,
        typer.Argument(metavar="[FILE|RUN_DIR]", help="A job file, or the directory of a recorded run."),
    ] = None,
    overrides: Overrides = None,
    log: Annotated[
        Path | None,
        typer.Option(
            help="Simulate the job on a recorded run: verl's rollout_data_dir, TRL's completions folder, a gvm run "
            "directory, or a table with the columns prompt, samples and accepted.",
            rich_help_panel=_LOG,
        ),
    ] = None,
    reward_column: Annotated[
        str | None,
        typer.Option(
            help="The reward that says if an answer is correct. Default: verl's acc or score; TRL's only reward, or "
            "the one whose name says so.",
            rich_help_panel=_LOG,
        ),
    ] = None,
    accept_threshold: Annotated[
        float | None,
        typer.Option(
            help="The lowest reward that counts as accepted. Default: the job's, or the higher one if the log has "
            "only two values.",
            rich_help_panel=_LOG,
        ),
    ] = None,
    policy: Annotated[
        list[str] | None,
        typer.Option(
            help="Policy as NAME or NAME,field=value,…; can be repeated. Default: the job's own, and uniform."
        ),
    ] = None,
    what_if: Annotated[
        list[str] | None,
        typer.Option(help="With RUN_DIR or --log: fields to change in the job, e.g. policy=uniform. Can be repeated."),
    ] = None,
    seeds: Annotated[
        int, typer.Option(help="Number of seeds. Results are means over them, ± their standard deviation.")
    ] = 3,
    samples_per_prompt: Annotated[
        float | None, typer.Option(help="Default: the job's, or 1.", rich_help_panel=_BUDGET)
    ] = None,
    tokens_per_prompt: Annotated[
        float | None, typer.Option(help="Budget in tokens instead of samples.", rich_help_panel=_BUDGET)
    ] = None,
    prompts_per_iteration: Annotated[
        int | None, typer.Option(help="Default: the job's, or 1024.", rich_help_panel=_BUDGET)
    ] = None,
    max_iterations: Annotated[
        int | None, typer.Option(help="Default: the job's, or 20.", rich_help_panel=_BUDGET)
    ] = None,
    max_samples: Annotated[
        int | None,
        typer.Option(help="Maximum number of samples per prompt. Default: the job's, or 8.", rich_help_panel=_BUDGET),
    ] = None,
    exploration: Annotated[
        float | None, typer.Option(help="Default: the job's, or 0.1.", rich_help_panel=_BUDGET)
    ] = None,
    algorithm: Annotated[
        AlgorithmName | None,
        typer.Option(
            help="raft and raftpp average accepted responses; the others compare them with rejected ones.",
            rich_help_panel=_BUDGET,
        ),
    ] = None,
    population: Annotated[
        str | None,
        typer.Option(
            help="Difficulty of the prompts: reasoning (65 % nearly solved, 8 % hopeless), early or late.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    beta: Annotated[
        tuple[float, float] | None,
        typer.Option(metavar="A B", help="Draw acceptance rates from Beta(A, B) instead.", rich_help_panel=_WORLD),
    ] = None,
    rates: Annotated[
        Path | None,
        typer.Option(
            help="Read acceptance rates from a file instead: JSON lines {accept_rate, grad_norm, tokens}, only the "
            "first required.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    pool: Annotated[
        int | None,
        typer.Option(
            help="Number of prompts in total. Default: 8 times those of an iteration, or the rows of the job's data "
            "set if it is on this machine and has fewer. With --log: the log's, or 3.5 times those of an iteration if "
            "it has too few for one.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    noise: Annotated[
        float | None,
        typer.Option(
            help="How much the gradients of accepted responses vary, r = σ²/‖δ‖². Default 0.1.", rich_help_panel=_WORLD
        ),
    ] = None,
    noise_spread: Annotated[
        float | None,
        typer.Option(
            help="Standard deviation of ln ‖δ‖ and ln σ between prompts. Default 0.3.", rich_help_panel=_WORLD
        ),
    ] = None,
    response_tokens: Annotated[
        float | None,
        typer.Option(
            help="Mean length of responses to a solved prompt, in tokens. Default 400, or less if the job's "
            "maxResponseTokens demands it. With --log: of all responses, in place of the log's lengths.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    length_growth: Annotated[
        float | None,
        typer.Option(
            help="How many times longer responses to a hopeless prompt are. Default 3.", rich_help_panel=_WORLD
        ),
    ] = None,
    prediction_quality: Annotated[
        float | None,
        typer.Option(
            help="Correlation between predicted and true log odds; 0 turns predictions off. Default 0.7.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    learning_rate: Annotated[
        float | None,
        typer.Option(
            help="How far an exact gradient moves the log odds in an iteration; 0 turns learning off. Default 0.25.",
            rich_help_panel=_WORLD,
        ),
    ] = None,
    similarity: Annotated[
        float | None,
        typer.Option(help="Cosine between the gradients of two prompts. Default 0.02.", rich_help_panel=_WORLD),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Also write an HTML page, NAME.html.")] = None,
) -> None:
    """Simulate a sampling budget in seconds.

    Uses the real allocator, but prompts, results and gradients are random, so no
    model is needed. Without RUN_DIR the prompts are made up and the model improves:
    each iteration's gradient changes the acceptance rates, and a noisy gradient
    changes them less. Policies accept the job file's fields, as in
    uniform,samplesPerPrompt=4.

    With RUN_DIR the prompts are those of a recorded run. Their acceptance rates are
    estimated from its samples and change as they did in the run, and the run's own
    policy is simulated next to the others.

    With --log the job's allocation is simulated on the log of any run, and compared
    with uniform groups of 8. Neither the job's model nor its data are needed.

    What a job would have gained on a run of verl:

    Example: gvm simulate job.yaml --log rollouts

    What the example's budget would do, compared with uniform sampling:

    Example: gvm simulate arithmetic.yaml

    What uniform sampling would have done in a run with the same budget:

    Example: gvm simulate runs/arithmetic --what-if policy=uniform
    """
    budget = {
        "samplesPerPrompt": samples_per_prompt,
        "tokensPerPrompt": tokens_per_prompt,
        "promptsPerIteration": prompts_per_iteration,
        "maxIterations": max_iterations,
        "maxSamples": max_samples,
        "exploration": exploration,
        "name": algorithm,
    }
    world = {
        "population": population,
        "beta": beta,
        "rates": rates,
        "pool": pool,
        "noise-spread": noise_spread,
        "response-tokens": response_tokens,
        "length-growth": length_growth,
        "learning-rate": learning_rate,
        "similarity": similarity,
    }
    shared_options = {"noise": noise, "prediction-quality": prediction_quality}
    if seeds < 1:
        raise ValueError(f"--seeds {seeds} is not valid; give 1 or more")
    if output is not None:
        check_page_name(output)
    budget_options = {name: value for name, value in budget.items() if value is not None}
    log_options = {"reward-column": reward_column, "accept-threshold": accept_threshold}
    if overrides and (source is None or source.is_dir()):
        raise ValueError(f"--set {overrides[0]!r} needs a job file; with a run directory, use --what-if")
    if log is not None:
        simulate_on_log(
            log,
            _read_job(source, overrides),
            policy or [],
            what_if or [],
            budget_options,
            world | shared_options | log_options,
            seeds,
            as_json,
            output,
        )
    elif unused := [name for name, value in log_options.items() if value is not None]:
        raise ValueError(f"--{unused[0]} only applies to --log; add one, or remove it")
    elif source is not None and source.is_dir():
        simulate_on_run(
            source, [*(policy or ()), *(what_if or ())], budget_options, world, shared_options, seeds, as_json, output
        )
    elif what_if:
        raise ValueError(f"--what-if {what_if[0]!r} needs a run directory; add one, or use --policy")
    else:
        simulate_synthetic(
            _read_job(source, overrides), policy or [], budget_options, world | shared_options, seeds, as_json, output
        )


def _read_job(source: Path | None, overrides: list[str] | None) -> GVMTrainingJob | None:
    if source is None:
        return None
    if source.is_dir():
        return RunDirectory(source).read_job()
    job, warnings = load_with_warnings(source, overrides or ())
    warn(warnings)
    return job
