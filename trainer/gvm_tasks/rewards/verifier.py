"""Judges responses with all parts of a reward, in worker processes, from any thread."""

import asyncio
import math
import threading
from array import array
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Self

from gvm_api.spec import JobSpec, RewardSpec
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.rewards.context import Context, Ending, Response
from gvm_tasks.rewards.defaults import check_defaults
from gvm_tasks.rewards.math.counted_nouns import last_user_text
from gvm_tasks.rewards.part import Part
from gvm_tasks.rewards.score import Score
from gvm_tasks.workers import credentials
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.text import CallError, Cause

if TYPE_CHECKING:  # it loads NumPy, which workers do not need
    from gvm_tasks.datatypes.samples import Rollout
    from gvm_tasks.prompts.problems import Problems

Outcome = Literal["accepted", "rejected", "timeout", "error"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The result for one response.

    `reward` is None if `outcome` is "timeout" or "error", which is not the same as 0. `message` explains these
    outcomes, and why a response has got `reward.failureReward`.

    Example:
        Verdict(reward=1.2, outcome="accepted", parts={"correct": 1.0, "format": 1.0})
    """

    reward: float | None
    outcome: Outcome | None
    """None if the reward was not asked, because the row has no answer and the job does not train on rewards."""
    message: str = ""
    parts: Mapping[str, float] = field(default_factory=dict)
    """The rewards of `reward.parts` before their weights, without those that failed or do not apply."""
    metrics: Mapping[str, float] = field(default_factory=dict)
    """Further numbers that functions and services reported."""
    cause: Cause | None = field(default=None, compare=False, repr=False)
    is_at_fault: bool = field(default=False, compare=False, repr=False)
    """See `Rollout.is_at_fault`."""

    def __post_init__(self) -> None:
        assert (self.reward is None) == (self.outcome in ("timeout", "error", None)), "a judged sample has a reward"


class Verifier:
    r"""The `Reward` of a run. Each part has `reward.workers` processes, and users' code is only imported there.

    Args:
        job: the job that the reward belongs to, whose credentials the workers do not get.
        services: makes responses wait during an outage of a judge. Without it, they are not judged.
        is_watched: whether workers note their connections, for `calls_service`.
        pins: those of the run, which say how it calls a function.

    Example:
        with Verifier(RewardSpec(type="math")) as verifier:
            verifier.submit_group([Response(r"so \boxed{5}", "5")]).result()[0].outcome == "accepted"

    Raises:
        ValueError: a function or a header cannot be used.
    """

    def __init__(
        self,
        reward: RewardSpec,
        job: JobSpec | None = None,
        services: Services | None = None,
        *,
        is_watched: bool = False,
        pins: RunPins = NEW_RUN,
    ) -> None:
        self.spec, self._pins = reward, pins
        self.checksum = ""
        """Checksum of the user's files as they were imported. "" for built-in rewards."""
        self.columns: set[str] | None = set()
        """The names under which the parts may read a row's columns. None if one may read any."""
        self.inputs = ""
        """See `RewardInfo.inputs`."""
        self._answer_parameters: set[str] = set()
        self._max_iterations = job.algorithm.max_iterations if job else 1
        self._only_reports = job is not None and not job.algorithm.trains_on_reward
        self._parts: dict[str, Part] = {}
        self._penalised: dict[object, str] = {}
        """The first message of each part and kind of failure."""
        self._waiting: dict[Future[Any], int] = {}
        """How many responses each future stands for."""
        # A loop of its own keeps the time limits while the caller's is busy.
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="verifier", daemon=True)
        self._thread.start()
        hidden = (*reward.header_variables, *(credentials.job_variables(job) if job else ()))
        try:
            asyncio.run_coroutine_threadsafe(self._open(hidden, services, is_watched), self._loop).result()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the workers, and cancel everything still waiting."""
        if self._loop.is_closed():
            return
        for future in list(self._waiting):
            future.cancel()
        asyncio.run_coroutine_threadsafe(self._close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @property
    def num_waiting(self) -> int:
        """Number of responses waiting to be judged."""
        return sum(list(self._waiting.values()))  # a copy, because another thread removes entries

    def needs_answer(self, columns: Collection[str] = ()) -> bool:
        """Whether a part gets the answer of a row with these columns."""
        return any(name == "answer" or name not in columns for name in self._answer_parameters)

    def check_sets(self, sets: Iterable[Problems]) -> None:
        """`check_columns` for each data set, with the parts that judge it."""
        for each in sets:
            self.check_columns(each.rows.columns, each.data.answer_field, source=each.rows.source, names=each.rewards)

    def check_columns(
        self, columns: Collection[str], answer_column: str, *, source: str, names: Sequence[str] = ()
    ) -> None:
        """Raise SpecError if a column of `source` would replace a default of one of these parts, or of any."""
        if self._pins.keeps_defaults:
            for name in names or self._parts:
                check_defaults(self._parts[name], columns, answer_column, source=source)

    @property
    def penalised_failures(self) -> list[str]:
        """One message for each kind of failure for which a response has counted as wrong."""
        return list(self._penalised.values())

    def takes_lists(self, name: str) -> bool:
        """Whether this part is a function for TRL."""
        return self._parts[name].takes_lists

    async def calls_service(self, name: str) -> bool:
        """See `Part.calls_service`. It asks only one of the part's workers."""
        return await asyncio.wrap_future(self._queue(self._parts[name].calls_service, 0))

    def submit_group(self, responses: Sequence[Response], *, together: bool = False) -> Future[list[Verdict]]:
        """Queue the responses to a prompt. The future has their verdicts or an OutageError; cancelling frees workers.

        The time limit starts when a worker begins, so a long queue does not cause timeouts. `together` treats each part
        as if it had `scope: group`. Raises RuntimeError if the verifier is closed.
        """
        return self._queue(partial(self._judge, responses, together=together), len(responses))

    def submit_groups(self, groups: Sequence[Sequence[Response]]) -> Future[list[Verdict]]:
        """`submit_group` for many prompts, which saves passing each to the verifier's thread and back."""

        async def judge() -> list[Verdict]:
            return [verdict for verdicts in await asyncio.gather(*map(self._judge, groups)) for verdict in verdicts]

        return self._queue(judge, sum(map(len, groups)))

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:
        """See `Reward.score`."""
        (verdict,) = await self.score_group(prompt, [(rollout, ending)])
        return verdict

    async def score_group(
        self, prompt: Prompt, group: Sequence[tuple[Rollout, Ending | None]], *, together: bool = False
    ) -> list[Verdict]:
        """See `Reward.score_group`, and `submit_group` for `together`."""
        if not group or (self._only_reports and prompt.answer == "" and self.needs_answer(prompt.row)):
            return [Verdict(reward=None, outcome=None)] * len(group)
        responses = [self._response(prompt, *member) for member in group]
        verdicts = await asyncio.wrap_future(self.submit_group(responses, together=together))
        return [self._if_finished(rollout, verdict) for (rollout, _), verdict in zip(group, verdicts, strict=True)]

    def _queue[T](self, judge: Callable[[], Coroutine[Any, Any, T]], num_responses: int) -> Future[T]:
        if self._loop.is_closed():
            raise RuntimeError("the verifier is closed")
        future = asyncio.run_coroutine_threadsafe(judge(), self._loop)
        self._waiting[future] = num_responses
        future.add_done_callback(self._waiting.pop)
        return future

    def _response(self, prompt: Prompt, rollout: Rollout, ending: Ending | None) -> Response:
        # An episode begins with the context of its first turn, which is no part of the response.
        start = int(rollout.loss_mask.argmax()) if len(rollout.loss_mask) else 0
        context = Context(
            question=prompt.question,
            shown=last_user_text(list(prompt.messages)) or prompt.text,
            row=prompt.row,
            answer_column=prompt.answer_column,
            source=prompt.source,
            rewards=prompt.rewards,
            token_ids=array("i", rollout.token_ids[start:].astype("intc", copy=False).tobytes()),
            step=self._max_iterations if prompt.is_evaluated else max(rollout.policy_version, 0),
            ending=ending,
            frame=rollout.frame,
        )
        return Response(rollout.text, prompt.answer, context)

    def _if_finished(self, rollout: Rollout, verdict: Verdict) -> Verdict:
        if self.spec.require_finished and rollout.finish_reason != "stop":
            reward = min(verdict.reward or 0.0, 0.0)  # where wrong answers get -1, a flat 0 would teach never to finish
            return replace(verdict, reward=reward, outcome="rejected", message="")
        return verdict

    async def _open(self, hidden: Sequence[str], services: Services | None, is_watched: bool) -> None:
        for at, spec in enumerate(self.spec.resolved_parts):
            self._parts[spec.name] = Part(
                self.spec, at, hidden, services, is_watched=is_watched, passes_columns=self._pins.passes_columns
            )
        infos = [await part.info() for part in self._parts.values()]
        self.checksum = "-".join(info.checksum for info in infos if info.checksum)
        self.inputs = "; ".join(info.inputs for info in infos if info.inputs)
        reads_any = any(info.columns is None for info in infos)
        self.columns = None if reads_any else {name for info in infos for name in info.columns or ()}
        self._answer_parameters = {info.answer_parameter for info in infos} - {""}

    async def _close(self) -> None:
        await asyncio.gather(*(part.close() for part in self._parts.values()))

    async def _judge(self, responses: Sequence[Response], *, together: bool = False) -> list[Verdict]:
        responses = [
            Response(text, answer, replace(context, max_iterations=self._max_iterations))
            for text, answer, context in responses
        ]
        parts = [self._parts[name] for name in responses[0].context.rewards or self.spec.deciding_first]
        scoring = [part.score(responses, together=together) for part in parts]
        by_part = await asyncio.gather(*scoring) if len(parts) > 1 else [await scoring[0]]  # a task costs time
        return [self._verdict(parts, results) for results in zip(*by_part, strict=True)]

    def _verdict(self, parts: Sequence[Part], results: Sequence[Score | CallError]) -> Verdict:
        outcomes = list(zip(parts, results, strict=True))
        scores = {part.spec.name: result for part, result in outcomes if isinstance(result, Score)}
        values = {name: score.value for name, score in scores.items() if score.value is not None}
        metrics = {
            f"{name}/{key}" if self.spec.parts else key: metric
            for name, score in scores.items()
            for key, metric in score.metrics.items()
        }
        verdict = partial(Verdict, parts=values if self.spec.parts else {}, metrics=metrics)
        if failed := [(part, result) for part, result in outcomes if isinstance(result, CallError)]:
            part, error = failed[0]
            verdict = partial(verdict, message=f"{part.label} {error}", cause=error.cause)
            has_penalty = self.spec.failure_reward is not None and all(error.is_due_to_response for _, error in failed)
            is_at_fault = all(error.is_proved for _, error in failed)
            if has_penalty or is_at_fault:
                self._penalised.setdefault((part.label, error.cause, error.is_timeout), f"{part.label} {error}")
            if has_penalty:
                return verdict(reward=self.spec.failure_reward, outcome="rejected")
            return verdict(reward=None, outcome="timeout" if error.is_timeout else "error", is_at_fault=is_at_fault)
        deciding = parts[0].spec
        if deciding.name not in values:
            message = f"{parts[0].label} returned None, so nothing decides"
            return verdict(reward=None, outcome="error", message=message, cause=Cause("no_value"))
        reward = math.fsum(self._parts[name].spec.weight * value for name, value in values.items())
        return verdict(reward=reward, outcome="accepted" if deciding.accepts(values[deciding.name]) else "rejected")
