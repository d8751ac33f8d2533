/* Reads the charts that gvm_runs/display/charts.py describes from the run's lines and its newest plan. Pure.

   A chart's content is { form, x, y, traces, … }, or null if nothing was measured. A trace has a name, x, y and the
   index of its colour in the palette. Axes carry their unit in the title. */

const NUM_COLOURS = 11;
const GREY = -1;

const BY = {
  iteration: { title: "iteration", read: (line) => line.iteration, kind: "count" },
  tokens: {
    title: "response tokens generated for training",
    read: (line) => (line.iteration === 0 ? 0 : line.tokens_total),
    kind: "count",
  },
  time: { title: "minutes since the start", read: (line) => line.elapsed_seconds / 60, kind: "number" },
};

const LOST = "Not connected";

const last = (lines) => lines[lines.length - 1] ?? {};
const isOver = (state) => ["Succeeded", "Collapsed", "Failed", "Interrupted", LOST].includes(state.phase?.name);
const trained = (state) => state.lines.filter((line) => line.iteration > 0);
const evaluated = (state) => state.lines.filter((line) => Object.keys(line.eval ?? {}).length);
const key = (name) => (line) => line[name];
const divided = (value, by) => (isNumber(value) && isNumber(by) && by > 0 ? value / by : null);

/** Whether a set's score in this line has the rows and settings of its latest evaluation. */
const isComparable = (state, name, line) => !state.evaluations?.superseded?.[name]?.includes(line.iteration);

/** The evaluations with only their comparable scores. */
function comparable(state) {
  const names = new Set(evaluated(state).flatMap((line) => Object.keys(line.eval)));
  const graded = [...names].filter((name) => !hasAccuracy(state, name));
  return evaluated(state).map((line) => ({
    ...line,
    eval: Object.fromEntries(
      Object.entries(line.eval)
        .filter(([name]) => isComparable(state, name, line))
        .map(([name, score]) => [name, graded.includes(name) ? { ...score, accuracy: null } : score]),
    ),
  }));
}

/** Once a reward has turned out not to say what is correct, a set's earlier accuracies mean nothing either. */
const hasAccuracy = (state, name) => isNumber(evaluated(state).findLast((line) => line.eval[name])?.eval[name].accuracy);

/** The first iteration that was evaluated with the reward's current code, or 0 if that code never changed. */
function codeChange(state) {
  const codes = evaluated(state).flatMap((line) => Object.values(line.eval).flatMap((score) => (score?.code ? [[line.iteration, score.code]] : [])));
  return codes.findLast(([, code], at) => at > 0 && code !== codes[at - 1][1])?.[0] ?? 0;
}

/** Distance of ticks that count samples. With more than a few the plot chooses whole numbers by itself. */
const wholeStep = (largest) => (largest <= 8 ? 1 : undefined);

function sizesByDifficulty(chart, { plan }) {
  if (!plan || !plan.sampleSizes.length) return null;
  const { acceptRates: x, sampleSizes: y, gradNorms: shade, promptIds: labels } = plan;
  const selection = y.length < plan.numPrompts ? ` Shown: ${count(y.length)} of ${count(plan.numPrompts)} prompts.` : "";
  return {
    form: "points",
    x: { title: chart.x, kind: "percent", range: [-0.02, 1.02] },
    y: { title: chart.y, kind: "count", fromZero: true, step: wholeStep(Math.max(...y)) },
    traces: [{ name: "n", colour: 0, x, y, shade, labels, shadeTitle: "norm" }],
    reference: { at: plan.meanSize, text: `mean of all prompts, ${short(plan.meanSize)}` },
    summary: `${counted(y.length, "prompt")} with ${count(Math.min(...y))} to ${count(Math.max(...y))} samples.`,
    remark: `They are coloured by their gradient norm if it was measured.${selection}`,
  };
}

