"""The loop.json of an earlier release, with today's keys."""

import base64
import json
from dataclasses import fields
from typing import Any

import numpy as np
from pydantic.alias_generators import to_camel, to_snake

from gvm_api.migrations.jobs import upgraded_allocation
from gvm_api.migrations.retired import found_at
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch

_RETIRED = ("bestAccuracy", "adaptsRows", "formerBestIteration")


def upgraded_loop_state(state: Any) -> Any:
    """The content of the file. Its `format` stays, to tell about the checkpoint's other files.

    Raises:
        ValueError: it is damaged.
    """
    try:
        state = {key: value for key, value in state.items() if key not in _RETIRED}
        if ahead := state.pop("ahead", None):
            state["sampled"] = [_batch(ahead)]
        if state.get("sampled") and "sampledTask" not in state:
            state["sampledTask"] = state["metricsLine"].get("task")
        state["planned"] = [_plan(saved) for saved in state.get("planned", ())]
        journal, routes = state.get("allocatorJournal", ()), ["/gradients"]
        if found_at(state, "allocator.allocation.tokensPerPrompt"):  # their budgets would be taken for samples
            routes.append("/rules")
        state["allocatorJournal"] = [_request(entry) for entry in journal if entry["route"] not in routes]
    except (AttributeError, KeyError, TypeError) as error:
        raise ValueError(f"this is not the state of a loop: {error!r}") from error
    return state


def _request(entry: dict[str, Any]) -> dict[str, Any]:
    """An entry of the journal. The one that registers the job may have retired settings."""
    if entry["route"]:
        return entry
    body = json.loads(entry["body"])
    return entry | {"body": json.dumps(body | {"allocation": upgraded_allocation(body["allocation"])})}


def _plan(saved: dict[str, Any]) -> dict[str, Any]:
    """Format 12 has an open plan as a batch without rollouts."""
    if "choices" in saved:
        return saved
    estimates = ("accept_rate", "predicted_rate", "predicted_disagreement", "chance")
    choices = [
        {"id": group["prompt"]["id"], "size": group["planned_size"]}
        | {to_camel(name): group.get(name) for name in estimates}
        for group in saved["groups"]
    ]
    return {"iteration": saved["iteration"], "choices": choices, "figures": saved["plan"]}


def _batch(saved: dict[str, Any]) -> dict[str, Any]:
    """Samples that were drawn ahead, without what only retired policies knew about them."""
    if "policyVersion" in saved:
        saved = _from_format_1(saved)
    width = saved["plan"].get("decisions", {}).get("width", {}).get("value")  # format 3 has it only there
    groups = [_known(Group, group) | {"rollouts": list(map(_rollout, group["rollouts"]))} for group in saved["groups"]]
    plan = _known(PlanFigures, {"width": width or 1} | saved["plan"])
    return _known(SampledBatch, saved) | {"groups": groups, "plan": plan}


def _known(kind: type[Any], saved: dict[str, Any]) -> dict[str, Any]:
    return {field.name: saved[field.name] for field in fields(kind) if field.name in saved}


def _rollout(saved: dict[str, Any]) -> dict[str, Any]:
    if "episode" not in saved:
        return saved
    has_failed = saved["message"].startswith("environment: ")  # before 0.7.0, only the message said so
    return saved | {"episode": {"has_failed": has_failed} | saved["episode"]}


def _from_format_1(saved: Any) -> Any:
    """Format 1 has keys in camel case, and samples whose response is a separate object with lists and no mask."""
    if isinstance(saved, list):
        return [_from_format_1(element) for element in saved]
    if not isinstance(saved, dict):
        return saved
    entries = {"rollouts" if key == "samples" else to_snake(key): _from_format_1(part) for key, part in saved.items()}
    if (completion := entries.pop("completion", None)) is None:
        return entries
    arrays = {
        "token_ids": np.asarray(completion["token_ids"], "<i4"),
        "logprobs": np.asarray(completion["logprobs"], "<f4"),
        "loss_mask": np.ones(len(completion["token_ids"]), np.bool_),
    }
    return entries | completion | {name: base64.b64encode(array.tobytes()).decode() for name, array in arrays.items()}
