"""Panels on throughput, cost and time."""

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, bars, lines, stacked, states
from tools.dashboards.promql import ONE_JOB as JOB


def rows() -> tuple[Row, Row]:
    """Both rows."""
    return (
        Row("Throughput and cost", (*_drawn(), *_trained(), *_spent())),
        Row("Time", (*_stages(), *_iterations())),
    )


def _per_second(metric: str) -> str:
    """A counter's increase by stage, divided by the duration of the iterations that caused it.

    Stages without any are left out.
    """
    return f"{JOB.ratio(metric, 'stage', per='gvm_stage_seconds_total')} > 0"


def _drawn() -> tuple[panels.Lines, ...]:
    says = "Evaluations cost samples too, but are not trained on."
    return (
        lines(
            Frame(
                "Samples drawn",
                f"Samples per second by stage, averaged over whole iterations, and while the servers sample. {says}",
                panels.SAMPLES_PER_SECOND,
            ),
            Query(_per_second("gvm_samples_total"), "{{stage}}"),
            Query(JOB.newest("gvm_samples_per_second"), "while sampling"),
            low=0,
        ),
        lines(
            Frame(
                "Tokens generated",
                "Response tokens per second by stage, averaged over whole iterations, and while the servers sample. "
                "Normal: steady. If the last falls while responses keep their length, look at the servers.",
                panels.TOKENS_PER_SECOND,
            ),
            Query(_per_second("gvm_generated_tokens_total"), "{{stage}}"),
            Query(JOB.newest("gvm_tokens_per_second"), "while sampling"),
            low=0,
        ),
        stacked(
            Frame(
                "Prompt tokens",
                "Prompt tokens per second, by stage, averaged over whole iterations. Each prompt counts once per "
                "stage, because its samples share the prefill.",
                panels.TOKENS_PER_SECOND,
            ),
            Query(_per_second("gvm_prompt_tokens_total"), "{{stage}}"),
        ),
    )


def _trained() -> tuple[panels.Lines, panels.Lines]:
    return (
        lines(
            Frame(
                "Tokens trained",
                "Tokens per second that all ranks of the learner computed while they trained, in the last iteration. "
                "Shared prefixes count once. Normal: steady.",
                panels.TOKENS_PER_SECOND,
                width=12,
            ),
            Query(JOB.newest("gvm_learner_tokens_per_second"), "while training"),
            low=0,
        ),
        lines(
            Frame(
                "Learner's MFU",
                "Model FLOPs utilisation while the learner trained, in the last iteration. Recomputation does not "
                "count. If it is low, try a larger learner.microBatchTokens, or less offloading.",
                panels.SHARE,
                width=12,
                none="only on GPUs whose peak is known",
            ),
            Query(JOB.newest("gvm_learner_mfu"), "while training"),
            low=0,
        ),
    )


def _spent() -> tuple[panels.Lines | panels.Bars, ...]:
    says = (
        "GPUs held by a role × time, in the iterations that ended within the selected range; 0 on CPUs. A role also "
        "holds its GPUs while the other one works. The fleet's dashboard also counts startup and interrupted "
        "iterations."
    )
    return (
        bars(
            Frame("GPU-hours by role", says, panels.GPU_HOURS),
            Query(f"{JOB.increase('gvm_gpu_seconds_total', 'role')} / 3600", "{{role}}"),
        ),
        lines(
            Frame(
                "Idle share",
                "Share of the last iteration in which a role was idle. Normal: low for the role with more GPUs. If "
                "the servers are idle, use fewer of them or fewer updates per iteration. If the learner is idle, add "
                "servers. Both are idle while no server works. Unused time also counts weight syncs, and servers that "
                "only decode a few stragglers.",
                panels.SHARE,
                width=16,
            ),
            Query(JOB.newest("gvm_idle_fraction", "role"), "{{role}}"),
            Query(JOB.newest("gvm_rollout_unused_fraction"), "rollout, unused"),
            low=0,
            high=1,
        ),
    )


def _stages() -> tuple[panels.Lines, panels.States]:
    return (
        stacked(
            Frame(
                "Time by stage",
                "Share of time spent in each stage, over whole iterations. Normal: mostly main and train. If sync, "
                "evaluate or checkpoint take long, do them less often. Waiting for a lost server counts as other.",
                panels.SHARE,
                width=12,
                height=9,
            ),
            Query(_per_second("gvm_stage_seconds_total"), "{{stage}}"),
            is_share=True,
        ),
        states(
            Frame(
                "Current stage",
                "Stages of the training loop that ran since the previous point. Stages shorter than the scrape "
                "interval can be missing. If only one bar continues, the run hangs, which fires an alert.",
                "none",
                width=12,
                height=9,
                none="no data",
            ),
            Query(JOB.peak("gvm_stage", "stage"), "{{stage}}"),
            texts={0: (" ", "transparent"), 1: ("runs", "blue")},
        ),
    )


def _iterations() -> tuple[panels.Lines, panels.Lines]:
    return (
        lines(
            Frame(
                "Iteration time",
                "Duration of the last iteration, and time since it ended. Normal: the second stays below the first. "
                "GVMJobStalled fires if it is several times as long.",
                panels.SECONDS,
                width=16,
            ),
            Query(JOB.newest("gvm_iteration_seconds"), "last iteration"),
            Query(f"time() - {JOB.newest('gvm_last_iteration_timestamp_seconds')}", "since then"),
            low=0,
        ),
        lines(
            Frame(
                "Optimiser steps",
                "Steps since the start of the run. Normal: grows by updatesPerIteration in each iteration. A step "
                "back is a restart from a checkpoint.",
                panels.COUNT,
            ),
            Query(JOB.newest("gvm_step"), "steps"),
            low=0,
        ),
    )
