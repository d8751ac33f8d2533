"""Tries the built-in reward that init has chosen on the rows, and corrects or refuses one that misjudges them."""

import re
from dataclasses import replace

from gvm_api.spec import RewardSpec
from gvm_api.spec.reward import Difference
from gvm_cli.init.answer_form import marked_pattern
from gvm_cli.init.plan import RewardPlan
from gvm_trainer.dry_run.task import Task
from gvm_trainer.dry_run.task.answer_kinds import are_padded_digits
from gvm_trainer.dry_run.task.answers import main_fault

_PLAIN_NUMBER = re.compile(r"-?\d+(?:\.\d*[1-9])?")


def correct_reward_plan(plan: RewardPlan, task: Task) -> RewardPlan:
    """The plan, or a stricter one with the same instruction. Its note ends the sentence "The reward is TYPE".

    Raises:
        ValueError: in most rows correct responses get 0 or unsolved ones get 1, and no built-in reward does better.
    """
    finals = [row.final for row in task.rows]
    ignore: list[Difference] = ["fullStop", "order"] if "order" in plan.ignore else ["fullStop"]
    exact = replace(plan, type="exact", pattern=plan.pattern or marked_pattern(task.rows), ignore=ignore)
    if plan.type == "math" and are_padded_digits(finals):
        plan = replace(exact, note=", because math would ignore the answers' leading zeros")
    if not (fault := _fault(plan, task)):
        return plan
    if plan.type == "math" and all(map(_PLAIN_NUMBER.fullmatch, finals)) and not _fault(exact, task):
        return replace(exact, note=f", because {fault}")
    raise ValueError(
        f"--reward is required here, because {fault}; give --reward module:function or the URL of a service. To write "
        f"this job all the same, give --reward {plan.type}"
    )


def _fault(plan: RewardPlan, task: Task) -> str:
    fields = {"type": plan.type, "pattern": plan.pattern, "ignore": plan.ignore, "requireOrder": plan.require_order}
    return main_fault(
        RewardSpec.model_validate({name: value for name, value in fields.items() if value}).deciding, task
    )
