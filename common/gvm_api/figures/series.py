"""The charts that draw figures of each iteration. The live page and the report both read this table.

To show another field of `IterationRecord` or of `derived.chart_values`, add a chart here. Charts of other forms are in
`gvm_allocator/live/page/series.js` and `gvm_cli/report/plots*.py`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Literal

from gvm_api.figures.spending import PARTS
from gvm_api.figures.traits import Trait

Section = Literal["convergence", "task", "health", "allocation", "cost", "time"]
Scale = Literal["free", "from zero", "count", "share", "whole"]
"""The y-axis. free: depends on the values. count: whole numbers, from zero. share: percent, from zero. whole: percent,
0 to 100."""


@dataclass(frozen=True, slots=True)
class Series:
    """One line of a chart. It is left out if it has no value in any iteration."""

    key: str
    """A field of `IterationRecord`, a path into one, or derived.values.NAME. A * stands for each name there, and gives
    a line for each."""

    label: str
    """Each {} is replaced by the name for a *."""

    _: KW_ONLY
    needs_nonzero: bool = False
    """Whether it is also left out if all its values are 0."""

    remark: str = ""
    """Added to the caption if the line is drawn."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Chart:
    """Series with the same unit, by iteration."""

    section: Section
    on_page: str = ""
    """Its ID on the live page. Empty if it is not shown there."""

    in_report: str = ""
    """Base name of its picture in the report. Empty if it is not shown there."""

    title: str
    caption: str
    unit: str
    scale: Scale = "from zero"
    is_stacked: bool = False
    """Whether the series are parts of a whole. On the scale `whole` they are divided by their sum."""

    needs: Trait | None = None
    """It is only shown for policies with this trait."""

    series: tuple[Series, ...]

    @property
    def is_of_evaluations(self) -> bool:
        """Whether it has a point for each evaluation instead of each training iteration."""
        return self.series[0].key.startswith("eval.")

    @property
    def is_of_rewards(self) -> bool:
        """Whether its values depend on the reward's code, so that it begins anew when that changes."""
        return self.series[0].key.startswith(("reward_", "eval.")) or self.series[0].key.endswith("accept_rate")


def values(series: Series, records: Sequence[Mapping[str, Any]]) -> dict[str, list[float | None]]:
    """The lines of a series by their labels, with one value for each of the records, which are given as JSON."""
    by_label: dict[str, list[float | None]] = {}
    for at, record in enumerate(records):
        for names, value in _matches(record, series.key.split(".")):
            by_label.setdefault(series.label.format(*names), [None] * len(records))[at] = value
    return {label: points for label, points in by_label.items() if any(points) or not series.needs_nonzero}


def _matches(value: Any, path: Sequence[str]) -> Iterator[tuple[tuple[str, ...], float]]:
    if not path and isinstance(value, int | float):
        yield (), value
    elif path and isinstance(value, Mapping):
        for key in value if path[0] == "*" else path[:1]:
            for names, number in _matches(value.get(key), path[1:]):
                yield (key, *names) if path[0] == "*" else names, number


