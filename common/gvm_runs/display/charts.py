"""The charts of the live page and of the report, which both draw them from this description.

To show another field of `IterationRecord` or of `Derived`, add a chart here.
"""

from gvm_runs.display.series import GREY, Chart, Series, SnapshotChart
from gvm_runs.figures.spending import PARTS
from gvm_runs.figures.stages import STAGES, stage_name
from gvm_runs.figures.variance import RECENT_ITERATIONS

ACCURACY = Chart(
    section="convergence",
    on_page="accuracy",
    in_report="accuracy_by_iteration",
    title="Accuracy on held-out prompts",
    caption="Share of correct responses on held-out prompts. The band is the 95 % interval. It should rise.",
    unit="accuracy",
    scale="percent",
    series=(Series("eval.*.accuracy", "{}", interval="derived.accuracyIntervals.*"),),
)
HELD_OUT_REWARD = Chart(
    section="convergence",
    on_page="held-out-reward",
    in_report="held_out_reward",
    title="Mean reward on held-out prompts",
    caption="The band is the 95 % interval. It should rise.",
    unit="mean reward",
    scale="free",
    only_if="derived.values.num_graded_sets",
    series=(Series("eval.*.reward_mean", "{}", interval="eval.*.reward_interval"),),
)
_STAGE_COLOURS = (5, 3, 7, 0, 1, 2, 6, 4, 8, 9)
"""One for each of STAGES. The longest stages have the first colours."""

CHARTS = (
    ACCURACY,
    HELD_OUT_REWARD,
    Chart(
        section="convergence",
        on_page="reward",
        in_report="reward",
        title="Reward",
        caption="Mean reward of the training responses that were judged. It should rise.",
        unit="reward",
        scale="free",
        series=(
            Series("reward_mean_uniform", "all prompts (estimate)", colour=0),
            Series(
                "derived.values.chosen_reward",
                "sampled prompts",
                colour=GREY,
                remark="The run samples the prompts that it can learn from, so their own mean need not rise.",
            ),
            Series("derived.values.sampled_reward", "mean", colour=0),
            Series("reward_std", "standard deviation", style="dotted", colour=1),
        ),
    ),
    Chart(
        section="allocation",
        on_page="gradient-share",
        in_report="groups_with_gradient",
        title="Prompts with a gradient",
        caption="Sampled prompts that the model learned from: a group's rewards must differ, and RAFT needs an "
        "accepted sample. A fitted baseline skips most responses whose gradient is small.",
        unit="share of the sampled prompts",
        scale="whole",
        only_if="derived.values.gradient_share_differs",
        series=(
            Series("derived.values.gradient_share", "with a gradient"),
            Series(
                "derived.values.useful_share",
                "useful groups",
                remark="A group is useful if its rewards differ by more than a small term.",
            ),
            Series("derived.values.random_gradient_share", "random groups (estimate)", style="dotted", colour=GREY),
        ),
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
        section="health",
        on_page="entropy",
        in_report="entropy",
        title="Entropy of the policy",
        caption="Measured on the training responses. It falls slowly as the model becomes more certain. "
        "Near 0, all samples of a prompt are alike.",
        unit="nats / token",
        series=(Series("entropy", "entropy"),),
    ),
    Chart(
        section="health",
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
                remark="The old policy drew the samples; the KL to it may peak, but should not stay high.",
            ),
            # It is 0 if it was not measured.
            Series(
                "reference_kl",
                "to reference",
                style="dotted",
                needs_nonzero=True,
                remark="The reference is the model of iteration 0.",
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
        only_if="derived.values.accept_rate_differs",
        series=(Series("accept_rate", "samples accepted"),),
    ),
    Chart(
        section="convergence",
        on_page="pass-at",
        in_report="pass_at_k",
        title="pass@k on held-out prompts",
        caption="Chance that at least one of k samples is accepted. If it falls while accuracy rises, the model may be "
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
        series=tuple(Series(f"cost.{part}", name) for part, name in PARTS.items()),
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
        section="allocation",
        on_page="variance",
        in_report="gradient_variance",
        title="Variance ratio",
        caption="Noise in the gradient, relative to giving every prompt equally many samples, over "
        f"{RECENT_ITERATIONS} iterations; logarithmic. Lower is better.",
        unit="variance ratio",
        needs="has_pilot",
        scale="ratio",
        reference="uniform sampling",
        series=(
            Series("derived.varianceRatios.realised", "realised", remark="Realised is measured from the samples."),
            Series(
                "derived.varianceRatios.predicted",
                "predicted",
                colour=1,
                style="dotted",
                remark="Predicted is what the allocator expects.",
            ),
        ),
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
        section="stages",
        on_page="stages",
        in_report="stage_times",
        title="Time by stage",
        caption="Duration of each iteration, by stage. Most of it should be sampling and training.",
        unit="seconds",
        is_stacked=True,
        series=(
            *(
                Series(f"seconds.{stage}", stage_name(stage), colour=colour)
                for stage, colour in zip(STAGES, _STAGE_COLOURS, strict=True)
            ),
            Series("derived.values.other_seconds", "other", colour=GREY),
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
        only_if="derived.values.has_loss",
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
        in_report="cut_off_and_clipped",
        title="Cut off, clipped and masked",
        caption="Responses cut off at maxResponseTokens, tokens whose importance ratio was clipped, and responses "
        "masked as too far off policy. Lower is better.",
        unit="share",
        scale="share",
        series=(
            Series("truncated_fraction", "cut off"),
            Series("clip_fraction", "clipped"),
            Series("masked_fraction", "masked"),
        ),
    ),
)
"""In the order in which they are shown."""

REWARDS = SnapshotChart(
    on_page="rewards",
    title="Histogram of rewards",
    caption="All judged training responses of one iteration.",
    x="reward",
    y="responses",
)
SIZES = SnapshotChart(
    on_page="sizes",
    title="Samples by difficulty",
    caption="Prompts of the last iteration. Those that only sometimes get a high reward should be above the mean, and "
    "those that always do below it.",
    x="estimated share of high rewards",
    y="samples per prompt",
)
HISTOGRAM = SnapshotChart(
    on_page="histogram",
    title="Prompts by their samples",
    caption="Prompts of the last iteration by number of samples; 0 are skipped prompts. Uniform sampling has a single "
    "bar.",
    x="samples per prompt",
    y="prompts",
)
RELIABILITY = SnapshotChart(
    on_page="reliability",
    title="Estimated and actual acceptance",
    caption="Accepted share of the prompts’ first samples, by their estimated acceptance rate in steps of 10 %. It "
    "should be near the dashed line. Below it, prompts are harder than estimated.",
    x="estimated acceptance rate",
    y="accepted share",
)
PLAN_CHARTS = (SIZES, HISTOGRAM, RELIABILITY)
"""On the live page, they follow the other charts of the allocation."""
