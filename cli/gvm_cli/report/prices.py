"""The prices that a run really had, from its timings, beside those that it assumed. Pure."""

from gvm_api.cost import Prices, round_price
from gvm_api.gpu_time.passes import training_passes
from gvm_api.iteration import IterationRecord, Work
from gvm_api.spec import JobSpec
from gvm_cli.records.run import Run
from gvm_cli.report.balance import learner_seconds, server_seconds, steady_records
from gvm_runs.figures.stages import seconds_of

_FAR_OFF = 2.0
_HIGHEST_PRICE = 1000.0
"""The most that `allocation.prices` accepts."""


def comparison(run: Run) -> str:
    """Both pairs of prices, and the setting for the real ones if they are far apart. Empty if they are not known."""
    spec, recorded = run.job.spec, run.lines[-1].prices
    lines = [line for line in steady_records(run) if line.work and line.idle_rollout is not None]
    if recorded is None:
        return ""
    assumed = Prices(prefilled=recorded.prefilled, trained=recorded.trained)
    if (real := measured_prices(lines, spec, assumed)) is None:
        return ""
    unit = "GPU" if spec.rollout.resources.num_gpus and spec.learner.resources.num_gpus else "process"
    text = (
        f"Measured in {unit} time, a trained token cost {real.trained:g} generated ones and a prefilled token about "
        f"{real.prefilled:g}. The run assumed {assumed.trained:g} and {assumed.prefilled:g}."
    )
    pairs = ((real.trained, assumed.trained), (real.prefilled, assumed.prefilled))
    if all(max(pair) <= _FAR_OFF * min(pair) for pair in pairs):
        return text
    return (
        f"{text} That is off by more than a factor of {_FAR_OFF:g}. For a new run like this one, set "
        f"allocation.prices: {{prefilled: {_as_yaml(real.prefilled)}, trained: {_as_yaml(real.trained)}}}."
    )


def measured_prices(lines: list[IterationRecord], spec: JobSpec, assumed: Prices) -> Prices | None:
    """The learner's time per token over the servers' time per generated token. None if either has done nothing.

    The servers' time includes their wait for stragglers and rewards. Their prefill is not timed by itself, so it is
    taken out at its assumed price. The price of a prefilled token is that of one of the learner's forward passes.
    """
    work, num_passes = sum((line.work for line in lines if line.work), Work()), training_passes(spec)
    num_generated = work.generated + min(1.0, assumed.prefilled) * work.prefilled
    num_forward = work.predicted + work.scored + 2 * work.measured + work.teacher_scaled
    num_forward += num_passes * (work.trained + work.replayed)
    of_servers = max(1, spec.rollout.resources.num_gpus) * sum(
        (line.num_servers or spec.rollout.replicas) * (server_seconds(line) - seconds_of(line, "evaluate"))
        for line in lines
    )
    of_learner = spec.learner.replicas * spec.learner.processes_per_node * sum(map(learner_seconds, lines))
    if min(work.generated, work.trained, of_servers, of_learner) <= 0:
        return None
    forward = of_learner / num_forward / (of_servers / num_generated)
    return Prices(prefilled=round_price(forward), trained=round_price(num_passes * forward))


def _as_yaml(price: float) -> str:
    """Without an exponent, which YAML would read as text."""
    return f"{min(price, _HIGHEST_PRICE):.6f}".rstrip("0").rstrip(".")
