"""Finds what the rows of a data set give the chat template besides their question, for the model card."""

import random
from itertools import takewhile
from typing import Any

from gvm_runs.inputs import PromptFrame
from gvm_tasks.prompts.prefill import without_prefill
from gvm_tasks.prompts.prompt_set import PromptSet, by_source

_MOST_ROWS = 1000


def common_frame(training: PromptSet) -> PromptFrame | None:
    """The frame of a random sample of the first source's rows. None if the prompts are not chats."""
    prompts = next(iter(by_source(training)), None)
    if prompts is None or not prompts.renderer.is_chat:
        return None
    rows: list[dict[str, Any]] = []
    for index in random.Random(0).sample(range(len(prompts)), min(len(prompts), _MOST_ROWS)):
        problem = prompts.problem_at(index)
        (*before, _), prefill = without_prefill(prompts.renderer.messages(problem))
        system = list(takewhile(lambda message: message["role"] in ("system", "developer"), before))
        parts = {"system": system, "history": before[len(system) :], "prefill": prefill}
        rows.append({**parts, "tools": prompts.renderer.shown_tools(problem), "variables": problem.variables})
    common = {name: part for name, part in rows[0].items() if all(row[name] == part for row in rows)}
    return PromptFrame(**common, varying=[name for name in rows[0] if name not in common])
