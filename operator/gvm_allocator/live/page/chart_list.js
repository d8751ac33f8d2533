/* Every chart of the page, in order: its section, its words, and what of the run it reads. A caption says what good
   looks like. */

const CHARTS = [
  {
    id: "accuracy",
    section: "convergence",
    title: "Accuracy on held-out prompts",
    caption: "Share of correct answers on held-out prompts. It should rise.",
    read: accuracy,
  },
  {
    id: "acceptance",
    section: "convergence",
    title: "Acceptance rate and reward in training",
    caption: "Share of accepted training samples, and their mean reward. Sampling harder prompts lowers them, even while accuracy rises.",
    read: acceptance,
  },
  {
    id: "variance",
    section: "allocation",
    title: "Variance ratio",
    caption:
      "Variance of the gradient divided by that of equal sample sizes, each summed over 10 iterations. Predicted is " +
      "what the allocator expects, and realised is measured from the samples.",
    read: varianceRatio,
  },
  {
    id: "sizes",
    section: "allocation",
    title: "Samples by difficulty",
    caption:
      "Prompts of the last iteration, coloured by their gradient norm G if it was measured. Hard " +
      "prompts that can still be solved should be above the mean, and solved ones at 0 or 1.",
    read: sizesByDifficulty,
  },
  {
    id: "histogram",
    section: "allocation",
    title: "Samples per prompt",
    caption: "Prompts of the last iteration by number of samples n; 0 are skipped prompts. Uniform sampling has a single bar.",
    read: sizeHistogram,
  },
  {
    id: "coverage",
    section: "allocation",
    title: "Sampled prompts",
    caption:
      "Share of the iteration’s prompts that got a sample, and of those that got one only for " +
      "exploration.",
    read: coverage,
  },
  {
    id: "reliability",
    section: "allocation",
    title: "Estimated and actual acceptance",
    caption:
      "Accepted share of the first samples in the last iteration, by the prompts’ estimated acceptance rate. " +
      "It should be near the dashed line. Below it, prompts are harder than estimated.",
    read: reliability,
  },
  {
    id: "replay",
    section: "allocation",
    title: "Replayed responses",
    caption: "Stored accepted responses that were trained on again, so that solved prompts are not forgotten.",
    read: replayed,
  },
  {
    id: "samples-per-second",
    section: "time",
    title: "Samples per second",
    caption:
      "Training samples divided by the time it took to generate them. It should be steady. A dip means a slow server or long " +
      "responses.",
    read: perSecond("samples_per_second", 0, "samples / second"),
  },
  {
    id: "tokens-per-second",
    section: "time",
    title: "Tokens per second",
    caption: "Response tokens divided by the same time.",
    read: perSecond("tokens_per_second", 2, "response tokens / second"),
  },
  {
    id: "idle",
    section: "time",
    title: "Idle time",
    caption:
      "Share of the iteration in which the servers or the learner were idle. Lower is better.",
    read: idleShares,
  },
  {
    id: "stages",
    section: "time",
    isWide: true,
    title: "Time by stage",
    caption:
      "Duration of each iteration, by stage. Most of it should be sampling and training.",
    read: stageSeconds,
  },
  {
    id: "loss",
    section: "health",
    title: "Loss",
    caption: "Averaged over the updates. It does not have to fall, because each iteration has new samples.",
    read: plain("loss", "number", ["loss", "loss"]),
  },
  {
    id: "kl",
    section: "health",
    title: "KL divergence",
    caption: "How far an iteration’s updates move the policy. It should be small, without jumps.",
    read: divergence,
  },
  {
    id: "entropy",
    section: "health",
    title: "Entropy of the policy",
    caption: "It falls slowly as the model becomes more certain. Near 0, all samples of a prompt are alike.",
    read: plain("nats / token", "number", ["entropy", "entropy"]),
  },
  {
    id: "length",
    section: "health",
    title: "Response length",
    caption: "Mean length of the training samples. It should not grow suddenly.",
    read: plain("tokens", "number", ["response_tokens_mean", "response length"]),
  },
  {
    id: "grad-norm",
    section: "health",
    title: "Gradient norm",
    caption: "L2 norm before clipping, averaged over the updates. It should have no spikes.",
    read: plain("L2 norm", "number", ["grad_norm", "gradient norm"]),
  },
  {
    id: "shares",
    section: "health",
    title: "Lost signal",
    caption:
      "Sampled prompts without a gradient, samples cut off at maxResponseTokens, and clipped tokens. Lower is better.",
    read: plain(
      "share",
      "percent",
      ["zero_gradient_fraction", "no gradient"],
      ["truncated_fraction", "cut off"],
      ["clip_fraction", "clipped"],
    ),
  },
];
