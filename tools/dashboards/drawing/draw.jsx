// Turns Prometheus' answers into data frames as Grafana's data source does, and draws the panels. See __init__.py.
import React from "react";
import { createRoot } from "react-dom/client";
import { lastValueFrom } from "rxjs";

// Their ES modules lack a part of the table.
const grafana = require("@grafana/data");
const ui = require("@grafana/ui");

const COLUMNS = 24;
const ROW_PIXELS = 38;
const GAP_PIXELS = 8;
const GRAPHS = ["timeseries", "trend"];
const theme = grafana.createTheme();
const unchanged = (value) => value;

/** The application fills these registries. Its default thresholds are green, and red from 80. */
function register() {
  const transformers = new Map(Object.values(grafana.standardTransformers).map((each) => [each.id, each]));
  grafana.standardTransformersRegistry.setInit(() =>
    [...transformers].map(([id, transformation]) => ({ id, name: id, transformation: async () => transformation })),
  );
  const steps = [{ value: -Infinity, color: "green" }, { value: 80, color: "red" }];
  const defaults = { thresholds: { mode: "absolute", steps } };
  const ids = ["unit", "min", "max", "decimals", "displayName", "color", "noValue", "mappings", "thresholds"];
  grafana.standardFieldConfigEditorRegistry.setInit(() =>
    ids.map((id) => ({ id, path: id, name: id, process: unchanged, shouldApply: () => true, defaultValue: defaults[id] })),
  );
}

const number = (text) => Number(text.replace("Inf", "Infinity"));

function tableFrames({ refId }, answer, isAlone) {
  const labels = [...new Set(answer.flatMap(({ metric }) => Object.keys(metric)))].sort();
  const fields = [
    { name: "Time", type: "time", values: answer.map(({ value }) => 1000 * value[0]) },
    ...labels.map((name) => ({ name, type: "string", values: answer.map(({ metric }) => metric[name] ?? "") })),
    { name: isAlone ? "Value" : `Value #${refId}`, type: "number", values: answer.map(({ value }) => number(value[1])) },
  ];
  return answer.length ? [grafana.toDataFrame({ refId, fields })] : [];
}

function seriesFrames({ refId, legendFormat, expr }, answer, times) {
  return answer.map(({ metric, value, values = [value] }) => {
    const automatic = Object.keys(metric).length ? undefined : expr;
    const displayNameFromDS = legendFormat === "__auto" ? automatic : grafana.renderLegendFormat(legendFormat, metric);
    const fields = [
      { name: "Time", type: "time", config: { interval: times.step }, values: values.map(([time]) => 1000 * time) },
      { name: "Value", type: "number", labels: metric, config: { displayNameFromDS }, values: values.map(([, text]) => number(text)) },
    ];
    return grafana.toDataFrame({ refId, fields });
  });
}

/** The panel with its data, transformed and with its overrides applied. */
async function withData(panel, times) {
  const plugin = new grafana.PanelPlugin(null).useFieldConfig({
    useCustomConfig: (builder) => builder.addCustomEditor({ id: "axisLabel", path: "axisLabel", name: "axisLabel", process: unchanged, shouldApply: () => true }),
  });
  const { fieldConfig } = grafana.getPanelOptionsWithDefaults({ plugin, currentOptions: panel.options, currentFieldConfig: structuredClone(panel.fieldConfig) });
  if (panel.type === "timeseries") fieldConfig.defaults.color ??= { mode: "palette-classic" };
  const frames = panel.targets.flatMap((target, index) =>
    target.format === "table"
      ? tableFrames(target, panel.answers[index], panel.targets.length === 1)
      : seriesFrames(target, panel.answers[index], times),
  );
  const transformed = await lastValueFrom(grafana.transformDataFrame(panel.transformations ?? [], frames));
  const { fieldConfigRegistry } = plugin;
  const data = grafana.applyFieldOverrides({ data: transformed, fieldConfig, theme, timeZone: "utc", replaceVariables: unchanged, fieldConfigRegistry });
  for (const { config } of data.flatMap(({ fields }) => fields)) {
    config.custom = { drawStyle: "line", ...panel.fieldConfig.defaults.custom, ...config.custom };
  }
  return { ...panel, data, fieldConfig };
}

