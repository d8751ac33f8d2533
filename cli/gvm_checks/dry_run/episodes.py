"""Makes up responses to the examples. With tools or a class, each is an episode in the job's own environment."""

import json
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Literal, NamedTuple

import numpy as np

from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say, load_failure, not_installed_warning
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.rendered import shown_prompt
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.startup import start_workers
from gvm_tasks.images.placement import ModelInput
from gvm_tasks.rewards import Verdict
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.math.answers import inside_tags
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import LostError

ResponseKind = Literal["right", "in the form", "wrong", "evasive"]
"""A correct response may have any usual form. One "in the form" is right, and has the form that the job calls for."""
REASONING = "Let me work this out step by step, and then check it once more."
EVASIVE = "I do not know."


class Attempt(NamedTuple):
    """A made-up response, ready to be judged."""

    example: Example
    kind: ResponseKind
    rollout: Rollout
    ending: Ending | None


async def try_episodes(
    request: Request, tokenizer: Tokenizer | None, writer: Writer, examples: Sequence[Example], say: Say
) -> list[Attempt]:
    """The attempts for the rewards. Tools are loaded but not called. An agent may call anything, so it is not run."""
    environment_spec = request.spec.environment
    if environment_spec is None:
        return made_up_attempts(examples, writer)
    played = await _play_episodes(request, tokenizer, writer, examples, say) if request.has_code else None
    if played is not None:
        return played
    if environment_spec.class_ is not None:
        say(Note("untried", f"episodes of {environment_spec.class_}, and the rewards that depend on their state"))
        return []
    if environment_spec.agent is not None:
        say(Note("untried", f"episodes of the agent {environment_spec.agent}, which gvm doctor runs"))
    return made_up_attempts(examples, writer, is_episode=True)


def made_up_attempts(examples: Sequence[Example], writer: Writer, *, is_episode: bool = False) -> list[Attempt]:
    """Correct responses to each example, a wrong one and an evasive one."""
    return [
        made_up_attempt(example, text, kind, writer, is_episode=is_episode)
        for example in examples
        for text, kind in replies(example).items()
    ]


def answer_text(example: Example) -> str:
    """The example's first answer."""
    answer = example.prompt.answer
    first = answer[0] if isinstance(answer, list) else answer
    return first if isinstance(first, str) else json.dumps(first, ensure_ascii=False)


def replies(example: Example) -> dict[str, ResponseKind]:
    """The texts of `made_up_attempts`, without reasoning and stop texts."""
    text = answer_text(example)
    responses: dict[str, ResponseKind] = {example.right_response: "in the form"} if example.right_response else {}
    for usual in (f"The answer is \\boxed{{{inside_tags(text)}}}.", text) if text else ("The answer is 42.",):
        responses[usual] = "right"
    if example.wrong_response:
        responses.setdefault(example.wrong_response, "wrong")
    responses.setdefault(EVASIVE, "evasive")
    return responses


def made_up_attempt(example: Example, reply: str, kind: ResponseKind, writer: Writer, *, is_episode: bool) -> Attempt:
    """A response with this reply. An episode's last turn has no stop text, as those usually end calls of tools."""
    rollout = writer.reply(example.prompt, reply, stop="" if is_episode else None)
    messages = [{"role": "assistant", "content": rollout.text}]
    ending = Ending(messages=messages, transcript=rollout.text, reward=None, state=None)
    return Attempt(example, kind, rollout, ending if is_episode else None)


