/* A chart's data as plotly.js draws it, in the page's colours. Pure but for reading the colours. */

const MOST_BARS = 120;
const MOST_MARKERS = 60;
const FORMATS = { percent: ",.1%", number: ",.3~g", count: ",d" };
const TICKS = { percent: ".1~%", number: "~g", count: ",~s" };

/** The page's colours, as the style sheet has them for light or dark. */
function readColours() {
  const style = getComputedStyle(document.documentElement);
  const read = (name) => style.getPropertyValue(name).trim();
  return {
    series: [...Array.from({ length: NUM_COLOURS }, (_, at) => read(`--series-${at}`)), read("--other")],
    ink: read("--ink"),
    muted: read("--muted"),
    grid: read("--grid"),
    card: read("--card"),
    shades: ["--shade-low", "--shade-middle", "--shade-high"].map((name, at) => [at / 2, read(name)]),
    font: style.fontFamily,
  };
}

function tracesOf(content, colours) {
  const makers = { lines: lineTrace, points: pointTrace, bars: barTrace, stack: stackTrace };
  const bands = content.traces.filter((trace) => trace.band).map((trace) => bandTrace(trace, colours));
  const drawn = [...content.traces.map((trace) => makers[content.form](trace, content, colours)), ...bands];
  return content.reference ? [...drawn, referenceTrace(content, colours)] : drawn;
}

/** Text for plotly.js, which takes some HTML for its own: as it is written, and no more. */
const literal = (text) => String(text).replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");

/** A dashed level across the plot, named in the legend, where nothing can cover its name. */
function referenceTrace({ reference, traces, x }, colours) {
  const places = traces.flatMap((trace) => trace.x).filter(isNumber);
  return {
    type: "scatter",
    mode: "lines",
    name: reference.text,
    x: x.range ?? [Math.min(...places), Math.max(...places)],
    y: [reference.at, reference.at],
    line: { color: colours.ink, width: 1, dash: "dash" },
    hoverinfo: "skip",
  };
}

/** A curve's intervals as one outline: along their lower ends, and back along the upper ones. */
function bandTrace({ x, band, colour }, colours) {
  const known = x.map((place, at) => [place, band[at]]).filter(([, ends]) => ends);
  const outline = [...known.map(([place, [low]]) => [place, low]), ...known.reverse().map(([place, [, high]]) => [place, high])];
  return {
    type: "scatter",
    mode: "lines",
    x: outline.map(([place]) => place),
    y: outline.map(([, end]) => end),
    fill: "toself",
    fillcolor: colours.series.at(colour),
    line: { color: colours.series.at(colour), width: known.length > 1 ? 0 : 8 },
    opacity: 0.16,
    showlegend: false,
    hoverinfo: "skip",
  };
}

const hover = (content) => `%{fullData.name} %{y:${FORMATS[content.y.kind]}}<extra></extra>`;

function lineTrace(trace, content, colours) {
  const colour = colours.series.at(trace.colour);
  return {
    type: "scatter",
    mode: trace.x.length <= MOST_MARKERS ? "lines+markers" : "lines",
    name: literal(trace.name),
    x: trace.x,
    y: trace.y,
    connectgaps: true,
    line: { color: colour, width: 2, dash: trace.dash },
    marker: { color: colour, size: 5 },
    hovertemplate: hover(content),
  };
}

/** Shades go by the logarithm: norms spread over decades. */
function pointTrace(trace, content, colours) {
  const positive = trace.shade.filter((shade) => shade > 0);
  const [low, high] = [Math.min(...positive), Math.max(...positive)];
  return {
    type: "scatter",
    mode: "markers",
    name: literal(trace.name),
    showlegend: false,
    x: trace.x,
    y: trace.y,
    customdata: trace.shade.map((shade, at) => [literal(trace.labels[at]), short(shade)]),
    hovertemplate: "%{customdata[0]}<br>%{x:.1%} · %{y:,d} samples · gradient norm %{customdata[1]}<extra></extra>",
    marker: {
      size: 7,
      opacity: 0.8,
      line: { width: 0.5, color: colours.card },
      ...(low < high
        ? {
            color: trace.shade.map((shade) => Math.log10(Math.max(shade ?? low, low))),
            colorscale: colours.shades,
            showscale: true,
            colorbar: colourBar(trace.shadeTitle, low, high, colours),
          }
        : { color: colours.series.at(trace.colour) }),
    },
  };
}

