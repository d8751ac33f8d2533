/* Every chart of the page, in order: its section, its words, and what of the run it reads. A caption says what good
   looks like. Those that draw a figure by iteration come from SERIES_CHARTS, the table in gvm_api/figures/series.py. */

const fromTable = (section) =>
  SERIES_CHARTS.filter((chart) => chart.section === section).map((chart) => ({
    ...chart,
    id: chart.on_page,
    read: (state) => plain(chart, state),
  }));

const CHARTS = [
  {
    id: "accuracy",
    section: "convergence",
    title: "Accuracy on held-out prompts",
    caption: "Share of correct answers on held-out prompts, with its 95 % interval. It should rise.",
    read: accuracy,
  },
  {
    id: "held-out-reward",
    section: "convergence",
    title: "Mean reward on held-out prompts",
    caption: "With its 95 % interval. It should rise.",
    read: heldOutReward,
  },
  ...fromTable("convergence"),
  ...fromTable("task"),
  ...fromTable("health"),
  ...fromTable("allocation"),
  {
    id: "variance",
    section: "allocation",
    title: "Variance ratio",
    caption:
      `Noise in the gradient, relative to giving every prompt equally many samples, over ${RECENT} iterations. Above 1 ` +
      "is a loss. Realised is measured from the samples, and predicted is what the allocator expects.",
    read: varianceRatio,
  },
  {
    id: "sizes",
    section: "allocation",
    title: "Samples by difficulty",
    caption:
      "Prompts of the last iteration, coloured by their gradient norm if it was measured. Hard " +
      "prompts that can still be solved should be above the mean, and solved ones at 0 or 1.",
    read: sizesByDifficulty,
  },
  {
    id: "histogram",
    section: "allocation",
    title: "Samples per prompt",
    caption: "Prompts of the last iteration by number of samples; 0 are skipped prompts. Uniform sampling has a single bar.",
    read: sizeHistogram,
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
  ...fromTable("cost"),
  ...fromTable("time"),
  {
    id: "stages",
    section: "time",
    isWide: true,
    title: "Time by stage",
    caption:
      "Duration of each iteration, by stage. Most of it should be sampling and training.",
    read: stageSeconds,
  },
];