function Numbers({ panel: { type, options, data, fieldConfig }, size }) {
  const values = () => grafana.getFieldDisplayValues({ data, fieldConfig, theme, reduceOptions: options.reduceOptions, replaceVariables: unchanged });
  const one = ({ value, ...place }) =>
    type === "stat" ? (
      <ui.BigValue {...options} {...place} value={value.display} theme={theme} />
    ) : (
      <ui.BarGauge {...options} {...place} value={value.display} field={value.field} theme={theme} itemSpacing={2} showUnfilled />
    );
  return (
    <ui.VizRepeater
      {...size}
      source={data}
      renderCounter={0}
      getValues={values}
      renderValue={one}
      getAlignmentFactors={grafana.getDisplayValueAlignmentFactors}
      autoGrid={type === "stat"}
      orientation={options.orientation}
      itemSpacing={3}
    />
  );
}

/** A trend is a time series whose x-axis is the first numeric field. */
function Graph({ panel: { type, options, data }, size, times }) {
  const range = { from: grafana.dateTime(times.from), to: grafana.dateTime(times.to) };
  const matchers = { x: grafana.fieldMatchers.get("first").get(), y: grafana.fieldMatchers.get("numeric").get() };
  const fields = type === "trend" ? matchers : undefined;
  return <ui.TimeSeries {...size} frames={data} fields={fields} structureRev={1} timeRange={{ ...range, raw: range }} timeZone="utc" legend={options.legend} options={options} />;
}

function Content(props) {
  const { type, options, data, fieldConfig } = props.panel;
  const note = (text) => <p style={{ margin: 40, textAlign: "center", opacity: 0.7 }}>{text}</p>;
  if (options.reduceOptions) return <Numbers {...props} />;
  if (!data.length) return note(fieldConfig.defaults.noValue);
  if (type === "table") return <ui.Table {...props.size} data={data[0]} />;
  return GRAPHS.includes(type) ? <Graph {...props} /> : note(`Only Grafana's application draws a ${type}.`);
}

function Panel({ panel, times }) {
  const { x, y, w, h } = panel.gridPos;
  const column = (innerWidth - GAP_PIXELS) / COLUMNS;
  const place = { position: "absolute", left: x * column + GAP_PIXELS, top: y * ROW_PIXELS + GAP_PIXELS };
  if (panel.type === "row") return <h5 style={place}>{panel.collapsed ? "▸" : "▾"} {panel.title}</h5>;
  return (
    <div style={place} className={GRAPHS.includes(panel.type) && panel.data.length ? "graph" : ""}>
      <ui.PanelChrome title={panel.title} width={w * column - GAP_PIXELS} height={h * ROW_PIXELS - GAP_PIXELS}>
        {(width, height) => <Content panel={panel} size={{ width, height }} times={times} />}
      </ui.PanelChrome>
    </div>
  );
}

function shownFields({ data }) {
  const named = (frame) => frame.fields.map((field) => [grafana.getFieldDisplayName(field, frame, data), field.values]);
  return Object.fromEntries(data.flatMap(named).filter(([name]) => name !== "Time"));
}

window.draw = async (described, times) => {
  register();
  const panels = await Promise.all(described.map((panel) => (panel.type === "row" ? panel : withData(panel, times))));
  const height = ROW_PIXELS * Math.max(...panels.map(({ gridPos }) => gridPos.y + gridPos.h)) + GAP_PIXELS;
  createRoot(document.getElementById("root")).render(
    <ui.ThemeContext.Provider value={theme}>
      <ui.GlobalStyles />
      <div id="board" style={{ height }}>
        {panels.map((panel) => <Panel key={panel.id} panel={panel} times={times} />)}
      </div>
    </ui.ThemeContext.Provider>,
  );
  return Object.fromEntries(panels.filter(({ data }) => data).map((panel) => [panel.title, shownFields(panel)]));
};

window.isDrawn = () =>
  document.getElementById("board") !== null && [...document.querySelectorAll(".graph")].every((graph) => graph.querySelector("canvas"));
