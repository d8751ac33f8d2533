"""Panels on what only some jobs have: reward parts, sources, tools and a mirror."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, lines, stacked
from tools.dashboards.promql import ONE_JOB as JOB

TITLE = "Rewards, sources, tools and mirror"


def row() -> Row:
    """The row."""
    return Row(TITLE, (*_sources(), *_rewards(), _mirror(), *_episodes()), is_collapsed=True)


def _sources() -> tuple[panels.Lines, ...]:
    frame = partial(Frame, unit=panels.SHARE, none="no dataset.sources")
    return (
        stacked(
            frame("Prompts by source", "Shares of the last iteration's prompts. They follow the sources' weights."),
            Query(JOB.newest("gvm_source_prompt_share", "source"), "{{source}}"),
        ),
        stacked(
            frame(
                "Samples by source",
                "Shares of the last iteration's samples. They share one budget, so a source whose prompts are "
                "hopeless or solved gets less than its share of the prompts.",
            ),
            Query(JOB.newest("gvm_source_sample_share", "source"), "{{source}}"),
        ),
        lines(
            frame("Acceptance by source", "Accepted share of each source's judged samples. A graded reward has none."),
            Query(JOB.newest("gvm_source_accept_rate", "source"), "{{source}}"),
            low=0,
            high=1,
        ),
    )


def _rewards() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Reward parts",
                "Mean score of each part before its weight, over the samples that it applies to. If only a format "
                "part rises, the model is not learning the task.",
                "none",
                none="no reward.parts",
            ),
            Query(JOB.newest("gvm_reward_part_mean", "part"), "{{part}}"),
        ),
        lines(
            Frame(
                "Reward metrics", "Means of the further numbers that the reward returns.", "none", none="none returned"
            ),
            Query(JOB.newest("gvm_reward_metric_mean", "metric"), "{{metric}}"),
        ),
    )


def _mirror() -> panels.Lines:
    return lines(
        Frame(
            "Mirror",
            "Iterations that would be lost with the volume, and 1 while uploads fail. Normal: the first falls after "
            "each checkpoint, and the second is 0.",
            "none",
            none="no storage.mirror",
        ),
        Query(f"{JOB.newest('gvm_iteration')} - {JOB.newest('gvm_mirror_iteration')}", "iterations not mirrored"),
        Query(JOB.peak("gvm_mirror_failing"), "failing"),
        low=0,
    )


def _episodes() -> tuple[panels.Lines, ...]:
    frame = partial(Frame, none="no environment")
    return (
        lines(
            frame(
                "Turns and tool calls",
                "Means per episode. Normal: turns stay below environment.maxTurns, and few calls raise.",
                "none",
            ),
            Query(JOB.newest("gvm_episode_turns"), "turns"),
            Query(JOB.newest("gvm_episode_tool_calls"), "calls"),
            Query(JOB.newest("gvm_episode_tool_errors"), "calls that raised"),
            low=0,
        ),
        lines(
            frame("Tool tokens", "Tokens that the environment adds to an episode. They carry no loss.", panels.TOKENS),
            Query(JOB.newest("gvm_episode_tool_tokens"), "per episode"),
            low=0,
        ),
        lines(
            frame(
                "Tool time",
                "Time for which an episode waits for its environment. If the servers are idle meanwhile, raise "
                "environment.concurrency.",
                panels.SECONDS,
            ),
            Query(JOB.newest("gvm_episode_tool_seconds"), "per episode"),
            low=0,
        ),
    )
