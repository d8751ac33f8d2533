"""The learner's metrics. Those that show a single number of an iteration come from `iteration_gauges`."""

from gvm_metrics.family import counter, gauge, histogram
from gvm_metrics.iteration_gauges import ITERATION_GAUGES
from gvm_runs.figures.learning_curve import MAX_POINTS

_SIZES = (0, 1, 2, 4, 8, 16, 32, 64, 128, 256)
_LENGTHS = (16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192, 16384, 32768)
_LONG_SECONDS = (0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0)

LEARNER = (
    *ITERATION_GAUGES,
    # Where the run stands.
    gauge("gvm_max_iterations", "iterations", "Iterations in the whole run."),
    gauge("gvm_stage", "1", "1 for the stage that the training loop is in, 0 for the others.", "stage"),
    gauge(
        "gvm_last_iteration_timestamp_seconds",
        "seconds",
        "Unix time at which the last iteration ended, or training began.",
    ),
    gauge(
        "gvm_finding",
        "1",
        "1 for each finding about the run's health, or for reason NoFindings. 0 for those that no longer hold.",
        "reason",
    ),
    # The learning curve, with a series for each evaluation.
    gauge(
        "gvm_curve_accuracy",
        "1",
        "Accuracy on the first held-out set after that iteration. A restarted learner has the earlier evaluations "
        f"too. Of more than {MAX_POINTS}, it has evenly spaced ones, the best and the last.",
        "iteration",
    ),
    gauge("gvm_curve_reward", "1", "Mean reward there, if that is the curve's metric.", "iteration"),
    gauge(
        "gvm_curve_metric",
        "1",
        "1 for the curve's metric, and 0 for the other. It is reward if evaluation.metric is, and the mean reward "
        "differs from the accuracy or is graded.",
        "metric",
    ),
    gauge("gvm_curve_bound", "1", "Low and high end of that metric's 95 % interval.", "iteration", "bound"),
    gauge("gvm_curve_samples", "samples", "Training samples up to that evaluation.", "iteration"),
    gauge(
        "gvm_curve_cost_tokens",
        "tokens",
        "Cost up to that evaluation at GPU-like prices, as in gvm compare --cost price.",
        "iteration",
    ),
    gauge(
        "gvm_curve_gpu_seconds",
        "GPU-seconds",
        "The job's GPUs × the time up to that evaluation, as in gvm compare --cost seconds. Absent on CPUs.",
        "iteration",
    ),
    gauge(
        "gvm_curve_timestamp_seconds",
        "seconds",
        "Unix time at which the curve last changed. Points with an older time than others are no longer part of it.",
        "iteration",
    ),
    # Convergence, for the last iteration.
    gauge("gvm_accuracy", "1", "Latest accuracy on a held-out set; absent for graded rewards.", "set"),
    gauge("gvm_eval_reward", "1", "Latest mean reward on a held-out set.", "set"),
    gauge("gvm_eval_reward_bound", "1", "Low and high end of that mean's 95 % interval.", "set", "bound"),
    gauge("gvm_pass_at", "1", "Latest pass@k on a held-out set, if the job asks for it.", "set", "k"),
    gauge("gvm_sft_loss_nats", "nats", "Loss per response token in the last step of sft."),
    gauge("gvm_sft_accuracy", "1", "Accuracy on the first held-out set, before or after sft.", "when"),
    histogram("gvm_response_tokens", "tokens", "Length of the training samples.", buckets=_LENGTHS),
    # Reward parts and sources, for the last iteration. Jobs without them have no series.
    gauge("gvm_reward_part_mean", "1", "Mean score of one of reward.parts, before its weight.", "part"),
    gauge("gvm_reward_metric_mean", "1", "Mean of a further number that the reward returned.", "metric"),
    gauge("gvm_source_prompt_share", "1", "Share of the prompts from one of dataset.sources.", "source"),
    gauge("gvm_source_sample_share", "1", "Share of the samples that went to a source.", "source"),
    gauge(
        "gvm_source_accept_rate",
        "1",
        "Share of a source's judged samples that were accepted; absent for graded rewards.",
        "source",
    ),
    # How the newest plan distributes the samples.
    gauge(
        "gvm_prior_strength",
        "samples",
        "Number of samples that the prior on a prompt's share of high rewards counts for. The label source is "
        "predicted, population or fixed. Absent under gvm_paper.",
        "source",
    ),
    histogram(
        "gvm_allocation_sample_size",
        "samples",
        "Samples per prompt in an iteration, all stages together; 0 for prompts that were skipped.",
        buckets=_SIZES,
    ),
    gauge(
        "gvm_allocation_sample_share",
        "1",
        "Share of the last iteration's samples that went to prompts in a class of estimated shares of high rewards.",
        "accept_rate",
    ),
    gauge(
        "gvm_allocation_prompt_share",
        "1",
        "Share of the last iteration's prompts in a class of estimated shares of high rewards.",
        "accept_rate",
    ),
    # Variance of the gradient, for the last iteration over all stages.
    gauge(
        "gvm_variance_ratio",
        "1",
        "Variance of the gradient divided by that of equal sample sizes in the last iteration alone, which scatters "
        "widely. The label kind is predicted or realised. The variance ratio that is shown elsewhere is "
        "1 − gvm_variance_saved.",
        "kind",
    ),
    gauge(
        "gvm_variance_saved",
        "1",
        "1 − the variance ratio: the variance of the gradient divided by that of equal sample sizes, each summed over "
        "the last 10 iterations. Kind realised is measured and also shown in the status; kind predicted is what the "
        "allocator expected. Only policy gvm_paper has it.",
        "kind",
    ),
    # Cost.
    gauge(
        "gvm_cost_tokens",
        "tokens",
        "Cost of the whole run so far at the job's prices, in generated tokens, by part: prefill, generation, training "
        "(on new responses), replay or teacher.",
        "part",
    ),
    gauge("gvm_iteration_cost_tokens", "tokens", "The same for the last iteration.", "part"),
    gauge(
        "gvm_no_gradient_token_fraction",
        "1",
        "Share of the generated tokens that produced no gradient, by span: run (so far) or iteration (the last one).",
        "span",
    ),
    gauge(
        "gvm_lever_setting",
        "1",
        "What the run chose in the last iteration, by lever: predictor (prompts read), width (samples per sampled "
        "prompt), replay (responses) or focus (preference for repeating useful prompts, 0 to 1).",
        "lever",
    ),
    gauge(
        "gvm_lever_choice",
        "1",
        "Always 1. For levers without a number, such as baseline, the label choice is what the run chose.",
        "lever",
        "choice",
    ),
    counter(
        "gvm_samples_total", "samples", "Samples drawn, by stage: pilot (gvm_paper only), main or evaluate.", "stage"
    ),
    counter(
        "gvm_prompt_tokens_total",
        "tokens",
        "Prompt tokens, by stage. Each prompt counts once per stage, because its samples share the prefill.",
        "stage",
    ),
    counter("gvm_generated_tokens_total", "tokens", "Response tokens generated, by stage.", "stage"),
    counter(
        "gvm_stage_seconds_total",
        "seconds",
        "Time spent in each stage of the training loop. Stage other is an iteration's time between its stages.",
        "stage",
    ),
    counter(
        "gvm_gpu_seconds_total",
        "GPU-seconds",
        "GPUs held by a role × time, by stage of the training loop; 0 on CPUs. Shared GPUs count as the learner's.",
        "role",
        "stage",
    ),
    gauge(
        "gvm_idle_fraction", "1", "Share of the last iteration in which a role (rollout or learner) was idle.", "role"
    ),
    # Weight sync.
    histogram("gvm_weight_sync_seconds", "seconds", "Time needed to update all servers.", buckets=_LONG_SECONDS),
    counter("gvm_weight_sync_bytes_total", "bytes", "Size of the weights sent, counted once per sync."),
    gauge(
        "gvm_parity_mean_abs_nats",
        "nats",
        "Mean absolute difference of log-probabilities between learner and the worst server in the latest comparison.",
    ),
    gauge(
        "gvm_parity_max_abs_nats",
        "nats",
        "Largest absolute difference of log-probabilities between servers and learner in the latest comparison.",
    ),
    gauge("gvm_parity_tolerance_nats", "nats", "Mean difference above which the learner fails."),
    # Health.
    counter("gvm_retries_total", "1", "Repeated requests, by target: rollout or allocator.", "target"),
    counter(
        "gvm_verifier_failures_total",
        "samples",
        "Samples that could not be judged, by cause: timeout or error.",
        "cause",
    ),
    gauge("gvm_dropped_prompts", "prompts", "Training prompts dropped because they are longer than maxPromptTokens."),
    gauge("gvm_queue_depth", "samples", "Samples waiting or in progress, by queue: rollout or verifier.", "queue"),
)
"""Exported by rank 0 of a job's learner."""
