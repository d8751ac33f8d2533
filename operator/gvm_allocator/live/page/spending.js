/* Where the cost went, and what the run decided about its levers. The names of the parts are COST_PARTS. */

function showSpending(state) {
  const newest = last(trained(state));
  const cost = newest.cost_total;
  const whole = Object.keys(COST_PARTS).reduce((sum, part) => sum + (cost?.[part] ?? 0), 0);
  byId("spending").hidden = !trained(state).length || (Boolean(cost) && !whole);
  const parts = Object.entries(COST_PARTS)
    .map(([part, name], colour) => ({ name, colour, share: divided(cost?.[part], whole) }))
    .filter(({ share }) => share > 0);
  say("spending-basis", cost ? basisText(whole, newest.prices) : "Unknown: an earlier release started this run.");
  byId("spending-bar").replaceChildren(...parts.map((part) => coloured(make("span"), part)));
  byId("spending-parts").replaceChildren(
    ...parts.map((part) => coloured(make("li", {}, make("strong", {}, percent(part.share)), ` ${part.name}`), part)),
  );
  byId("decisions").replaceChildren(
    ...Object.entries(newest.decisions ?? {}).map(([lever, { value, reason }]) =>
      make("li", {}, `${words(lever)} ${isNumber(value) ? COUNT.format(value) : (value ?? DASH)}${reason ? `: ${reason}` : ""}`),
    ),
  );
}

const basisText = (whole, prices) =>
  `${compact(whole)} so far; a generated token counts 1, a prefilled one ${short(prices?.prefilled)} and a trained ` +
  `one ${short(prices?.trained)}`;

/** Through the element's style object, because the page's policy allows no style attributes. */
function coloured(element, { colour, share }) {
  element.style.setProperty("--part", `var(--series-${colour})`);
  if (element.tagName === "SPAN") element.style.flexGrow = String(share);
  return element;
}

function noGradientNumber(lines) {
  const work = last(lines).work_total;
  return {
    name: "No gradient",
    value: work ? percent(divided(work.without_gradient ?? 0, work.generated)) : "unknown",
    more: "of all generated tokens",
    curve: lines.map(key("no_gradient_token_fraction")),
  };
}
