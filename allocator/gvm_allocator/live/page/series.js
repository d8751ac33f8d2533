/* What each chart shows, out of the run's lines and its newest plan. Pure: no elements, no colours by name.

   A chart's `read` gives { x, y, traces, … } or null where nothing was measured. A trace has a name, x, y and the
   number of its colour in the palette. Axes carry their unit in the title. */

const BY = {
  iteration: { title: "iteration", read: (line) => line.iteration, kind: "count" },
  tokens: {
    title: "response tokens generated for training",
    read: (line) => (line.iteration === 0 ? 0 : line.tokens_total),
    kind: "count",
  },
  time: { title: "minutes since the start", read: (line) => line.elapsed_seconds / 60, kind: "number" },
};

const last = (lines) => lines[lines.length - 1] ?? {};
const isOver = (state) => ["Succeeded", "Failed"].includes(state.progress?.phase);
const trained = (state) => state.lines.filter((line) => line.iteration > 0);
const evaluated = (state) => state.lines.filter((line) => Object.keys(line.eval ?? {}).length);
const ratioOf = (kind) => (line) => line.derived.varianceRatios[kind];
const divided = (value, by) => (isNumber(value) && isNumber(by) && by > 0 ? value / by : null);

/** The evaluation sets, the job's first one first. */
function evaluationSets(state) {
  const recorded = evaluated(state).flatMap((line) => Object.keys(line.eval));
  return [...new Set([...state.facts.evaluationSets.filter((name) => recorded.includes(name)), ...recorded])];
}

/** A line a key; those that were never measured are left out. */
function curves(lines, by, keys, y) {
  const traces = keys
    .map(({ read, ...rest }) => ({ ...rest, x: lines.map(by.read), y: lines.map(read).map(numberOrNull) }))
    .filter((trace) => trace.y.some(isNumber));
  return traces.length ? { form: "lines", x: { title: by.title, kind: by.kind }, y, traces } : null;
}

const numberOrNull = (value) => (isNumber(value) ? value : null);
const key = (name) => (line) => line[name];

/** The lines with a field of a set's score, if they have the rows and settings of its latest evaluation. */
function scored(state, name, field) {
  const superseded = state.evaluations?.superseded?.[name] ?? [];
  return evaluated(state).filter((line) => isNumber(line.eval[name]?.[field]) && !superseded.includes(line.iteration));
}

/** The first iteration that was evaluated with the reward's current code, or 0 if that code never changed. */
function codeChange(state) {
  const codes = evaluated(state).flatMap((line) => Object.values(line.eval).flatMap((score) => (score?.code ? [[line.iteration, score.code]] : [])));
  return codes.findLast(([, code], at) => at > 0 && code !== codes[at - 1][1])?.[0] ?? 0;
}

/** Whether a set's mean reward differs from its accuracy. */
const isGraded = (state, name) =>
  scored(state, name, "reward_mean").some((line) => line.eval[name].reward_mean !== line.eval[name].accuracy);

function heldOut(state, field, intervalOf, y) {
  const by = BY[state.by];
  const traces = evaluationSets(state).map((name, at) => {
    const lines = scored(state, name, field);
    const values = lines.map((line) => line.eval[name][field]);
    return { name, colour: at, x: lines.map(by.read), y: values, band: lines.map((line) => intervalOf(line, name)) };
  });
  return traces.length ? { form: "lines", x: { title: by.title, kind: by.kind }, y, traces } : null;
}

const accuracy = (state) =>
  heldOut(state, "accuracy", (line, name) => line.derived.accuracyIntervals[name], { title: "accuracy", kind: "percent" });

function heldOutReward(state) {
  if (!evaluationSets(state).some((name) => isGraded(state, name))) return null;
  return heldOut(state, "reward_mean", (line, name) => line.eval[name].reward_interval, { title: "mean reward", kind: "number" });
}

