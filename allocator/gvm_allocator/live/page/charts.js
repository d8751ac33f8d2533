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
    this.isTable = false;
    this.toggle = make("button", { type: "button", class: "quiet", "aria-controls": `${id}-table` });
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

  turn() {
    this.isTable = !this.isTable;
    this.toggle.firstChild.textContent = this.isTable ? "Show as plot" : "Show as table";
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
  const [writeX, writeY] = [WRITE[content.x.kind], content.y.isScore ? score : WRITE[content.y.kind]];
  if (content.form === "points") {
    const { x, y, shade, labels } = content.traces[0];
    const rows = y.map((size, at) => [labels[at], writeX(x[at]), writeY(size), short(shade[at])]);
    return { head: ["prompt", "estimated share of high rewards", "samples", "gradient norm"], rows: rows.reverse() };
  }
  const places = [...new Set(content.traces.flatMap((trace) => trace.x))].sort((a, b) => a - b);
  const column = (name, traces, field, write) => {
    const values = new Map(traces.flatMap((trace) => trace.x.map((place, at) => [place, trace[field]?.[at]])));
    return { name, cells: places.map((place) => write(values.get(place), place)) };
  };
  const interval = (ends) => (ends ? `${writeY(ends[0])} to ${writeY(ends[1])}` : DASH);
  const { traces } = content;
  const columns = [
    column(content.x.title, traces, "names", (name, place) => name ?? writeX(place)),
    ...(traces[0].iterations ? [column("iteration", traces, "iterations", count)] : []),
    ...traces.flatMap((trace) => [
      column(traces.length > 1 ? trace.name : content.y.title, [trace], "y", (value) => writeY(value)),
      ...(trace.band?.some(Boolean) ? [column("95 % interval", [trace], "band", interval)] : []),
    ]),
  ];
  return { head: columns.map(({ name }) => name), rows: places.map((_, at) => columns.map(({ cells }) => cells[at])) };
}
