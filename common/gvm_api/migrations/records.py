"""The lines of metrics.jsonl and the statuses that earlier releases wrote, with today's keys."""

from typing import Any

from gvm_api import names

_FLAT_FIGURES = (
    "iteration",
    "maxIterations",
    "step",
    "accuracy",
    "acceptRate",
    "samplesPerSecond",
    "varianceReduction",
)


def current_record(line: dict[str, Any]) -> dict[str, Any]:
    """Releases before 0.3.0 recorded 0 for means over no samples. They become None."""
    if (num_main := line.get("num_samples_main")) is None:
        return line
    num_samples = num_main + (line.get("num_samples_pilot") or 0)
    if num_samples > (line.get("num_timeouts") or 0) + (line.get("num_errors") or 0):
        return line
    means = ["accept_rate", "reward_mean"]
    means += [] if num_samples else ["response_tokens_mean", "truncated_fraction", "zero_gradient_fraction"]
    return line | {name: None for name in means if line.get(name) == 0}


def current_status(written: Any) -> Any:
    """Releases up to 0.12.0 had figures and roles at the top of the status. Release 0.1.0 had them only there."""
    if not isinstance(written, dict):
        return written
    status = dict(written)
    figures = {name: status.pop(name) for name in _FLAT_FIGURES if name in status}
    roles = {name: status.pop(name) for name in names.ROLES if name in status}
    if figures and "progress" not in status:
        max_iterations = figures.get("maxIterations")
        summary = f"{figures.get('iteration', 0)}/{max_iterations}" if max_iterations else ""
        status["progress"] = {**figures, "summary": summary}
    if roles and "roles" not in status:
        status["roles"] = [{"name": name, **role} for name, role in roles.items() if isinstance(role, dict)]
    return status