function colourBar(title, low, high, colours) {
  const ticks = roundValues(low, high);
  return {
    title: { text: title, side: "top", font: { size: 11, color: colours.muted } },
    thickness: 8,
    outlinewidth: 0,
    tickfont: { size: 10, color: colours.muted },
    tickvals: ticks.map(Math.log10),
    ticktext: ticks.map(short),
    x: 1.01,
    xpad: 4,
  };
}

/** 1, 2, 5, 10, 20, … from low to high, or the powers of ten only. */
function roundValues(low, high, steps = Math.log10(high / low) > 2 ? [1] : [1, 2, 5]) {
  const decades = Array.from({ length: 25 }, (_, at) => 10 ** (at - 12));
  return decades
    .flatMap((decade) => steps.map((step) => step * decade))
    .filter((value) => value >= low && value <= high);
}

function barTrace(trace, content, colours) {
  return {
    type: "bar",
    name: literal(trace.name),
    x: trace.x,
    y: trace.y,
    width: trace.width * 0.9,
    customdata: trace.names,
    marker: { color: colours.series.at(trace.colour) },
    hovertemplate: `${content.x.title} %{customdata}: %{y:,d} ${content.y.title}<extra></extra>`,
  };
}

/** Bars while they can be told apart, areas beyond. */
function stackTrace(trace, content, colours) {
  const colour = colours.series.at(trace.colour);
  const common = {
    name: literal(trace.name),
    x: trace.x,
    y: trace.y,
    hovertemplate: hover(content),
  };
  if (trace.x.length <= MOST_BARS) return { ...common, type: "bar", marker: { color: colour } };
  return {
    ...common,
    type: "scatter",
    mode: "lines",
    stackgroup: "stages",
    line: { width: 0, color: colour },
    fillcolor: colour,
  };
}

/** What an axis needs if its values are close together or all the same, where Plotly would show −1 to 1. */
function near(values, { kind, range, isLog }, margin) {
  const known = values.filter(isNumber);
  const [low, high] = [Math.min(...known), Math.max(...known)];
  if (range || isLog || !known.length) return {};
  const step = kind === "count" && high - low < 7 ? { step: 1 } : {};
  if (low < high) return step;
  const around = [low - margin, high + margin];
  return { ...step, range: kind === "percent" ? around.map((value) => Math.min(1, Math.max(0, value))) : around };
}

function layoutOf(content, colours) {
  const isCurve = content.form === "lines";
  const valuesOf = (name) => (isCurve ? content.traces.flatMap((trace) => trace[name]) : []);
  const x = { ...content.x, ...near(valuesOf("x"), content.x, 0.5) };
  const heights = [...valuesOf("y"), ...valuesOf("band").flat()];
  const y = content.y.kind === "percent" ? { ...content.y, ...near(heights, content.y, 0.05) } : content.y;
  const font = { family: colours.font, size: 12, color: colours.muted };
  const hasLegend = content.hasLegend || content.traces.length > 1 || content.reference !== undefined;
  return {
    font,
    autosize: true,
    paper_bgcolor: "rgba(0,0,0,0)",
    plot_bgcolor: "rgba(0,0,0,0)",
    margin: { l: 8, r: 8, t: hasLegend ? 8 : 10, b: 8 },
    dragmode: false,
    hovermode: content.form === "points" || content.form === "bars" ? "closest" : "x unified",
    hoverlabel: { bgcolor: colours.card, bordercolor: colours.grid, font: { ...font, color: colours.ink } },
    showlegend: hasLegend,
    legend: {
      orientation: "h",
      x: 0,
      y: 1.02,
      yanchor: "bottom",
      traceorder: "normal",
      font: { ...font, color: colours.ink },
    },
    barmode: "stack",
    bargap: 0.15,
    xaxis: axis(x, colours, { showgrid: false, hoverformat: FORMATS[content.x.kind] }),
    yaxis: axis(y, colours, {}),
  };
}

function axis({ title, kind, range, fromZero, isLog, isNarrow, step }, colours, more) {
  const digits = isNarrow ? [1, 2, 3, 4, 5, 6, 7, 8, 9] : [1, 2, 5];
  const ticks = isLog ? { type: "log", tickvals: roundValues(1e-6, 1e6, digits), tickformat: "~g" } : { nticks: 7 };
  return {
    title: { text: title, standoff: 8, font: { size: 12, color: colours.muted } },
    automargin: true,
    fixedrange: true,
    tickformat: TICKS[kind],
    gridcolor: colours.grid,
    linecolor: colours.grid,
    tickfont: { size: 11, color: colours.muted },
    zeroline: false,
    rangemode: fromZero ? "tozero" : "normal",
    ...ticks,
    ...(step ? { dtick: step } : {}),
    ...(range ? { range, autorange: false } : {}),
    ...more,
  };
}
