"""The charts that draw fields of an iteration's record as they are. The live page and the report both read this table.

To show another field of `IterationRecord`, add a chart here. Charts that compute their values are in
`gvm_allocator/live/page/series.js` and `gvm_cli/report/plots*.py`.
"""

from dataclasses import KW_ONLY, dataclass
from typing import Literal

Section = Literal["allocation", "time", "health"]
Scale = Literal["free", "from zero", "count", "share", "whole"]
"""The y-axis. free: depends on the values. count: whole numbers, from zero. share: percent, from zero. whole: percent,
0 to 100."""


@dataclass(frozen=True, slots=True)
class Series:
    """One line of a chart. It is left out if it has no value in any iteration."""

    key: str
    """A field of `IterationRecord`."""

    label: str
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
    series: tuple[Series, ...]


CHARTS = (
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
        in_report="accept_rate",
        title="Accept rate",
        caption="Share of accepted training samples, and of sampled prompts that contributed no gradient.",
        unit="share",
        scale="whole",
        series=(
            Series("accept_rate", "samples accepted"),
            Series("zero_gradient_fraction", "prompts without gradient"),
        ),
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
        on_page="kl",
        in_report="kl",
        title="KL divergence",
        caption="How far an iteration’s updates move the policy. It should be small, without jumps.",
        unit="nats / token",
        scale="free",
        series=(
            Series("kl", "update"),
            # Releases before 0.3.0 recorded 0 if they did not measure it.
            Series(
                "reference_kl",
                "reference",
                needs_nonzero=True,
                remark="Reference is its distance from the initial policy.",
            ),
        ),
    ),
    Chart(
        section="health",
        on_page="entropy",
        in_report="entropy",
        title="Entropy of the policy",
        caption="It falls slowly as the model becomes more certain. Near 0, all samples of a prompt are alike.",
        unit="nats / token",
        series=(Series("entropy", "entropy"),),
    ),
    Chart(
        section="health",
        on_page="length",
        in_report="response_length",
        title="Response length",
        caption="Mean length of the training samples. It should not grow suddenly.",
        unit="tokens",
        series=(Series("response_tokens_mean", "response length"),),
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
        caption="Sampled prompts without a gradient, samples cut off at maxResponseTokens, and clipped tokens. "
        "Lower is better.",
        unit="share",
        scale="share",
        series=(
            Series("zero_gradient_fraction", "no gradient"),
            Series("truncated_fraction", "cut off"),
            Series("clip_fraction", "clipped"),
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
        in_report="truncated_share",
        title="Truncated responses",
        caption="Share of samples cut off at maxResponseTokens.",
        unit="share of the samples",
        scale="share",
        series=(Series("truncated_fraction", "cut off"),),
    ),
)
"""In the order in which they are shown."""
