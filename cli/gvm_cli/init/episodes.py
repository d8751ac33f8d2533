"""The episodes of a new job: what `--tools`, `--class` and `--agent` name, and what that code needs."""

import asyncio
import json
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from gvm_api.spec import JobSpec
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_cli.init.lengths import CHARACTERS_PER_TOKEN
from gvm_cli.init.plan import EpisodePlan
from gvm_cli.init.question import OpenQuestionError
from gvm_tasks.environments.hosted import Description
from gvm_tasks.environments.startup import describe

_UNSEEN_TOKENS = 2048
"""Allowance for the instructions and tools of an agent, which only its requests show, or of code that is not here."""


def named_episodes(tools: Sequence[str], class_: str, agent: str) -> EpisodePlan | None:
    """The episodes that the options name. None if they name none.

    Raises:
        ValueError: a name has another form, or the options do not combine.
    """
    functions = [name.strip() for listed in tools for name in listed.split(",")]
    named = [*(("--tools", name) for name in functions), ("--class", class_), ("--agent", agent)]
    for option, name in named:
        is_valid = re.fullmatch(r"[A-Za-z0-9_.]+:[A-Za-z0-9_]+", name) and ".py:" not in name
        if not is_valid and (name or option == "--tools"):
            raise ValueError(f"{option}: {name!r} is not module:name; for the name solve in task.py, write task:solve")
    if agent and (functions or class_):
        raise ValueError(f"--agent: {agent} calls its own tools; remove --tools and --class, or --agent")
    return EpisodePlan(tools=functions, class_=class_, agent=agent) if functions or class_ or agent else None


def with_description(episodes: EpisodePlan, tokenizer: Tokenizer | None) -> EpisodePlan:
    """The plan with what its tools and class say about themselves, if they can be loaded here."""
    if episodes.agent or (description := _description(episodes)) is None:
        return replace(episodes, opening_tokens=_UNSEEN_TOKENS)
    opening_tokens = max(_num_tokens(tools, tokenizer) for _, tools in description.tools)
    return replace(episodes, opening_tokens=opening_tokens, has_reward=description.has_reward)


def reward_option(episodes: EpisodePlan | None, given: str) -> str:
    """The value of `--reward`, which a class with `get_reward` implies.

    Raises:
        ValueError: the episodes cannot give the reward that is asked for.
        OpenQuestionError: only running an agent would show whether it returns one.
    """
    has_code = episodes is not None and bool(episodes.agent or episodes.class_)
    if given == "environment" and not has_code:
        raise ValueError("--reward environment is what a class or an agent returns; add --class or --agent")
    if given or episodes is None:
        return given
    if episodes.agent:
        doubt = [f"the agent {episodes.agent} may return its own reward. Otherwise a reward judges its last turn."]
        replies = {
            "environment": "if the agent returns the reward",
            "math": "if the last turn must have the answer's number or formula",
            "exact": "if the last turn must have the answer's text",
        }
        raise OpenQuestionError("--reward", doubt, replies)
    return "environment" if episodes.has_reward else ""


def _description(episodes: EpisodePlan) -> Description | None:
    """None if the code cannot be loaded here. The job's check then says why."""
    environment = {"tools": episodes.tools, "class": episodes.class_ or None}
    spec = JobSpec.model_validate(
        {"model": {"path": "unused"}, "dataset": {"path": "unused"}, "environment": environment}
    )
    sys.path.insert(0, str(Path.cwd()))  # for the worker, as in the learner
    try:
        return asyncio.run(describe(spec))
    except ValueError:
        return None
    finally:
        del sys.path[0]


def _num_tokens(tools: list[Any], tokenizer: Tokenizer | None) -> int:
    """How many tokens the descriptions of these tools add to a prompt."""
    if tokenizer is not None:
        from jinja2 import TemplateError

        question = [{"role": "user", "content": "1+1"}]
        with suppress(TemplateError, TypeError, LookupError, ValueError):  # the job's check reports such a template
            with_tools = tokenizer.apply_chat_template(question, tools=tools, return_dict=False)
            return max(0, len(with_tools) - len(tokenizer.apply_chat_template(question, return_dict=False)))
    return len(json.dumps(tools)) // CHARACTERS_PER_TOKEN