function sizeHistogram(chart, state) {
  const bins = state.plan?.histogram ?? [];
  if (!bins.length) return null;
  const names = bins.map((bin) => (bin.low === bin.high ? String(bin.low) : `${bin.low}–${bin.high}`));
  return {
    form: "bars",
    x: { title: chart.x, kind: "count", step: wholeStep(bins.at(-1).high) },
    y: { title: chart.y, kind: "count", fromZero: true },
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

function rewardHistogram(chart, { samples }) {
  const bins = samples?.rewardHistogram ?? [];
  if (!bins.length) return null;
  const [{ centres: x, width }, names] = [samples.rewardBars, bins.map(([name]) => name)];
  return {
    form: "bars",
    x: { title: chart.x, kind: "number" },
    y: { title: chart.y, kind: "count", fromZero: true },
    traces: [{ name: chart.y, colour: 0, x, y: bins.map(([, num]) => num), names, width }],
    summary: `${bins.map(([name, num]) => `${name}: ${counted(num, "response")}`).join("; ")}.`,
    remark: `Iteration ${count(samples.iteration)}.`,
  };
}

/** Believed against realised acceptance; a plan of two stages has seen the pilot, and shows none. */
function reliability(chart, state) {
  const bins = state.plan?.reliability ?? [];
  if (!bins.length || state.lines.at(-1)?.graded_rewards) return null;
  const numJudged = bins.reduce((sum, bin) => sum + bin.numJudged, 0);
  const share = { kind: "percent", range: [-0.02, 1.02] };
  return {
    form: "lines",
    x: { title: chart.x, ...share },
    y: { title: chart.y, ...share },
    traces: [
      { name: "accepted", colour: 0, x: bins.map((bin) => bin.believed), y: bins.map((bin) => bin.realised) },
      { name: "as estimated", colour: GREY, dash: "dash", x: [0, 1], y: [0, 1] },
    ],
    remark: `${counted(numJudged, "sample")} of the last iteration.`,
  };
}

const PLAN_CONTENT = { sizes: sizesByDifficulty, histogram: sizeHistogram, reliability };

/** The y axis for each scale of gvm_runs/display/series.py. */
const SCALES = {
  free: { kind: "number" },
  "from zero": { kind: "number", fromZero: true },
  count: { kind: "count", fromZero: true },
  percent: { kind: "percent" },
  share: { kind: "percent" },
  whole: { kind: "percent", range: [0, 1] },
  ratio: { kind: "number", isLog: true },
};

/** The numbers at a path into a record, each with the names that the path's stars stand for. */
function matches(value, [first, ...rest], names = []) {
  if (first === undefined) return isNumber(value) ? [[names, value]] : [];
  if (value === null || typeof value !== "object") return [];
  if (first !== "*") return matches(value[first], rest, names);
  return Object.entries(value).flatMap(([name, inner]) => matches(inner, rest, [...names, name]));
}

/** The value at a path into a record, with these names in place of the path's stars. */
const valueAt = (line, path, [...names] = []) =>
  path.split(".").reduce((value, step) => value?.[step === "*" ? names.shift() : step], line);

/** The traces of one series. An evaluation that lacks a set leaves no gap in that set's trace. */
function seriesTraces(chart, series, lines, by) {
  const byLabel = new Map();
  // The latest evaluation has its sets in the job's order.
  for (const line of chart.is_of_evaluations ? [...lines].reverse() : lines) {
    for (const [names, value] of matches(line, series.key.split("."))) {
      const unused = [...names];
      const label = series.label.replaceAll("{}", () => unused.shift());
      if (!byLabel.has(label)) byLabel.set(label, { names, values: new Map() });
      byLabel.get(label).values.set(line, value);
    }
  }
  const traces = [...byLabel].map(([name, { names, values }]) => {
    const shown = chart.is_of_evaluations ? [...values.keys()].reverse() : lines;
    return {
      name,
      series,
      x: shown.map(by.read),
      iterations: by === BY.iteration ? undefined : shown.map(key("iteration")),
      y: shown.map((line) => values.get(line) ?? null),
      band: series.interval ? shown.map((line) => valueAt(line, series.interval, names)) : undefined,
    };
  });
  return traces.filter(({ y }) => !series.needs_nonzero || y.some(Boolean));
}

const styled = ({ series, ...trace }, at) => ({
  ...trace,
  remark: series.remark,
  colour: series.colour ?? at % NUM_COLOURS,
  dash: series.style === "dotted" ? "dot" : at < NUM_COLOURS ? undefined : "dash",
});

/** The parts of a stack that are not always 0. On the scale `whole` they are divided by their sum. */
function stacked(traces, scale) {
  const parts = traces.filter((trace) => trace.y.some(Boolean));
  if (scale !== "whole" || !parts.length) return parts;
  const sums = parts[0].y.map((_, at) => parts.reduce((sum, part) => sum + (part.y[at] ?? 0), 0));
  return parts.map((part) => ({ ...part, y: part.y.map((value, at) => divided(value ?? 0, sums[at])) }));
}

/** Axes on learning and health follow their values, so that changes can be seen. */
function yAxis({ section, unit, scale }, traces) {
  const y = { title: unit, ...SCALES[scale], ...(["convergence", "health"].includes(section) && { fromZero: false }) };
  y.isScore = section === "convergence" && y.kind === "number";
  if (!y.isLog) return y;
  const values = traces.flatMap((trace) => trace.y).filter((value) => value > 0);
  const title = traces.length === 1 ? `${traces[0].name} ${unit}` : unit;
  return { ...y, title, isNarrow: Math.max(...values) < 5 * Math.min(...values) };
}

function seriesContent(chart, state) {
  if (chart.needs && !state.facts.traits.includes(chart.needs)) return null;
  const since = chart.is_of_rewards ? codeChange(state) : 0;
  const lines = (chart.is_of_evaluations ? comparable(state) : trained(state)).filter((line) => line.iteration >= since);
  if (chart.series[0].key.endsWith("accept_rate") && lines.some((line) => line.graded_rewards)) return null;
  if (chart.only_if && !lines.some((line) => valueAt(line, chart.only_if))) return null;
  const by = chart.section === "convergence" ? BY[state.by] : BY.iteration;
  const measured = chart.series
    .flatMap((series) => seriesTraces(chart, series, lines, by))
    .map(styled);
  const traces = chart.is_stacked ? stacked(measured, chart.scale) : measured;
  if (!traces.length) return null;
  const changed = since ? [`The code of the reward or the environment was changed before iteration ${count(since)}.`] : [];
  return {
    form: chart.is_stacked ? "stack" : "lines",
    x: { title: by.title, kind: by.kind },
    y: yAxis(chart, traces),
    traces,
    reference: chart.reference ? { at: 1, text: chart.reference } : undefined,
    hasLegend: chart.is_stacked || chart.series.some((series) => series.key.includes("*")),
    remark: [...traces.flatMap((trace) => trace.remark || []), ...changed].join(" "),
  };
}
