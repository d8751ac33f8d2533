/* Where the cost went, and what the run decided by itself. The names of the parts are COST_PARTS. */

function showSpending(state) {
  const newest = last(trained(state));
  const cost = newest.cost_total;
  const whole = Object.keys(COST_PARTS).reduce((sum, part) => sum + (cost?.[part] ?? 0), 0);
  byId("spending").hidden = !trained(state).length || (Boolean(cost) && !whole);
  const parts = Object.entries(COST_PARTS)
    .map(([part, name], colour) => ({ name, colour, share: divided(cost?.[part], whole) }))
    .filter(({ share }) => share > 0);
  say("spending-basis", cost ? basisText(whole, newest.prices) : "Unknown: this run has not recorded all its costs.");
  byId("spending-bar").replaceChildren(...parts.map((part) => coloured(make("span"), part)));
  byId("spending-parts").replaceChildren(
    ...parts.map((part) => coloured(make("li", {}, make("strong", {}, percent(part.share)), ` ${part.name}`), part)),
  );
  byId("decisions").replaceChildren(...state.decisionTexts.map((text) => make("li", {}, text)));
}

const basisText = (whole, prices) =>
  `So far as much as generating ${compact(whole)} tokens. Reading a token costs ${short(prices?.prefilled)} times as ` +
  `much as generating one, and training on it ${short(prices?.trained)} times.`;

/** Through the element's style object, because the page's policy allows no style attributes. */
function coloured(element, { colour, share }) {
  element.style.setProperty("--part", `var(--series-${colour})`);
  if (element.tagName === "SPAN") element.style.flexGrow = String(share);
  return element;
}

function noGradientNumber(lines) {
  const work = last(lines).work_total;
  return {
    name: "Tokens without gradient",
    value: work ? percent(divided(work.without_gradient ?? 0, work.generated)) : "unknown",
    more: "of all generated tokens; the model learned nothing from them",
    curve: lines.map(key("no_gradient_token_fraction")),
  };
}