function varianceRatio(state) {
  const keys = [
    { name: "realised", colour: 0, read: ratioOf("realised") },
    { name: "predicted", colour: 1, dash: "dot", read: ratioOf("predicted") },
  ];
  const y = { title: "variance ratio", kind: "number", isLog: true };
  const chart = curves(trained(state), BY.iteration, keys, y);
  if (!chart) return null;
  // One curve has no legend, so that the axis has to say which it is.
  if (chart.traces.length === 1) y.title = `${chart.traces[0].name} ${y.title}`;
  const values = chart.traces.flatMap((trace) => trace.y).filter((value) => value > 0);
  y.isNarrow = Math.max(...values) < 5 * Math.min(...values);
  return { ...chart, reference: { at: 1, text: "uniform sampling" } };
}

/** Distance of ticks that count samples. With more than a few the plot chooses whole numbers by itself. */
const wholeStep = (largest) => (largest <= 8 ? 1 : undefined);

function sizesByDifficulty(state) {
  const plan = state.plan;
  if (!plan || !plan.sampleSizes.length) return null;
  const { acceptRates: x, sampleSizes: y, gradNorms: shade, promptIds: labels } = plan;
  return {
    form: "points",
    x: { title: "estimated acceptance rate", kind: "percent", range: [-0.02, 1.02] },
    y: { title: "samples per prompt", kind: "count", fromZero: true, step: wholeStep(Math.max(...y)) },
    traces: [{ name: "n", colour: 0, x, y, shade, labels, shadeTitle: "norm" }],
    reference: { at: plan.meanSize, text: `mean of all prompts, ${short(plan.meanSize)}` },
    summary: `${counted(y.length, "prompt")} with ${count(Math.min(...y))} to ${count(Math.max(...y))} samples.`,
    remark: y.length < plan.numPrompts ? `Shown: ${count(y.length)} of ${count(plan.numPrompts)} prompts.` : "",
  };
}

function sizeHistogram(state) {
  const bins = state.plan?.histogram ?? [];
  if (!bins.length) return null;
  const names = bins.map((bin) => (bin.low === bin.high ? String(bin.low) : `${bin.low}–${bin.high}`));
  return {
    form: "bars",
    x: { title: "samples per prompt", kind: "count", step: wholeStep(bins.at(-1).high) },
    y: { title: "prompts", kind: "count", fromZero: true },
    traces: [
      {
        name: "prompts",
        colour: 0,
        x: bins.map((bin) => (bin.low + bin.high) / 2),
        y: bins.map((bin) => bin.numPrompts),
        names,
        width: bins[0].high - bins[0].low + 1,
      },
    ],
  };
}

/** Believed against realised acceptance; a plan of two stages has seen the pilot, and shows none. */
function reliability(state) {
  const bins = state.plan?.reliability ?? [];
  if (!bins.length) return null;
  const numJudged = bins.reduce((sum, bin) => sum + bin.numJudged, 0);
  const share = { kind: "percent", range: [-0.02, 1.02] };
  return {
    form: "lines",
    x: { title: "estimated acceptance rate", ...share },
    y: { title: "accepted share", ...share },
    traces: [
      { name: "accepted", colour: 0, x: bins.map((bin) => bin.believed), y: bins.map((bin) => bin.realised) },
      { name: "as estimated", colour: OTHER, dash: "dash", x: [0, 1], y: [0, 1] },
    ],
    remark: `${counted(numJudged, "sample")}, in steps of 10 %.`,
  };
}

/** The palette's last colour, for what has no name of its own. */
const OTHER = 9;

/** Stages in the loop's order, with their names and colours; what is short or unnamed is `other`. */
const TIMED_STAGES = {
  pilot: ["pilot sampling", 5],
  grad_norms: ["gradient norms", 3],
  plan: ["allocation", 7],
  main: ["sampling", 0],
  score: ["scoring", 1],
  train: ["training", 2],
  sync: ["weight sync", 6],
  evaluate: ["evaluation", 4],
};

