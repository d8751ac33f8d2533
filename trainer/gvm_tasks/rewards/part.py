"""One part of a reward, with the workers that compute it."""

import asyncio
import os
from collections import deque
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.frame import Frame
from gvm_tasks.rewards.context import Context, Response
from gvm_tasks.rewards.culprits import culprits
from gvm_tasks.rewards.score import MOST_METRICS, Score, as_score
from gvm_tasks.rewards.worker import RewardInfo, load
from gvm_tasks.workers import credentials
from gvm_tasks.workers.outages import Service
from gvm_tasks.workers.pool import Pool
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.text import CallError, UserCodeError
from gvm_tasks.workers.worker import LostError, Worker

_CONCURRENCY = 512
_GRACE_SECONDS = 30.0
"""Extra time in which a request to a service can report its own timeout."""
_NUM_CONTROLS = 256
"""The newest judged responses that are kept, to try in the place of one that fails."""


class Part:
    """Starts the workers of `reward.resolved_parts[index]`, without the variables in `hidden`."""

    def __init__(
        self,
        reward: RewardSpec,
        index: int,
        hidden: Collection[str],
        services: Services | None,
        *,
        is_watched: bool,
        passes_columns: bool,
    ) -> None:
        self.spec = spec = reward.resolved_parts[index]
        self.field = f"reward.parts[{index}]" if reward.parts else "reward"
        url = urlsplit(spec.url or "")._replace(query="", fragment="").geturl()  # a query may hold a key
        target = spec.function or url
        self.label = (f"{spec.name} ({target or spec.type})" if reward.parts else target) or f"reward {spec.type}"
        self._metric_names: set[str] = set()
        self._pool = None
        self.loaded = RewardInfo()
        """The result of `info` for a user's function."""
        self._judged: deque[Response] = deque(maxlen=_NUM_CONTROLS)
        self.takes_lists = self._has_scored = False
        concurrency = spec.concurrency or max(_CONCURRENCY, reward.workers)
        self._service = Service(concurrency=concurrency, is_remote=spec.type == "http")
        self._retries = spec.retries if spec.type == "http" else 0
        self._services, self._concurrency, self._proves_failures = services, concurrency, services is not None
        self._seconds = spec.seconds + (_GRACE_SECONDS if spec.type == "http" else 0.0)
        if spec.type == "environment":
            return
        environment = credentials.environment(hidden) | {
            name: os.environ[name] for name in spec.header_variables if name in os.environ
        }
        self._pool = Pool(
            partial(Worker, name=self.label, environment=environment, memory_gib=reward.worker_memory_gib),
            load,
            spec,
            self.field,
            (spec.concurrency or 0) > reward.workers,
            is_watched,
            passes_columns,
            size=reward.workers,
            concurrency=concurrency,
        )

    async def info(self) -> RewardInfo:
        """Wait until the user's function or service is set up, before any `score`. Raises ValueError if that fails."""
        if self._pool is None or self.spec.is_built_in:
            return RewardInfo(answer_parameter="answer" if self.spec.is_built_in else "")
        try:
            info = RewardInfo(*await self._pool.info())
        except (LostError, OSError) as error:
            raise UserCodeError(
                f"{self.field}.function", f"{self.label} cannot be imported ({error})", "correct it"
            ) from error
        self.loaded, self.takes_lists = info, info.takes_lists
        if self._services is not None:
            is_http = self.spec.type == "http"
            self._service = self._services.judge(
                self.label, concurrency=self._concurrency, is_http=is_http, checksum=info.checksum
            )
            self._retries = self.spec.retries if is_http else 1  # an outage may have ended before the probes
        return info

    async def score(self, responses: Sequence[Response], *, together: bool = False) -> list[Score | CallError]:
        """This part's result for each response to a prompt, or why it has none.

        `together` stands in for `scope: group`. Raises OutageError, see `Service.call`.
        """
        if self.spec.scope == "group" and self._proves_failures:
            return await self._judge_group(responses)
        if together or self.spec.scope == "group":
            return await self._score_together(responses)
        if len(responses) == 1:  # the usual case needs no further task
            return [await self._score_alone(*responses[0])]
        return await asyncio.gather(*(self._score_alone(*response) for response in responses))

    async def calls_service(self) -> bool:
        """Whether it is a service, or a watched function that has connected to one. Raises CallError."""
        if self.spec.type != "python" or self._pool is None:
            return self.spec.type == "http"
        return bool(await self._pool.call(seconds=self._seconds))

    async def close(self) -> None:
        """End the workers."""
        await self._service.close()
        if self._pool is not None:
            await self._pool.close()

    async def _judge_group(self, responses: Sequence[Response]) -> list[Score | CallError]:
        """`_score_together`. Responses that are proved to break the call fail, and the others are compared again."""
        results = await self._score_together(responses)
        failures = [result for result in results if isinstance(result, CallError)]
        # While no call works, timeouts would only be repeated many times.
        if not failures or not failures[0].may_be_due_to_response or (failures[0].is_timeout and not self._has_scored):
            return results
        found = await culprits(len(responses), partial(self._failure_of, responses))
        if not found:
            return results
        rest = iter(await self._score_together([each for at, each in enumerate(responses) if at not in found]))
        for error in found.values():
            error.note_control(has_worked=True)
        return [found.get(at) or next(rest) for at in range(len(responses))]

    async def _failure_of(self, responses: Sequence[Response], places: Sequence[int]) -> CallError | None:
        try:
            results = await self._call_once(*(responses[at] for at in places))
        except CallError as error:
            return error
        return next((result for result in self._read(results) if isinstance(result, CallError)), None)

    async def _score_together(self, responses: Sequence[Response]) -> list[Score | CallError]:
        try:
            results = await self._call(*responses)
        except CallError as error:
            error.is_isolated &= len(responses) == 1 and not self._proves_failures  # any one may be the cause
            return [error] * len(responses)
        self._has_scored = True
        return self._read(results)

    def _read(self, results: Sequence[Any]) -> list[Score | CallError]:
        return [
            CallError(credentials.safe_to_record(result)) if isinstance(result, str) else self._limited(Score(*result))
            for result in results
        ]

    async def _score_alone(self, completion: str, answer: Any, context: Context) -> Score | CallError:
        try:
            if self._pool is None:
                if context.ending is None or context.ending.reward is None:
                    raise CallError(
                        "got no reward from the environment; define get_reward, or let the agent return one"
                    )
                return as_score(context.ending.reward)
            if self.spec.is_built_in:
                frame = Frame(context.frame.opened, context.frame.stop)
                context = Context(question=context.question, shown=context.shown, frame=frame)
            return self._limited(Score(*await self._judge(Response(completion, answer, context))))
        except CallError as error:
            return error

    async def _judge(self, response: Response) -> Any:
        """`_call`. A failure only counts against the response if it recurs after a control has worked."""
        try:
            result = await self._call(*response)
        except CallError as error:
            if not (self._proves_failures and error.is_due_to_response):
                raise
            if not await self._works_for_prompt(response):
                error.note_control(has_worked=False)
                raise
            try:
                result = await self._call_once(*response)
            except CallError as again:
                again.note_control(has_worked=True)
                raise
        self._judged.append(response)
        return result

    async def _works_for_prompt(self, failed: Response) -> bool:
        """Whether the prompt can be judged with a response that has been judged before, at best one to that prompt."""
        others = [other for other in reversed(self._judged) if other.completion != failed.completion]
        if not others:
            return False
        text, answer, own = next((o for o in others if o.context.question == failed.context.question), others[0])
        context = replace(failed.context, token_ids=own.token_ids, ending=own.ending, frame=own.frame)
        # Some rewards raise for every wrong answer, so the second control gives the right one.
        for control in dict.fromkeys([text, text.replace(str(answer), str(failed.answer)) if answer != "" else text]):
            with suppress(CallError):
                await self._call_once(control, failed.answer, context)
                return True
        return False

    async def _call_once(self, *arguments: Any) -> Any:
        assert self._pool is not None
        return await self._pool.call(*arguments, seconds=self._seconds)

    async def _call(self, *arguments: Any) -> Any:
        return await self._service.call(partial(self._call_once, *arguments), retries=self._retries)

    def _limited(self, score: Score) -> Score:
        """The score without the metrics that exceed this part's limit."""
        for name in score.metrics:
            if len(self._metric_names) < MOST_METRICS:
                self._metric_names.add(name)
        return score._replace(
            metrics={name: metric for name, metric in score.metrics.items() if name in self._metric_names}
        )
