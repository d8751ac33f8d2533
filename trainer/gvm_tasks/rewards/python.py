"""The `python` reward: a user's function with our signature, TRL's or verl's, plain or async."""

import asyncio
import inspect
import reprlib
from collections.abc import Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.spec.reward import Judge
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.context import NO_CONTEXT, Context, Response
from gvm_tasks.rewards.migrations import FormerColumns, FormerParameters
from gvm_tasks.rewards.named_columns import NamedColumns, missing_column
from gvm_tasks.rewards.score import Score
from gvm_tasks.rewards.signature import Parameters, is_async
from gvm_tasks.rewards.trl_call import ProbeText, TrlCall
from gvm_tasks.workers import imports
from gvm_tasks.workers.credentials import safe_to_record
from gvm_tasks.workers.text import CallError, UserCodeError, raised


class PythonReward:
    """Calls a function in the way that `signature` or its parameters ask for. For an async one, await the result.

    A class or function that takes just `arguments` is a factory, and what it returns is the reward. For
    `passes_columns`, see `RunPins`.

    Raises:
        ValueError: the path cannot be imported, or it is unclear how to call what it names.
    """

    def __init__(self, spec: Judge, field: str = "reward", *, passes_columns: bool = True) -> None:
        parameters_of = Parameters if passes_columns else FormerParameters
        columns_of = NamedColumns if passes_columns else FormerColumns
        self._spec, self._path, self._field = spec, spec.function or "", field
        self._function, self._arguments = imports.resolve(self._path, field=f"{field}.function"), dict(spec.arguments)
        self._parameters = parameters_of(self._function, self._arguments)
        convention = self._parameters.convention(spec)
        may_be_reward = convention is not None and not inspect.isclass(self._function)
        product = self._call_factory(may_be_reward=may_be_reward)
        self.is_from_factory = callable(product)
        if self.is_from_factory:
            self._function, self._arguments, self._parameters = product, {}, parameters_of(product)
            convention = self._parameters.convention(spec)
        if convention is None:
            raise self._signature_error()
        self.convention, self.is_async = convention, is_async(self._function)
        self._reads_chat, self._is_probed = spec.signature == "trl_chat", False
        self._columns = columns_of(self._parameters, convention, is_inferred=spec.signature is None)

    def _call_factory(self, *, may_be_reward: bool) -> Any:
        """What the function returns when called with only `arguments`. None if it is not a factory."""
        is_reward = may_be_reward and (is_async(self._function) or not self._parameters.are_settings)
        if is_reward or not self._parameters.binds():
            return None
        try:
            return self._function(**self._arguments)
        except (Exception, SystemExit) as error:  # a user's function may raise anything
            if may_be_reward:  # a reward that failed because it got no response
                return None
            fault = f"{self._path!r} {raised(error)}"
            raise UserCodeError(f"{self._field}.function", fault, "correct it, or its arguments") from error

    def checksum(self) -> str:
        """Changes if the user edits the function's files."""
        return imports.checksum(self._path)

    def columns(self) -> list[str] | None:
        """The names under which the function may read a row's columns. None if it may read any."""
        if self.convention.kind == "trl":
            return None if self._parameters.reads_any else self._parameters.names
        roles, names = self.convention.roles.values(), self._columns.names
        if names is None or "row" in roles:
            return None
        return [*names, *(name for name in ("data_source", "extra_info") if name in roles)]

    def defaults(self) -> dict[str, str]:
        """The parameters whose default a column of their name would replace, each with that default for a message."""
        defaults = self._columns.defaults
        if self.convention.kind == "trl":  # TRL passes no columns under these two names
            defaults = self._parameters.defaults
            defaults = {name: value for name, value in defaults.items() if name not in ("prompt", "completion")}
        return {name: reprlib.repr(_without_keys(value)) for name, value in defaults.items()}

    def __call__(self, completion: str, answer: Any, context: Context = NO_CONTEXT) -> Any:
        """Score one completion."""
        return self.run(self.score(completion, answer, context))

    def run(self, steps: Coroutine[Any, Any, Any]) -> Any:
        """The steps themselves if the function is async. A plain one must be free to start an event loop of its own."""
        if self.is_async:
            return steps
        try:
            steps.send(None)
        except StopIteration as end:
            return end.value
        raise AssertionError("only async functions are awaited")

    async def score(self, completion: str, answer: Any, context: Context) -> Any:
        """The steps, for `run`, that score one completion."""
        if self.convention.kind == "trl":
            (score,) = await self.score_group([Response(completion, answer, context)])
            if isinstance(score, CallError):
                raise score
            return score
        if self.convention.kind == "verl":
            text = completion if context.ending is None else context.ending.transcript
            keywords = self._taken(_verl_keywords(self._visible_text(text, context), answer, context))
            return await self._call(**self._columns.cells(context) | keywords)
        text, roles = self._visible_text(completion, context), self.convention.roles
        values = _verl_keywords(text, answer, context)
        values |= {"response": text, "answer": answer, "prompt": context.question, "row": dict(context.row)}
        keywords = {name: values[role] for name, role in roles.items()} | self._columns.cells(context)
        positional = [keywords.pop(name) for name in list(roles)[: self.convention.num_positional]]
        return await self._call(*positional, **keywords)

    async def _call(self, /, *positional: Any, **keywords: Any) -> Any:
        result = self._function(*positional, **keywords | self._arguments)
        if self.is_async:
            return await result
        return asyncio.run(result) if inspect.iscoroutine(result) else result

    async def score_group(self, responses: Sequence[Response]) -> list[Score | CallError]:
        """Like `score`, for one call of a function for TRL. Plain rows are text, unless it reads them as messages."""
        responses, context = list(map(self._for_trl, responses)), responses[0].context
        if self._reads_chat or self._spec.signature or context.ending or not isinstance(context.question, str):
            return await self._call_trl(responses, as_chat=self._reads_chat)
        try:
            scores = await self._call_trl(responses, as_chat=False)
        except TypeError, AttributeError, IndexError:
            if not await self._probe(responses):
                raise
        else:
            has_reward = any(isinstance(score, Score) and (score.value or 0.0) > 0.0 for score in scores)
            may_hide_error = not (self._is_probed or has_reward)  # it may catch the error
            if not (await self._probe(responses) if may_hide_error else self._reads_chat):
                return scores
        return await self._call_trl(responses, as_chat=True)

    async def _probe(self, responses: Sequence[Response]) -> bool:
        """Whether the function reads messages."""
        self._is_probed = True
        prompt = ProbeText(responses[0].context.question or " ")
        texts = [ProbeText(response.completion or " ") for response in responses]
        probes = [
            Response(text, answer, replace(context, question=prompt))
            for text, (_, answer, context) in zip(texts, responses, strict=True)
        ]
        with suppress(Exception):  # only what the function does with the texts counts
            await self._call_trl(probes, as_chat=False)
        self._reads_chat |= any(text.is_read_as_chat for text in (prompt, *texts))
        return self._reads_chat

    async def _call_trl(self, responses: Sequence[Response], *, as_chat: bool) -> list[Score | CallError]:
        call = TrlCall(responses, as_chat=as_chat)
        if missing := self._parameters.required - set(call.keywords):
            raise missing_column(min(missing), responses[0].context.row)
        return call.scores(await self._call(**self._taken(call.keywords)))

    def _for_trl(self, response: Response) -> Response:
        text, answer, context = response
        frame = context.frame
        if self._spec.include_thinking is not None:  # the job, and not the tokenizer, says what the content is
            context = replace(context, frame=frame._replace(trl_message=None))
        if frame.trl_text is None or self._spec.include_thinking is False:
            return Response(self._visible_text(text, context), answer, context)
        return Response(frame.trl_text, answer, context)

    def _visible_text(self, text: str, context: Context) -> str:
        return thinking.reply(context.frame.opened + text) or "" if self._spec.include_thinking is False else text

    def _taken(self, keywords: Mapping[str, Any]) -> dict[str, Any]:
        parameters = self._parameters
        return {name: value for name, value in keywords.items() if parameters.takes_any or name in parameters.names}

    def _signature_error(self) -> SpecError:
        name, signature = self._path.partition(":")[2], self._spec.signature
        if self._spec.scope == "group":
            return SpecError(
                f"{self._field}.function",
                f"{self._path!r} takes ({self._parameters}), but scope group passes lists, as TRL does",
                f"write def {name}(completions, **kwargs), and return a list; or remove scope",
            )
        arguments_note = f" and is given the arguments ({', '.join(self._arguments)})" if self._arguments else ""
        fault = f"does not fit {self._field}.signature {signature}" if signature else "leaves unclear what it is to get"
        return SpecError(
            f"{self._field}.function",
            f"{self._path!r} takes ({self._parameters}){arguments_note}; that {fault}",
            f"write def {name}(completion, answer), TRL's "
            f"{name}(completions, **kwargs) or verl's {name}(data_source, solution_str, ground_truth, extra_info), or "
            f"set {self._field}.signature, and name other parameters like the row's columns",
        )


def _without_keys(value: Any) -> Any:
    return safe_to_record(value) if isinstance(value, str) else value


def _numeric_answer(answer: Any, row: Mapping[str, Any]) -> float | None:
    """The row's `reward_model.ground_truth`, if it is the answer and a number. verl passes that, and not text."""
    in_row = row["reward_model"].get("ground_truth") if isinstance(row.get("reward_model"), dict) else None
    with suppress(ValueError):
        if isinstance(in_row, int | float) and isinstance(answer, str) and type(in_row)(answer) == in_row:
            return in_row
    return None


def _verl_keywords(text: str, answer: Any, context: Context) -> dict[str, Any]:
    row, ending, number = context.row, context.ending, _numeric_answer(answer, context.row)
    extra_info = row.get("extra_info") or {}
    if isinstance(extra_info, dict):
        extra_info = {"num_turns": 1 + (len(ending.messages) if ending else 1)} | extra_info
    return {
        "data_source": row.get("data_source", context.source),
        "solution_str": text,
        "ground_truth": answer if number is None else number,
        "extra_info": extra_info,
    }