function stageSeconds(state) {
  const lines = state.lines.filter((line) => line.seconds);
  if (!lines.length) return null;
  const named = Object.entries(TIMED_STAGES).map(([stage, [name, colour]]) => ({
    name,
    colour,
    x: lines.map((line) => line.iteration),
    y: lines.map((line) => line.seconds[stage] ?? 0),
  }));
  const rest = lines.map((line, at) =>
    Math.max(0, (line.seconds.total ?? 0) - named.reduce((sum, s) => sum + s.y[at], 0)),
  );
  const traces = [...named, { name: "other", colour: OTHER, x: lines.map((line) => line.iteration), y: rest }];
  return {
    form: "stack",
    x: { title: "iteration", kind: "count" },
    y: { title: "seconds", kind: "number", fromZero: true },
    hover: "%{fullData.name} %{y:,.1f} s<extra></extra>",
    traces: traces.filter((trace) => trace.y.some((seconds) => seconds > 0)),
  };
}

/** The y axis for each scale of gvm_api/figures/series.py. */
const SCALES = {
  free: { kind: "number" },
  "from zero": { kind: "number", fromZero: true },
  count: { kind: "count", fromZero: true },
  share: { kind: "percent" },
  whole: { kind: "percent", range: [0, 1] },
};

/** Series that are not solid lines in the colours' order. */
const STYLE = { tokens_per_second: { colour: 2 }, idle_learner: { colour: 2 }, reference_kl: { dash: "dot" }, reward_std: { dash: "dot" } };

/** The numbers at a path into a record, each with the names that its stars stand for; see gvm_api/figures/series.py. */
function matches(value, [first, ...rest], names = []) {
  if (first === undefined) return isNumber(value) ? [[names, value]] : [];
  if (value === null || typeof value !== "object") return [];
  if (first !== "*") return matches(value[first], rest, names);
  return Object.entries(value).flatMap(([name, inner]) => matches(inner, rest, [...names, name]));
}

/** The traces of one series of gvm_api/figures/series.py, without their places on the x axis. */
function seriesTraces({ key: path, label, needs_nonzero: needsNonzero, remark }, lines) {
  const found = new Map();
  lines.forEach((line, at) => {
    for (const [names, value] of matches(line, path.split("."))) {
      const name = label.replaceAll("{}", () => names.shift());
      if (!found.has(name)) found.set(name, new Array(lines.length).fill(null));
      found.get(name)[at] = value;
    }
  });
  const traces = [...found].map(([name, y]) => ({ name, y, remark, ...STYLE[path] }));
  return traces.filter(({ y }) => !needsNonzero || y.some(Boolean));
}

/** A chart of gvm_api/figures/series.py. Those on learning and health follow their values, so that changes can be seen. */
function plain({ section, unit, scale, needs, is_stacked: isStacked, is_of_evaluations: isOfEvaluations, is_of_rewards: isOfRewards, series }, state) {
  if (needs && !state.facts.traits.includes(needs)) return null;
  const since = isOfRewards ? codeChange(state) : 0;
  const lines = (isOfEvaluations ? evaluated(state) : trained(state)).filter((line) => line.iteration >= since);
  const changed = since ? [`The code of the reward or the environment was changed before iteration ${count(since)}.`] : [];
  const by = section === "convergence" ? BY[state.by] : BY.iteration;
  const x = lines.map(by.read);
  const traces = series
    .flatMap((each) => seriesTraces(each, lines))
    .map((trace, at) => ({ colour: at % OTHER, dash: at < OTHER ? undefined : "dash", x, ...trace }));
  if (!traces.length) return null;
  const sums = x.map((_, at) => traces.reduce((sum, trace) => sum + (trace.y[at] ?? 0), 0));
  const shares = (trace) => ({ ...trace, y: trace.y.map((value, at) => divided(value ?? 0, sums[at])) });
  const parts = traces.filter((trace) => trace.y.some(Boolean)).map((trace) => (scale === "whole" ? shares(trace) : trace));
  if (isStacked && !parts.length) return null;
  return {
    form: isStacked ? "stack" : "lines",
    x: { title: by.title, kind: by.kind },
    y: { title: unit, ...SCALES[scale], ...(["convergence", "health"].includes(section) && { fromZero: false }) },
    traces: isStacked ? parts : traces,
    hasLegend: isStacked || series.some((each) => each.key.includes("*")),
    remark: [...traces.flatMap((trace) => trace.remark || []), ...changed].join(" "),
  };
}
