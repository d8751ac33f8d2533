"""Records of a job with every feature: levers, reward parts, sources, tools, a mask, pass@k and a mirror."""

from typing import Any

WORK = {
    "predicted": 600,
    "prefilled": 400,
    "generated": 1000,
    "trained": 1000,
    "replayed": 500,
    "without_gradient": 400,
}
COST = {"prefill": 500.0, "generation": 1000.0, "training": 2000.0, "replay": 1000.0}
"""The cost of WORK at PRICES: 11, 22, 44 and 22 %."""
PRICES = {"prefilled": 0.5, "trained": 2.0}

MESSAGES = [
    {"role": "assistant", "content": "", "tool_calls": [{"function": {"name": "add", "arguments": {"a": 2, "b": 3}}}]},
    {"role": "tool", "name": "add", "content": "<b>5</b>"},
    {"role": "assistant", "content": "It is\n5."},
]


def featured(line: dict[str, Any]) -> dict[str, Any]:
    """The line of an iteration with 100 samples of 40 prompts. From iteration 3 on nothing is replayed."""
    iteration = line["iteration"]
    scores = {name: score | {"pass_at": {"8": 0.75}} for name, score in (line.get("eval") or {}).items()}
    line = line | {"eval": scores or None}
    if not iteration:
        return line
    replay = {"value": 50 + iteration, "reason": f"replay pays: worth {70 + iteration}% of a new one"}
    return line | {
        "num_prompts": 40,
        "num_samples_pilot": 0,
        "num_samples_main": 100,
        "work": WORK,
        "work_total": {kind: iteration * tokens for kind, tokens in WORK.items()},
        "prices": PRICES,
        "cost": COST,
        "cost_total": {part: iteration * cost for part, cost in COST.items()},
        "no_gradient_token_fraction": 0.4,
        "decisions": {
            "replay": replay if iteration < 3 else {"value": 0, "reason": "replay does not pay"},
            "baseline": {"value": "token", "reason": "fitted on earlier iterations", "measured": {"explained": 0.3}},
        },
        "reward_parts": {"correct": {"mean": 0.5, "num_scored": 100}, "format": {"mean": 0.9, "num_scored": 80}},
        "reward_metrics": {"correct/<i>steps</i>": 3.0},
        "sources": {
            "code": {"num_prompts": 10, "num_samples": 5, "tokens_generated": 100, "accept_rate": 0.2},
            "math": {"num_prompts": 30, "num_samples": 95, "tokens_generated": 900, "accept_rate": 0.6},
        },
        "turns_mean": 2.5,
        "num_tool_calls": 150,
        "num_tool_errors": 3,
        "tool_error_message": "tools:Calculator.divide raised ZeroDivisionError",
        "tokens_tool": 1200,
        "tool_seconds": 5.0,
        "masked_fraction": 0.02,
        "mirror": {"iteration": iteration - 1 or None, "bytes_uploaded": 1000, "message": None},
    }