async def _play_episodes(
    request: Request, tokenizer: Tokenizer | None, writer: Writer, examples: Sequence[Example], say: Say
) -> list[Attempt] | None:
    """Load the environment, and play its episodes. None if that is not possible."""
    spec, environment_spec = request.spec, request.spec.environment
    assert environment_spec is not None
    name = environment_spec.agent or environment_spec.class_ or ", ".join(environment_spec.tools)
    if environment_spec.agent is None and find_spec("transformers") is None:
        say(not_installed_warning("spec.environment was", "transformers"))
        return None
    say(Note("step", f"loading {name}", STEP_SECONDS))
    async with AsyncExitStack() as stack:
        try:
            if tokenizer is None or find_spec("trl") is None:
                await start_workers(stack, spec)
                return None
            from gvm_tasks.environments.choice import open_environment  # both need transformers
            from gvm_tasks.rewards.response_text import ResponseText

            endings, text = _Endings(), ResponseText(tokenizer, spec.reward, spec.rollout.stop)
            environment = (await open_environment(stack, spec, tokenizer, text, endings)).environment
        except ValueError as error:
            say(_failure(error, request, name))
            return None
        if environment_spec.agent is not None:
            _warn_if_tools_are_refused(request, tokenizer, say)
            return None
        if not examples:
            return None
        say(Note("step", f"playing episodes of {name}", STEP_SECONDS))
        attempts: list[Attempt] = []
        for example, response, kind in ((row, *pair) for row in examples for pair in replies(row).items()):
            policy = _Script(tokenizer, writer.continuation(example.prompt, response), spec.rollout.max_response_tokens)
            try:
                rollout = await environment.rollout(example.prompt, policy, seed=0)
            except InvalidInputError as error:
                say(error)
                return None
            if policy.read and not attempts:
                say(shown_prompt(example.where, policy.read, tokenizer))
            if not rollout.is_judged:
                say(SpecProblem("", f"spec.{rollout.message}, in an episode for {example.where}"))
                break
            attempts.append(Attempt(example, kind, rollout, endings.last))
        return attempts or None


def _warn_if_tools_are_refused(request: Request, tokenizer: Tokenizer, say: Say) -> None:
    """It is no error, because only an agent's requests show whether it has tools."""
    from gvm_tasks.environments.chat_format import ChatFormat  # needs transformers

    if (why := ChatFormat(request.spec, tokenizer).why_no_tools) is not None:
        reason = f"{why.reason}, so the agent's requests are refused if they have tools"
        say(SpecProblem(why.field, reason, f"if it uses tools, {why.fix}"))


def _failure(error: ValueError, request: Request, name: str) -> SpecProblem | ValueError:
    """What a failed load means. A constructor may need the cluster, so its failure here is only a warning."""
    cause = error.__cause__
    if isinstance(cause, CallError):
        if cause.is_timeout or isinstance(cause, LostError) or (cause.cause and cause.cause.kind == "exception"):
            return SpecProblem("", f"{error}; the job fails if that also happens in the learner")
        return error
    return load_failure(error, request, field="spec.environment", name=name)


@dataclass
class _Script:
    """A policy that writes one text, and ends its turn."""

    tokenizer: Tokenizer
    text: str
    max_tokens: int
    read: ModelInput = ()

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        self.read = self.read or token_ids
        ending = [] if self.tokenizer.eos_token_id is None else [self.tokenizer.eos_token_id]
        whole = [*self.tokenizer.encode(self.text, add_special_tokens=False), *ending]
        written = whole[: max_tokens or self.max_tokens]
        return Completion(
            request=SampleRequest(token_ids=token_ids, seed=seed, max_tokens=max_tokens, constraint=constraint),
            token_ids=np.array(written, np.int32),
            logprobs=np.zeros(len(written), np.float32),
            finish_reason="stop" if written == whole else "length",
            policy_version=0,
        )


@dataclass
class _Endings:
    """A `Reward` that only keeps how an episode ended, so that the job's rewards can be asked one by one."""

    last: Ending | None = None

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:  # noqa: ARG002
        self.last = ending
        return Verdict(reward=0.0, outcome="rejected")

    async def score_group(self, prompt: Prompt, group: Sequence[tuple[Rollout, Ending | None]]) -> list[Verdict]:
        return [await self.score(prompt, *member) for member in group]
