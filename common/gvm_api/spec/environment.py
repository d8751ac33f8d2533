"""Episodes of several turns, with tools or an agent: `environment`."""

from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import SpecPart
from gvm_api.spec.affects import Learning, Limits, Pods
from gvm_api.spec.rules.rewards import ENVIRONMENT
from gvm_api.spec.values import Positive

MOST_EPISODES = 256
"""The largest default of `concurrency`."""

PythonName = Annotated[str, Field(max_length=253, pattern=r"^[A-Za-z0-9_.]+:[A-Za-z0-9_]+$")]
"""package.module:name"""

ModelRole = Literal["policy", "untrained", "external"]


class EnvironmentSpec(SpecPart):
    """Lets the model take several turns. An episode counts as one sample, and only the model's own tokens are trained
    on. `rollout.maxResponseTokens` limits the whole episode, including the results of tools."""

    rules = ENVIRONMENT

    tools: Learning[Annotated[tuple[PythonName, ...], Field(max_length=128)]] = ()
    """Functions that the model may call, each as `package.module:function`. They need type hints and a docstring, like
    TRL's `tools`, and may be async."""

    class_: Learning[Annotated[PythonName | None, Field(alias="class")]] = None
    """A class like TRL's `environment_factory`, as `package.module:Class`. Its `reset(**row)` begins an episode, its
    other public methods are tools, and `get_reward()` and `__is_done__()` are optional."""

    agent: Learning[PythonName | None] = None
    """A class with a method `run(data, **kwargs)`, or such a function, as `package.module:name`. It gets the row, and
    `base_url` and `api_key` of an OpenAI-compatible endpoint that serves the policy. It may return the reward."""

    models: Limits[dict[str, ModelRole]] = Field(default={}, max_length=32)
    """Who answers each `model` that an agent's requests name: the `policy`; the policy but `untrained`, without a loss
    on those turns; or the `external` service that the client would reach without gvm. Only needed if an episode names
    more than one model, such as a judge or a simulated user."""

    max_turns: Learning[Positive] = 16
    """Largest number of the model's turns in an episode. The calls of the last one still run. If the model would have
    gone on, the episode is then judged as it is, and counts as cut off."""

    step_timeout_seconds: Limits[Annotated[float, Field(gt=0)]] = 30.0
    """Seconds allowed for one call of a tool, or for an agent between two requests. After that its process is killed,
    and the episode counts as a timeout, not as a wrong answer."""

    max_tool_result_tokens: Learning[Positive] = 512
    """A tool's result is cut after this many tokens."""

    concurrency: Pods[Positive | None] = None
    """Number of episodes that run at the same time, each in a process of its own. Unset: as many samples as the servers
    draw at the same time, but at most 256."""

    worker_memory_gib: Pods[Annotated[float, Field(ge=0.25)]] = 4.0
    """Memory of one episode's process (GiB). One that takes more is killed, and the outcome is `error`."""
