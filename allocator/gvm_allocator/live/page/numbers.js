/* The headline numbers: a card each, with its course as a small curve. */

function showNumbers(state) {
  const lines = trained(state);
  showCards("numbers", numbers(state));
  showCards("allocation-numbers", lines.length ? allocationNumbers(lines, state) : []);
  showCards("speed-numbers", lines.length ? speedNumbers(lines) : []);
}

function allocationNumbers(lines, { varianceText, facts: { traits } }) {
  return [...(traits.includes("has_pilot") ? [ratioNumber(lines, varianceText)] : []), noGradientNumber(lines)];
}

function showCards(id, shown) {
  const cards = shown.map(({ name, value, more, caveat, limits, curve, isWide }) =>
    make(
      "div",
      { class: `card number${isWide ? " wide" : ""}` },
      make("dt", {}, name),
      make("dd", { class: "value" }, value),
      more ? make("dd", { class: "muted" }, more) : null,
      caveat ? make("dd", { class: "muted" }, caveat) : null,
      ...(limits ?? []).map((limit) => make("dd", { class: "muted" }, limit)),
      curve ? makeSparkline(curve) : null,
    ),
  );
  byId(id).replaceChildren(...cards);
}

/** The evaluation sets, the job's first one first. */
function evaluationSets(state) {
  const recorded = evaluated(state).flatMap((line) => Object.keys(line.eval));
  return [...new Set([...state.facts.evaluationSets.filter((name) => recorded.includes(name)), ...recorded])];
}

/** The comparable evaluations that have this field of a set's score. */
const scored = (state, name, field) =>
  evaluated(state).filter((line) => isNumber(line.eval[name]?.[field]) && isComparable(state, name, line));

/** Whether a set's mean reward differs from its accuracy. */
const isGraded = (state, name) =>
  scored(state, name, "reward_mean").some((line) => line.eval[name].reward_mean !== line.eval[name].accuracy);

const limitsOf = (state, name) => state.evaluations?.limits?.[name];

/** Name, value, a remark and the course of each; what was not measured has no card, or a dash. */
function numbers(state) {
  const lines = trained(state);
  const results = evaluationSets(state)
    .filter((name, at) => at < 2 || limitsOf(state, name))
    .flatMap((name) => [...(hasAccuracy(state, name) ? [accuracyNumber(state, name)] : []), ...(isGraded(state, name) ? [rewardNumber(state, name)] : [])]);
  if (state.progress.sft) results.push(sftNumber(state));
  if (!lines.length) return results;
  const since = codeChange(state);
  const rewarded = lines.filter((line) => line.iteration >= since);
  const leftOut = last(lines).derived.rewardCaveat;
  const cards = [
    rewarded.some((line) => isNumber(line.reward_mean_uniform))
      ? trainingNumber(rewarded, "Reward", key("reward_mean_uniform"), leftOut ?? "estimate for the whole data set")
      : trainingNumber(rewarded, "Reward", key("reward_mean"), leftOut ?? "mean of the last iteration"),
    trainingNumber(lines, "Response length", key("response_tokens_mean"), "tokens"),
    trainingNumber(lines, "Cut off", key("truncated_fraction"), "of the responses hit the length limit", percent),
  ];
  return [...results, ...cards];
}

const trainingNumber = (lines, name, read, more, write = short) => ({ name, value: write(read(last(lines))), more, curve: lines.map(read) });

const signed = (change) => points(change).replace(" points", "");

const whenMeasured = (line) => (line.iteration ? `after iteration ${count(line.iteration)}` : line.sft ? "after SFT" : "before training");

function accuracyNumber(state, name) {
  const lines = scored(state, name, "accuracy");
  const curve = lines.map((line) => line.eval[name].accuracy);
  const interval = last(lines).derived?.accuracyIntervals[name];
  const set = state.evaluations?.sets[name];
  const change = set?.change && `: ${points(set.change[0])} (${signed(set.change[1])} to ${signed(set.change[2])}), ${set.verdict}`;
  return {
    name: `Accuracy, ${name}`,
    value: percent(curve.at(-1)),
    more: interval && `95 % interval ${percent(interval[0])} to ${percent(interval[1])}`,
    caveat: whenMeasured(last(lines)) + (curve.length > 1 ? `, from ${percent(curve[0])}${lines[0].sft ? " after SFT" : ""}${change ?? ""}` : ""),
    limits: limitsOf(state, name),
    curve,
    isWide: true,
  };
}

function sftNumber({ progress: { sft }, lines }) {
  const accuracies = Object.entries({ before: sft.accuracyBefore, after: sft.accuracyAfter })
    .filter(([, accuracy]) => isNumber(accuracy))
    .map(([when, accuracy]) => `${percent(accuracy)} ${when}`);
  return {
    name: "SFT loss",
    value: short(sft.loss),
    more: `step ${count(sft.step)} of ${count(sft.maxSteps)}`,
    caveat: accuracies.length > 0 && `accuracy ${accuracies.join(", ")}`,
    curve: lines[0]?.sft?.losses ?? [],
  };
}

function rewardNumber(state, name) {
  const lines = scored(state, name, "reward_mean");
  const scores = lines.map((line) => line.eval[name]);
  const { reward_mean: mean, reward_interval: interval, reward_part: part } = last(scores);
  const change = state.evaluations?.sets[name]?.rewardChange;
  return {
    name: `Mean reward${part ? ` (only ${part})` : ""}, ${name}`,
    value: short(mean),
    more: interval && `95 % interval ${short(interval[0])} to ${short(interval[1])}`,
    caveat: whenMeasured(last(lines)) + (scores.length > 1 ? `, from ${short(scores[0].reward_mean)}${change ? `: ${change}` : ""}` : ""),
    limits: hasAccuracy(state, name) ? [] : limitsOf(state, name),
    curve: scores.map(key("reward_mean")),
    isWide: true,
  };
}

/** As realised. A prediction is only a remark, also where nothing was measured. */
function ratioNumber(lines, verdict) {
  const curve = lines.map((line) => line.derived.varianceRatios.realised);
  const [realised, predicted] = [curve.at(-1), last(lines).derived.varianceRatios.predicted];
  const of = lines.length > 1 ? `last ${Math.min(RECENT, lines.length)} iterations` : "last iteration";
  const foretold = isNumber(predicted) ? `; predicted ${predicted.toFixed(2)}` : "";
  if (!isNumber(realised)) return { name: "Variance ratio", value: DASH, more: `not measured${foretold}` };
  return {
    name: "Variance ratio",
    value: realised.toFixed(2),
    more: `${verdict}, ${of}${foretold}`,
    caveat: `${PILOT_CAVEAT[0].toUpperCase()}${PILOT_CAVEAT.slice(1)}.`,
    curve,
    isWide: true,
  };
}

function speedNumbers(lines) {
  const newest = last(lines);
  return [
    {
      name: "Samples / s",
      value: short(newest.samples_per_second),
      more: `${counted(newest.samples_total, "sample")} so far`,
      curve: lines.map(key("samples_per_second")),
    },
    {
      name: "Tokens / s",
      value: count(newest.tokens_per_second),
      more: "response tokens",
      curve: lines.map(key("tokens_per_second")),
    },
    {
      name: "Tokens so far",
      value: compact(newest.tokens_total),
      more: `${count(newest.tokens_total)} generated for training`,
      curve: lines.map(key("tokens_total")),
    },
  ];
}
