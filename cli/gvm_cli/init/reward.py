"""Chooses the reward of a new job from `--reward` or the answers, and checks the options for the method."""

import re
import sys
from collections.abc import Callable
from pathlib import Path

from gvm_api.spec import RewardSpec
from gvm_api.spec.defaults import BASELINE
from gvm_api.spec.rules.rewards import IS_ADDRESS
from gvm_cli.init.built_in_reward import built_in_reward
from gvm_cli.init.plan import ANSWER_PARTS, DataPlan, RewardPlan
from gvm_tasks.rewards import Verifier

_VALUE = (
    "The best model is the one with the highest mean reward. If the reward has other values than 0 and 1, an accuracy "
    "needs reward.acceptThreshold, the lowest reward of a correct response."
)


def check_option(option: str, parts: str) -> None:
    """Raise ValueError unless `--reward` is empty, built in, a function or an address, and `--answer-parts` fits it."""
    if parts and parts not in ANSWER_PARTS:
        raise ValueError(f"--answer-parts: {parts!r} is not known; write one of {', '.join(ANSWER_PARTS)}")
    if parts and (":" in option or option == "environment"):
        raise ValueError("--answer-parts is for math and exact, and your own reward gets the whole answer; remove it")
    if option in ("", "math", "exact", "environment"):
        return
    if "://" in option:
        if not IS_ADDRESS.evaluate(RewardSpec.model_construct(url=option)):  # the message must not repeat a password
            raise ValueError("--reward: is not an address, or has a password; write http://HOST:PORT/PATH")
        return
    module, _, function = option.partition(":")
    if not re.fullmatch(r"[\w.]+:\w+", option) or module.endswith(".py") or function.isdigit():
        is_function = function.isidentifier()
        meant = f"{module.removesuffix('.py').rpartition('/')[2]}:{function}" if is_function else "rewards:correct"
        raise ValueError(
            f"--reward: {option!r} is not math, exact, environment, http://HOST:PORT/PATH or module:function; write, "
            f"for example, {meant}"
        )


def choose_reward(option: str, data: DataPlan, can_be_told: Callable[[str], bool]) -> RewardPlan:
    """The reward that `--reward` names, or else the built-in one that the answers justify.

    `can_be_told` says whether the model can read an instruction.

    Raises:
        ValueError: none is named, and no built-in reward can judge the answers.
    """
    if option == "environment":
        return RewardPlan(type=option, note=f"The reward is what your class or agent returns. {_VALUE}")
    if "://" in option:
        note = f"The reward is your service, which was not called; try it with gvm validate --call-services. {_VALUE}"
        return RewardPlan(type="http", url=option, note=note)
    if ":" in option:
        note = f"The reward is your function {option}; for a cluster, say in spec.code where its file is. {_VALUE}"
        return RewardPlan(type="python", function=option, note=note)
    return built_in_reward(option, data, can_be_told)


def takes_answers(option: str) -> bool:
    """Whether `--reward` is a function that gets a row's answer. The job's check reports one that cannot be loaded."""
    if "://" in option or option == "environment":
        return False
    sys.path.insert(0, str(Path.cwd()))  # for its worker, as in the learner
    try:
        with Verifier(RewardSpec(type="python", function=option, workers=1)) as verifier:
            return verifier.needs_answer()
    except ValueError:
        return False
    finally:
        del sys.path[0]


def check_method(algorithm: str, baseline: str) -> None:
    """Raise ValueError if `--algorithm` or `--baseline` is not known, or if they do not combine."""
    if algorithm not in ("", "grpo", "raftpp"):
        raise ValueError(
            f"--algorithm: {algorithm!r} is not grpo or raftpp; for another, set algorithm.name in the file"
        )
    if baseline not in ("", "group", BASELINE):
        raise ValueError(
            f"--baseline: {baseline!r} is not {BASELINE} or group; for another, set algorithm.baseline in the file"
        )
    if baseline and algorithm == "raftpp":
        raise ValueError(f"--baseline {baseline} is for grpo, not for --algorithm {algorithm}; remove one of them")
