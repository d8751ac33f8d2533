/* The charts in the page: where they stand, their names for screen readers, and their data as tables. */

const MOST_ROWS = 500;
const CONFIG = { displayModeBar: false, showTips: false, doubleClick: false };
const WRITE = { percent: (value) => percent(value), number: short, count };

/** A chart's place in the page; it is filled by `draw`. */
class Chart {
  constructor(definition) {
    this.definition = definition;
    const { on_page: id, title, caption } = definition;
    this.plot = make("div", { class: "plot", id: `${id}-plot`, role: "img" });
    this.table = make("div", { id: `${id}-table`, hidden: true });
    this.toggle = make("button", {
      type: "button",
      class: "quiet",
      "aria-pressed": "false",
      "aria-controls": `${id}-table`,
    });
    this.toggle.append("Show as table", make("span", { class: "unseen" }, `: ${title}`));
    this.toggle.addEventListener("click", () => this.turn());
    this.remark = make("span", {});
    this.element = make(
      "figure",
      { class: "card chart", id: `${id}-chart`, "aria-labelledby": `${id}-name`, hidden: true },
      make("div", { class: "chart-head" }, make("h3", { id: `${id}-name` }, title), this.toggle),
      make("figcaption", {}, `${caption} `, this.remark),
      this.plot,
      this.table,
    );
    document.querySelector(`#${definition.section} .charts`).append(this.element);
    new ResizeObserver(() => this.fit()).observe(this.plot);
  }

  get isTable() {
    return this.toggle.getAttribute("aria-pressed") === "true";
  }

  turn() {
    this.toggle.setAttribute("aria-pressed", String(!this.isTable));
    this.draw();
  }

  /** Take new data; null hides the chart. It is drawn by `draw`, once all charts of its row have their places. */
  take(content) {
    this.content = content;
    this.element.hidden = !content;
  }

  draw() {
    if (!this.content) return;
    this.remark.textContent = this.content.remark ?? "";
    this.plot.hidden = this.isTable;
    this.table.hidden = !this.isTable;
    if (this.isTable) this.showTable();
    else this.showPlot();
  }

  showPlot() {
    this.plot.setAttribute(
      "aria-label",
      `${this.definition.title}. ${this.content.summary ?? summaryOf(this.content)}`,
    );
    const colours = readColours();
    this.width = this.plot.clientWidth;
    Plotly.react(this.plot, tracesOf(this.content, colours), layoutOf(this.content, colours), CONFIG);
  }

  /** The plot follows its place: the window, or a neighbour that came or went. */
  fit() {
    const isDrawn = this.width !== undefined && !this.plot.hidden && this.plot.clientWidth > 0;
    if (!isDrawn || this.plot.clientWidth === this.width) return;
    this.width = this.plot.clientWidth;
    Plotly.Plots.resize(this.plot);
  }

  showTable() {
    const { head, rows } = tableOf(this.content);
    const place = this.table.querySelector(".scroll");
    const [top, left] = [place?.scrollTop ?? 0, place?.scrollLeft ?? 0];
    const hasFocus = place !== null && place === document.activeElement;
    const made = makeTable(this.definition.title, head, rows.slice(-MOST_ROWS));
    const note =
      rows.length > MOST_ROWS
        ? [make("p", { class: "muted" }, `The last ${MOST_ROWS} of ${count(rows.length)} rows.`)]
        : [];
    this.table.replaceChildren(made, ...note);
    made.scrollTo(left, top);
    if (hasFocus) made.focus();
  }
}

/** First and last of each trace, in words. */
function summaryOf(content) {
  const write = WRITE[content.y.kind];
  const parts = content.traces.map(({ name, y }) => {
    const known = y.filter(isNumber);
    return `${name}: from ${write(known[0])} to ${write(known[known.length - 1])}`;
  });
  return `${parts.join("; ")}; ${content.y.title} by ${content.x.title}.`;
}

/** The same data in rows: one a place on the x axis, or one a point. */
function tableOf(content) {
  const [writeX, writeY] = [WRITE[content.x.kind], WRITE[content.y.kind]];
  if (content.form === "points") {
    const { x, y, shade, labels } = content.traces[0];
    const rows = y.map((size, at) => [labels[at], writeX(x[at]), writeY(size), short(shade[at])]);
    return { head: ["prompt", "estimated share of high rewards", "samples", "gradient norm"], rows: rows.reverse() };
  }
  const places = [...new Set(content.traces.flatMap((trace) => trace.x))].sort((a, b) => a - b);
  const byPlace = content.traces.map((trace) => new Map(trace.x.map((place, at) => [place, trace.y[at]])));
  const nameOf =
    content.form === "bars" ? new Map(content.traces[0].x.map((x, at) => [x, content.traces[0].names[at]])) : null;
  const names = content.traces.map((trace) => (content.traces.length > 1 ? trace.name : content.y.title));
  const rows = places.map((x) => [nameOf?.get(x) ?? writeX(x), ...byPlace.map((values) => writeY(values.get(x)))]);
  return { head: [content.x.title, ...names], rows };
}
