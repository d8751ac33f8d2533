"""Proves that a function for TRL compares the responses of a group, although it would get one at a time."""

import math
from collections.abc import Sequence
from dataclasses import replace

from gvm_api.errors import SpecError
from gvm_api.spec.reward import RewardPart
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, Rollout
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.verifier import Verifier

TOLERANCE = 1e-3
"""A reward model's results depend a little on its batch."""
_REPEATS = 4
"""How often a difference has to come out the same, so that a function with random results is not refused."""
_NUM_GROUPS, _GROUP_SIZE = 4, 6

Members = Sequence[tuple[Rollout, Ending | None]]
_Values = list[float | None]


def may_compare(verifier: Verifier, part: RewardPart) -> bool:
    """Whether the part takes lists, and the job does not say what they hold."""
    return part.scope is None and verifier.takes_lists(part.name)


async def scope_error(
    verifier: Verifier, part: RewardPart, field: str, prompt: Prompt, members: Members
) -> SpecError | None:
    """The error if one of these responses gets another value among the others than alone."""
    for_part = replace(prompt, rewards=(part.name,))

    async def values(*, together: bool) -> _Values:
        verdicts = await verifier.score_group(for_part, members, together=together)
        return [verdict.parts.get(part.name, verdict.reward) for verdict in verdicts]

    together = await values(together=True)
    if all(value is None for value in together):  # it is written for lists of one item
        return None
    alone = await values(together=False)
    if (at := _first_difference(alone, together)) is None:
        return None
    for expected, is_together in [(together, True), (alone, False)] * (_REPEATS - 1):
        if _first_difference(expected, await values(together=is_together)) is not None:
            return None
    first, second = ("no reward" if value is None else f"{value:g}" for value in (alone[at], together[at]))
    return SpecError(
        f"{field}.scope",
        f"{part.function} compares responses, but gets one at a time: {members[at][0].text[-60:]!r} gets "
        f"{first} alone, and {second} among others",
        "set scope: group to pass all responses to a prompt, or scope: response to keep this",
    )


async def scope_error_in(verifier: Verifier, groups: Sequence[Group]) -> SpecError | None:
    """`scope_error` on a few groups of single turns. Small ones are filled with the responses to other prompts."""
    reward = verifier.spec
    for at, part in enumerate(reward.resolved_parts):
        if not may_compare(verifier, part):
            continue
        field = f"spec.reward.parts[{at}]" if reward.parts else "spec.reward"
        asked = [group for group in groups if group.rollouts and part.name in (group.prompt.rewards or [part.name])]
        for start, group in enumerate(asked[:_NUM_GROUPS]):
            rollouts = [rollout for each in asked[start : start + _GROUP_SIZE] for rollout in each.rollouts]
            members = [(rollout, None) for rollout in rollouts[:_GROUP_SIZE] if rollout.episode is None]
            if error := await scope_error(verifier, part, field, group.prompt, members):
                return error
    return None


def _first_difference(first: _Values, second: _Values) -> int | None:
    def differ(a: float | None, b: float | None) -> bool:
        return a != b if a is None or b is None else not math.isclose(a, b, rel_tol=TOLERANCE, abs_tol=1e-6)

    return next((at for at, pair in enumerate(zip(first, second, strict=True)) if differ(*pair)), None)
