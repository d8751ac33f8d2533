"""Tries the built-in reward that init has chosen on the rows, and corrects or refuses one that misjudges them."""

import re
from dataclasses import replace

from gvm_api.figures.wording import quoted
from gvm_api.spec import RewardSpec
from gvm_cli.init.answer_form import marked_pattern
from gvm_cli.init.plan import RewardPlan
from gvm_trainer.dry_run.task import Task
from gvm_trainer.dry_run.task.answer_kinds import are_padded_digits
from gvm_trainer.dry_run.task.answers import main_fault
from gvm_trainer.rewards.math.references import decimal_comma_example

_PLAIN_NUMBER = re.compile(r"-?\d+(?:\.\d*[1-9])?")
_FEW = 0.05
"""The share of rows that may have commas without changing the reward of all."""


def correct_reward_plan(plan: RewardPlan, task: Task) -> RewardPlan:
    """The plan, or a stricter one with the same instruction. Its note ends the sentence "The reward is TYPE".

    Raises:
        ValueError: in most rows correct responses get 0 or unsolved ones get 1, and no built-in reward does better.
    """
    finals = [row.final for row in task.rows]
    has_commas = sum("," in final for final in finals) > _FEW * len(finals)
    exact = replace(plan, type="exact", pattern=plan.pattern or marked_pattern(task.rows), ignore=("fullStop",))
    ordered = replace(plan, require_order=True, note=" with requireOrder, so a list needs all its items in their order")
    if plan.type == "math" and are_padded_digits(finals):
        plan = replace(exact, note=", because math would ignore the answers' leading zeros")
    elif plan.type == "math" and has_commas and (decimal := decimal_comma_example(finals)):
        note = (
            f" with requireOrder, because it reads {quoted(decimal, 40)} as two numbers. If that is a decimal comma, a "
            "response with a point gets 0 until the data has points; if the order is free, set requireOrder: false"
        )
        plan = replace(ordered, note=note)
    if not (fault := _fault(plan, task)):
        return plan
    stricter = [ordered] if plan.type == "math" else []
    if stricter and all(map(_PLAIN_NUMBER.fullmatch, finals)):
        stricter.append(replace(exact, note=f", because {fault}"))
    if better := next((candidate for candidate in stricter if not _fault(candidate, task)), None):
        return better
    raise ValueError(
        f"--reward is required here, because {fault}; give --reward module:function or the URL of a service. To write "
        f"this job all the same, give --reward {plan.type}"
    )


def _fault(plan: RewardPlan, task: Task) -> str:
    fields = {"type": plan.type, "pattern": plan.pattern, "ignore": plan.ignore, "requireOrder": plan.require_order}
    return main_fault(
        RewardSpec.model_validate({name: value for name, value in fields.items() if value}).deciding, task
    )
