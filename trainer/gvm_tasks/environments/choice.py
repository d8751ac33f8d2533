"""Sets up the environment that a job asks for."""

import logging
from collections.abc import Callable
from contextlib import AsyncExitStack
from datetime import datetime
from typing import NamedTuple

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.environments.base import Environment, Reward
from gvm_tasks.environments.events import WarnOnce
from gvm_tasks.environments.groups import Groups
from gvm_tasks.environments.hosted import EpisodeTools
from gvm_tasks.environments.repetition import Repeater
from gvm_tasks.environments.single_turn import SingleTurn
from gvm_tasks.environments.startup import start_workers
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.services import Services

logger = logging.getLogger(__name__)


class OpenEnvironment(NamedTuple):
    """An environment that is ready."""

    environment: Environment
    checksum: str = ""
    """Checksum of the user's files. If they are edited, episodes that were stored for replay are discarded."""


async def episode_tools(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> EpisodeTools:
    """The tools that the job's episodes describe, for the examples of `sft`. Raises like `open_environment`.

    It also gives the tokenizer the chat template of the episodes.
    """
    if spec.environment is None:
        return {}
    from gvm_tasks.environments.chat_format import ChatFormat

    ChatFormat(spec, tokenizer)
    if spec.environment.agent is not None:  # only its requests name its tools
        return {}
    async with AsyncExitStack() as stack:
        return dict((await start_workers(stack, spec)).description.tools)


async def open_environment(
    stack: AsyncExitStack,
    spec: JobSpec,
    tokenizer: PreTrainedTokenizerBase,
    text: ResponseText,
    reward: Reward,
    services: Services | None = None,
    warn: Callable[[str], None] = logger.warning,
    date: datetime | None = None,
) -> OpenEnvironment:
    """The job's environment, for as long as the stack is open. With `services`, episodes wait during outages.

    `date` is `RunPins.template_date`.

    Raises:
        ValueError: the user's code or the model cannot be used. The message names the spec's field.
    """
    if spec.environment is None:
        if any(part.type == "environment" for part in spec.reward.resolved_parts):
            raise SpecError("spec.reward", "type environment needs spec.environment", "add a class or an agent there")
        single_turn = SingleTurn(text, reward)
        return OpenEnvironment(Groups(single_turn, reward) if spec.reward.compares_groups else single_turn)
    from gvm_tasks.environments.chat_format import ChatFormat  # single turns do not need TRL
    from gvm_tasks.environments.episodes import EpisodeRunner, Episodes
    from gvm_tasks.environments.tool_loop import ToolLoop

    chat = ChatFormat(spec, tokenizer, date)
    workers, description, endpoint = await start_workers(stack, spec)
    runner: EpisodeRunner
    if endpoint is None:
        runner = ToolLoop(spec, dict(description.tools))
    else:
        from gvm_tasks.environments.agent_run import AgentRun  # only agents need the packages openai and anthropic

        runner = AgentRun(spec.environment, endpoint)
    repeater = None if services is None else Repeater(services, concurrency=workers.size)
    if repeater is not None:
        stack.push_async_callback(repeater.close)
    episodes = Episodes(
        spec=spec,
        chat=chat,
        workers=workers,
        runner=runner,
        text=text,
        reward=reward,
        warn=WarnOnce(warn),
        repeater=repeater,
    )
    return OpenEnvironment(Groups(episodes, reward) if spec.reward.compares_groups else episodes, description.checksum)
