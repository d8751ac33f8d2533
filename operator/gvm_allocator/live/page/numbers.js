/* The headline numbers: a card each, with its course as a small curve. */

function showNumbers(state) {
  const cards = numbers(state).map(({ name, value, more, caveat, curve }) =>
    make(
      "div",
      { class: "card number" },
      make("dt", {}, name),
      make("dd", { class: "value" }, value),
      more ? make("dd", { class: "muted" }, more) : null,
      caveat ? make("dd", { class: "muted" }, caveat) : null,
      curve ? makeSparkline(curve) : null,
    ),
  );
  byId("numbers").replaceChildren(...cards);
}

/** Name, value, a remark and the course of each; what was not measured has no card, or a dash. */
function numbers(state) {
  const lines = trained(state);
  const accuracies = evaluationSets(state)
    .slice(0, 2)
    .map((name) => accuracyNumber(state, name));
  if (!lines.length) return accuracies;
  return [...accuracies, noGradientNumber(lines), acceptNumber(lines), ...speedNumbers(lines), ratioNumber(lines)];
}

function accuracyNumber(state, name) {
  const curve = evaluated(state)
    .map((line) => line.eval[name]?.accuracy)
    .filter(isNumber);
  const newest = curve[curve.length - 1];
  const once = evaluated(state)[0].iteration === 0 ? "before training" : "measured once";
  const more = curve.length > 1 ? `from ${percent(curve[0])}: ${points(newest - curve[0])}` : once;
  return { name: `Accuracy, ${name}`, value: percent(newest), more, curve };
}

function acceptNumber(lines) {
  return {
    name: "Accept rate",
    value: percent(last(lines).accept_rate),
    more: "of the last iteration’s samples",
    curve: lines.map(key("accept_rate")),
  };
}

/** As realised. A prediction is only a remark, also where nothing was measured. */
function ratioNumber(lines) {
  const curve = lines.map((_, at) => ratioAt(lines, at, "realised"));
  const [realised, predicted] = [curve.at(-1), ratioAt(lines, lines.length - 1, "predicted")];
  const of = lines.length > 1 ? `last ${Math.min(RECENT, lines.length)} iterations` : "last iteration";
  const foretold = isNumber(predicted) ? `; predicted ${predicted.toFixed(2)}` : "";
  const skips = lines.some((line) => isNumber(line.num_sampled) && line.num_sampled < line.num_prompts);
  // Two stages have no price, and their estimate is biased low.
  const bias = isNumber(last(lines).price) ? "" : "Uniform sampling itself measures 0.8 to 0.9, or less.";
  if (!isNumber(realised)) return { name: "Variance ratio", value: DASH, more: `not measured${foretold}` };
  return {
    name: "Variance ratio",
    value: realised.toFixed(2),
    more: `to uniform sampling, ${of}${foretold}`,
    caveat: skips ? "Skipping prompts can lower it without any gain, so judge by accuracy." : bias,
    curve,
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
