"""Gives an example the tools that its row declares, and calls that fit them."""

import re
from collections.abc import Iterator, Sequence

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.cells import Row, Tool, decoded, folded
from gvm_tasks.prompts.problems import TOOLS_COLUMN, Problem
from gvm_trainer.sft.messages import Turn, listed_messages
from gvm_trainer.sft.tools import SCHEMA_KEYS, Toolbox, are_described, has_padded_messages, read_schemas
from gvm_trainer.sft.unusable import Remark


class RowTools:
    """The tools in the rows of one data set. `columns` are those for which the job has no other use."""

    def __init__(self, spec: JobSpec, source: int, columns: Sequence[str]) -> None:
        self.columns = [name for name in columns if folded(name) in SCHEMA_KEYS]
        self._has_own_rows = spec.sft is not None and spec.sft.dataset is not None
        self._variables = spec.model.chat_template_kwargs
        self._system = spec.dataset.sets[source].system_prompt or ""
        self._environment = spec.environment

    def applied(
        self, cells: Row, problem: Problem, before: Sequence[Turn], turns: list[Turn]
    ) -> tuple[Problem, list[Turn]]:
        """The problem and the turns after it as the model should read them.

        `before` has the turns from which the problem was made.
        """
        declared = self._declared(cells, [*before, *turns])
        if self._has_own_rows and declared:  # a row of the training set keeps the prompt that the iterations give it
            is_described = not problem.tools and are_described(declared, _instructions(problem))
            problem = problem._replace(tools=() if is_described else tuple(declared))
        if not any("tool_calls" in turn.message for turn in (*before, *turns)):
            return problem, turns
        variables = {**self._variables, **problem.variables}
        for_template = [tool for key in variables if key.endswith("tools") for tool in read_schemas(variables[key])]
        is_padded = any(has_padded_messages(listed_messages(cell) or ()) for cell in cells.values())
        toolbox = Toolbox([*for_template, *declared], self._text(problem), is_padded=is_padded)
        if not isinstance(problem.question, str):
            problem = problem._replace(question=list(map(toolbox.cleaned, problem.question)))
        return problem, [turn._replace(message=toolbox.cleaned(turn.message)) for turn in turns]

    def remarks(self, problem: Problem, turns: Sequence[Turn]) -> Iterator[Remark]:
        """What is wrong with the learned calls."""
        for call in (call for turn in turns if turn.is_learned for call in turn.message.get("tool_calls", ())):
            if not isinstance(decoded(call["function"]["arguments"]), dict):
                yield "with a tool call whose arguments are not an object", 'write them like {"city": "Lima"}'
            if not self._is_named(call["function"]["name"], problem):
                fix = f"give the rows of spec.sft.dataset a column {TOOLS_COLUMN} with its schema"
                yield "with a call of a tool that the prompt does not name", fix

    def _is_named(self, tool: str, problem: Problem) -> bool:
        environment = self._environment
        if environment and environment.class_:  # its methods are only known once it is loaded
            return True
        functions = [name.partition(":")[2] for name in environment.tools] if environment else []
        return bool(re.search(rf"\b{re.escape(tool)}\b", f"{self._text(problem)} {problem.tools or functions}"))

    def _text(self, problem: Problem) -> str:
        """What the model reads before its first turn, apart from the problem's tools."""
        variables = {**self._variables, **problem.variables}
        return "\n".join([self._system, *problem.texts, *map(str, variables.values())])

    def _declared(self, cells: Row, turns: Sequence[Turn]) -> list[Tool]:
        """The tools in the first place that has any. The column tools keeps its form, as in the training prompts."""
        in_columns = (read_schemas(cells.get(name), wraps=name != TOOLS_COLUMN) for name in self.columns)
        return next(filter(None, in_columns), None) or list(_in_messages(turns))


def _in_messages(turns: Sequence[Turn]) -> Iterator[Tool]:
    for turn in turns:
        if turn.message["role"] != "assistant":
            for cell in (*turn.schemas, *filter(None, map(turn.message.get, SCHEMA_KEYS))):
                yield from read_schemas(cell)


def _instructions(problem: Problem) -> str:
    """The text that may describe tools. A question names them by chance, unless it writes their schemas."""
    has_system = not isinstance(problem.question, str) and problem.question[0]["role"] in ("system", "developer")
    return "\n".join(text for at, text in enumerate(problem.texts) if (has_system and at == 0) or "{" in text)