CHARTS = (
    Chart(
        section="convergence",
        on_page="reward",
        in_report="reward",
        title="Reward",
        caption="Mean reward of the training samples. It should rise, but sampling harder prompts lowers it even while "
        "accuracy rises.",
        unit="reward",
        scale="free",
        series=(
            Series("reward_mean", "mean"),
            Series("reward_std", "standard deviation", remark="Without spread there is little to learn from."),
        ),
    ),
    Chart(
        section="convergence",
        on_page="gradient-share",
        in_report="groups_with_gradient",
        title="Groups with a gradient",
        caption="Sampled prompts that the model learned from: under GRPO their rewards must differ, and under RAFT a "
        "sample must be accepted. It falls once most prompts are solved or hopeless.",
        unit="share of the sampled groups",
        scale="whole",
        series=(Series("derived.values.gradient_share", "with a gradient"),),
    ),
    Chart(
        section="convergence",
        on_page="length",
        in_report="response_length",
        title="Response length",
        caption="Mean length of the training samples. It should not grow suddenly.",
        unit="tokens",
        series=(Series("response_tokens_mean", "response length"),),
    ),
    Chart(
        section="convergence",
        on_page="entropy",
        in_report="entropy",
        title="Entropy of the policy",
        caption="It falls slowly as the model becomes more certain. Near 0, all samples of a prompt are alike.",
        unit="nats / token",
        series=(Series("entropy", "entropy"),),
    ),
    Chart(
        section="convergence",
        on_page="kl",
        in_report="kl",
        title="KL divergence",
        caption="How far the model is from another one.",
        unit="nats / token",
        scale="free",
        series=(
            Series(
                "derived.values.old_policy_kl",
                "to old policy",
                remark="The old policy drew the samples; the KL to it should be small and steady.",
            ),
            # It is 0 if it was not measured.
            Series(
                "reference_kl",
                "to reference",
                needs_nonzero=True,
                remark="The reference is the initial model.",
            ),
            Series("teacher_kl", "to teacher", needs_nonzero=True, remark="The KL to the teacher should fall."),
        ),
    ),
    Chart(
        section="convergence",
        on_page="acceptance",
        in_report="accept_rate",
        title="Accepted samples",
        caption="Training samples that the reward accepted as correct.",
        unit="share",
        scale="whole",
        series=(Series("accept_rate", "samples accepted"),),
    ),
    Chart(
        section="convergence",
        on_page="pass-at",
        in_report="pass_at_k",
        title="pass@k on held-out prompts",
        caption="Chance that at least one of k samples is accepted. If it falls while accuracy rises, the model is "
        "losing variety.",
        unit="pass@k",
        scale="share",
        series=(Series("eval.*.pass_at.*", "{} pass@{}"),),
    ),
    Chart(
        section="cost",
        on_page="cost-parts",
        in_report="cost_by_part",
        title="Cost of each iteration",
        caption="Each part as the number of generated tokens that would cost as much, without evaluations.",
        unit="cost in generated tokens",
        scale="count",
        is_stacked=True,
        series=tuple(Series(f"cost.{part}", name, needs_nonzero=part == "teacher") for part, name in PARTS.items()),
    ),
    Chart(
        section="cost",
        on_page="no-gradient",
        in_report="tokens_without_gradient",
        title="Tokens without gradient",
        caption="Generated tokens that the model learned nothing from: in rejected responses under RAFT, "
        "in groups with equal rewards under GRPO, not judged, or masked. Lower is better.",
        unit="share of the generated tokens",
        scale="whole",
        series=(Series("no_gradient_token_fraction", "no gradient"),),
    ),
    Chart(
        section="task",
        on_page="source-prompts",
        in_report="prompts_by_source",
        title="Prompts by source",
        caption="They follow the sources’ weights.",
        unit="share of the prompts",
        scale="whole",
        is_stacked=True,
        series=(Series("sources.*.num_prompts", "{}"),),
    ),
    Chart(
        section="task",
        on_page="source-samples",
        in_report="samples_by_source",
        title="Samples by source",
        caption="A source whose prompts are hopeless or solved gets less than its share of the prompts.",
        unit="share of the samples",
        scale="whole",
        is_stacked=True,
        series=(Series("sources.*.num_samples", "{}"),),
    ),
    Chart(
        section="task",
        on_page="source-acceptance",
        in_report="acceptance_by_source",
        title="Acceptance by source",
        caption="Accepted share of each source’s judged samples.",
        unit="accepted share",
        scale="whole",
        series=(Series("sources.*.accept_rate", "{}"),),
    ),
    Chart(
        section="task",
        on_page="reward-parts",
        in_report="reward_parts",
        title="Reward parts",
        caption="Mean score of each part before its weight, over the samples that it applies to.",
        unit="score",
        scale="free",
        series=(Series("reward_parts.*.mean", "{}"),),
    ),
    Chart(
        section="task",
        on_page="reward-metrics",
        in_report="reward_metrics",
        title="Reward metrics",
        caption="Means of the further numbers that the reward returns.",
        unit="mean",
        scale="free",
        series=(Series("reward_metrics.*", "{}"),),
    ),
    Chart(
        section="task",
        on_page="turns",
        in_report="turns",
        title="Turns",
        caption="Mean number of the policy’s turns in an episode. It should stay below environment.maxTurns.",
        unit="turns / episode",
        series=(Series("turns_mean", "turns"),),
    ),
    Chart(
        section="task",
        on_page="tool-calls",
        in_report="tool_calls",
        title="Tool calls",
        caption="The policy gets a tool’s exception as text, and the episode goes on.",
        unit="calls",
        scale="count",
        series=(Series("num_tool_calls", "all"), Series("num_tool_errors", "with an exception")),
    ),
    Chart(
        section="task",
        on_page="tool-tokens",
        in_report="tool_tokens",
        title="Tool tokens",
        caption="Tokens that the environment added. They are prefilled and trained through, but carry no loss.",
        unit="tokens",
        series=(Series("tokens_tool", "tool tokens"),),
    ),
    Chart(
        section="task",
        on_page="tool-seconds",
        in_report="tool_time",
        title="Tool time",
        caption="Summed over the episodes, which wait at the same time, so it can exceed the iteration’s time.",
        unit="seconds",
        series=(Series("tool_seconds", "tool time"),),
    ),
    Chart(
        section="allocation",
        on_page="coverage",
        in_report="prompts_sampled",
        title="Sampled prompts",
        caption="Share of an iteration’s prompts that got a sample, and of those that got one only for exploration.",
        unit="share of the prompts",
        scale="share",
        needs="skips_prompts",
        series=(
            Series("derived.values.sampled_share", "sampled"),
            Series("derived.values.explored_share", "for exploration"),
        ),
    ),
    Chart(
        section="allocation",
        in_report="price",
        title="Threshold for drawing a sample",
        caption="Smallest expected benefit per unit of cost for which a sample is drawn. Chosen so that the budget is "
        "met.",
        unit="benefit / cost",
        needs="has_price",
        series=(Series("price", "price", needs_nonzero=True),),
    ),
    Chart(
        section="allocation",
        in_report="gini",
        title="Inequality of the budget",
        caption="Gini coefficient: 0 if all prompts get equally many samples, near 1 if one gets them all.",
        unit="Gini coefficient",
        needs="varies_sizes",
        series=(Series("sample_size_gini", "Gini coefficient"),),
    ),
    Chart(
        section="allocation",
        in_report="belief_log_loss",
        title="Log loss of the estimates",
        caption="How well acceptance rates were estimated before sampling. Lower is better; a coin toss has 0.69.",
        unit="nats per sample",
        series=(Series("belief_log_loss", "log loss"),),
    ),
    Chart(
        section="allocation",
        on_page="replay",
        in_report="replayed_responses",
        title="Replayed responses",
        caption="Stored accepted responses that were trained on again, so that solved prompts are not forgotten.",
        unit="responses",
        scale="count",
        series=(Series("num_replayed", "replayed", needs_nonzero=True),),
    ),
    Chart(
        section="time",
        on_page="samples-per-second",
        title="Samples per second",
        caption="Training samples divided by the time it took to generate them. It should be steady. A dip means a "
        "slow server or long responses.",
        unit="samples / second",
        series=(Series("samples_per_second", "samples per second"),),
    ),
    Chart(
        section="time",
        on_page="tokens-per-second",
        in_report="throughput",
        title="Tokens per second",
        caption="Response tokens divided by the time it took to generate them.",
        unit="response tokens / second",
        series=(Series("tokens_per_second", "tokens per second"),),
    ),
    Chart(
        section="time",
        on_page="idle",
        in_report="idle_time",
        title="Idle time",
        caption="Share of the iteration in which the servers or the learner were idle. Lower is better.",
        unit="idle share of the iteration",
        scale="whole",
        series=(Series("idle_rollout", "rollout servers"), Series("idle_learner", "learner")),
    ),
    Chart(
        section="health",
        on_page="loss",
        in_report="loss",
        title="Loss",
        caption="Averaged over the updates. It does not have to fall, because each iteration has new samples.",
        unit="loss",
        scale="free",
        series=(Series("loss", "loss"),),
    ),
    Chart(
        section="health",
        on_page="grad-norm",
        in_report="gradient_norm",
        title="Gradient norm",
        caption="L2 norm before clipping, averaged over the updates. It should have no spikes.",
        unit="L2 norm",
        series=(Series("grad_norm", "gradient norm"),),
    ),
    Chart(
        section="health",
        on_page="shares",
        title="Lost signal",
        caption="Samples cut off at maxResponseTokens, clipped tokens, and any responses masked as too far off policy. "
        "Lower is better.",
        unit="share",
        scale="share",
        series=(
            Series("truncated_fraction", "cut off"),
            Series("clip_fraction", "clipped"),
            Series("masked_fraction", "masked"),
        ),
    ),
    Chart(
        section="health",
        in_report="clip_fraction",
        title="Clip fraction",
        caption="Share of tokens whose importance ratio was clipped.",
        unit="share of the tokens",
        scale="share",
        series=(Series("clip_fraction", "clipped"),),
    ),
    Chart(
        section="health",
        in_report="masked_share",
        title="Masked responses",
        caption="Share of the responses in the updates that were further off policy than maskMismatchAbove.",
        unit="share of the responses",
        scale="share",
        series=(Series("masked_fraction", "masked"),),
    ),
    Chart(
        section="health",
        in_report="truncated_share",
        title="Truncated responses",
        caption="Share of samples cut off at maxResponseTokens.",
        unit="share of the samples",
        scale="share",
        series=(Series("truncated_fraction", "cut off"),),
    ),
)
"""In the order in which they are shown."""
