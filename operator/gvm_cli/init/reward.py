"""Chooses the reward of a new job by its answers, and what the model has to be told for it."""

import asyncio
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from gvm_api.spec import DatasetSpec, JobSpec, ModelSpec, RewardSpec
from gvm_cli.init.plan import DataPlan, RewardPlan
from gvm_trainer.dry_run.episodes import near_misses, try_episodes
from gvm_trainer.dry_run.findings import Request
from gvm_trainer.dry_run.prompts import Example
from gvm_trainer.rewards import Verdict, Verifier
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.math import is_mathematics
from gvm_trainer.rewards.math.answers import inside_tags

_IN_A_BOX = r"Please reason step by step, and put your final answer within \boxed{}."
_LABEL = re.compile(r"[\w -]{1,30}")
_UNIT_TEST = re.compile(
    r"""(?m)(?:^|['"]|\\n|\\t)[ \t]*(?:(?:self\.|console\.)?assert[\w.!]* ?\(|assert .*[(=<>]|def test)"""
)
_MOST_LABELS = 12
_OTHERWISE = "For another reward, give --reward math, exact or module:function. For a service, edit spec.reward."


def check_option(given: str) -> None:
    """Raise ValueError unless `--reward` is empty, a built-in reward, or the name of a function."""
    if given in ("", "math", "exact"):
        return
    module, _, function = given.partition(":")
    if not re.fullmatch(r"[\w.]+:\w+", given) or module.endswith(".py"):
        meant = f"{module.removesuffix('.py').rpartition('/')[2]}:{function}" if function else "rewards:correct"
        raise ValueError(f"--reward: {given!r} is not math, exact or module:function; write, for example, {meant}")


def choose_reward(given: str, data: DataPlan) -> RewardPlan:
    """The reward that `--reward` names. Without it, math if most answers are mathematics, and otherwise exact.

    Raises:
        ValueError: none is named, and the answers are unit tests.
    """
    if ":" in given:
        return _function(given, data)
    tests = [text for text in map(str, data.answers) if _UNIT_TEST.search(text)]
    if not given and 2 * len(tests) >= len(data.answers) > 0:
        raise ValueError(
            f"--reward: column {data.answer!r} has unit tests, such as {tests[0][:40]!r}, and no built-in reward runs "
            "code; start from examples/unit_tests, which runs them in a sandbox, or give --reward module:function. "
            "If responses must equal this text, give --reward exact"
        )
    are_objects = bool(data.answers) and all(isinstance(answer, dict) for answer in data.answers)
    return replace(_built_in(given, data), accepts=not are_objects)


def choose_algorithm(given: str, reward: RewardPlan, *, has_gpus: bool) -> str:
    """GRPO, except on CPUs with a reward that is known to accept correct answers and to reject the others.

    Raises:
        ValueError: `--algorithm` is not known, or might have nothing to train on.
    """
    if given not in ("", "grpo", "raftpp"):
        raise ValueError(f"--algorithm: {given!r} is not grpo or raftpp; for another, edit algorithm.name in the file")
    if given == "raftpp" and not reward.accepts:
        result = "could not be tried here" if reward.accepts is None else "accepted none of the made-up ones"
        raise ValueError(
            f"--algorithm: raftpp only trains on accepted responses, and the reward {result}; use grpo, and if the "
            "reward can reach reward.acceptThreshold, edit algorithm.name in the file"
        )
    return given or ("grpo" if has_gpus or reward.is_graded or not reward.accepts else "raftpp")


def _function(name: str, data: DataPlan) -> RewardPlan:
    """The user's function is tried on the made-up responses of `gvm validate`, and on nearly correct ones."""
    note = f"The reward is your function {name}; for a cluster, say in spec.code where its file is."
    sys.path.insert(0, folder := str(Path.cwd()))  # as in the learner; workers inherit it
    try:
        verdicts = asyncio.run(_verdicts(RewardSpec(type="python", function=name, workers=1), data))
    except ValueError as error:
        return RewardPlan(type="python", function=name, accepts=None, note=f"{note} It was not tried: {error}.")
    finally:
        sys.path.remove(folder)
    graded = [verdict.reward for verdict in verdicts if verdict.reward not in (0, 1)]
    accepts = any(verdict.outcome == "accepted" for verdict in verdicts)
    if graded:
        note += f" It gives values such as {graded[0]:g}, so the mean reward chooses the best model."
    elif not accepts:
        note += " It accepted no made-up response, and may give partial credit to real ones, so the mean reward"
        note += " chooses the best model."
    return RewardPlan(type="python", function=name, is_graded=bool(graded), accepts=accepts, note=note)


async def _verdicts(reward: RewardSpec, data: DataPlan) -> list[Verdict]:
    """Those that have a reward. Raises ValueError if there are none."""
    spec = JobSpec(model=ModelSpec(path="unused"), dataset=DatasetSpec(path=data.path), reward=reward)
    request = Request(spec=spec, runs_here=True, has_code=True, calls_services=False)
    examples = [Example(prompt, data.path, is_for_training=True) for prompt in data.examples]
    if not (attempts := await try_episodes(request, None, examples, lambda _: None)):
        raise ValueError("there are no rows to try it on")
    attempts += [attempt for example in examples for attempt in near_misses(example)]
    with Verifier(reward, spec) as verifier:
        verdicts = [await verifier.score(attempt.example.prompt, attempt.rollout) for attempt in attempts]
    if not (judged := [verdict for verdict in verdicts if verdict.reward is not None]):
        raise ValueError(verdicts[0].message)
    return judged


def _built_in(given: str, data: DataPlan) -> RewardPlan:
    words = [answer for answer in data.answers if not is_mathematics(answer)]
    are_words = 2 * len(words) >= len(data.answers) > 0
    such_as = f"not numbers or formulas, such as {str(words[0])[:40]!r}" if words else ""
    if given == "exact" and data.answer_pattern:
        note = "The reward is exact, on the answer in the form that the questions ask for."
        return RewardPlan(type="exact", pattern=data.answer_pattern, note=note)
    if given == "exact":
        return RewardPlan(type="exact", note="The reward is exact: the whole response must be the answer.")
    if given == "math" or not are_words:
        why = "" if given else ", because the answers are mathematics"
        if not data.answers:
            why = "" if given else ", which assumes that the answers are mathematics"
        elif words:
            why = f", although {len(words)} of {len(data.answers)} answers are {such_as}"
        instruction = "" if data.answer_pattern else _IN_A_BOX
        return RewardPlan(type="math", instruction=instruction, note=_note(f"math{why}", instruction, given))
    instruction = "" if data.answer_pattern else _instruction_for(data.answers)
    what = f"exact, because the answers are {such_as}"
    return RewardPlan(type="exact", pattern=data.answer_pattern, instruction=instruction, note=_note(what, instruction))


def _note(what: str, instruction: str, given: str = "") -> str:
    told = f' The model is told: "{instruction}"' if instruction else ""
    return f"The reward is {what}.{told}{'' if given else f' {_OTHERWISE}'}"


def _instruction_for(answers: Sequence[Any]) -> str:
    """The labels are only listed if they recur, because the list would otherwise give the answers away."""
    with suppress(TypeError):  # objects, for which `gvm init` has a note of its own
        labels = sorted({inside_tags(text).strip() for answer in answers for text in references(answer)[:1]})
        if 1 < len(labels) <= min(_MOST_LABELS, len(answers) / 2) and all(map(_LABEL.fullmatch, labels)):
            return f"Reply with exactly one of these, and nothing else: {', '.join(labels)}"
    return "Reply with the answer, and nothing else."
