// Sparklines, state lanes, and the charts of a service's page.

/** @import { Lane, Traffic } from "./views" */
/** @import UPlot from "uplot" */

import { byId, element } from "./dom.js";
import { duration, number } from "./format.js";

const { uPlot } = /** @type {{ uPlot: typeof UPlot }} */ (/** @type {unknown} */ (globalThis));

const KINDS = /** @type {const} */ (["succeeded", "failed", "rejected"]);

const SVG = "http://www.w3.org/2000/svg";

/** The period of a service's page. */
const PERIOD_MS = 300000;

/**
 * Stacked bars of succeeded, failed and rejected calls.
 * @param {Traffic} traffic
 */
export function sparkline(traffic) {
  const totals = traffic.succeeded.map((_, step) => KINDS.reduce((sum, kind) => sum + traffic[kind][step], 0));
  const highest = Math.max(1, ...totals);
  const svg = document.createElementNS(SVG, "svg");
  const counts = KINDS.map((kind) => `${number(traffic[kind].reduce((sum, calls) => sum + calls, 0))} ${kind}`);
  const title = document.createElementNS(SVG, "title");
  title.textContent = `${counts.join(", ")} in ${duration(totals.length * traffic.step_ms)}`;
  svg.append(title);
  const attributes = { class: "sparkline", role: "img", viewBox: `0 0 ${totals.length} 1`, preserveAspectRatio: "none" };
  Object.entries(attributes).forEach(([name, value]) => svg.setAttribute(name, value));
  const tops = totals.map(() => 1);
  for (const kind of KINDS) {
    const bars = traffic[kind].map((calls, step) => {
      tops[step] -= calls / highest;
      return calls > 0 ? `M${step} ${tops[step]}h.85v${calls / highest}h-.85z` : "";
    });
    const path = document.createElementNS(SVG, "path");
    path.setAttribute("class", kind);
    path.setAttribute("d", bars.join(""));
    svg.append(path);
  }
  return svg;
}

/**
 * A host's states over the last five minutes, and above them the periods in which a limit rejected calls.
 * @param {Lane} host
 * @param {number} nowMs
 */
export function lane({ states, rejections = [] }, nowMs) {
  const spans = states.map(({ ago_ms, state }, index) => {
    const kind = ["closed", "open", "half_open", "ramping"].includes(state) ? state : "override";
    return span(kind, ago_ms, states[index + 1]?.ago_ms ?? 0, `${state.replace("_", "-")} from ${duration(ago_ms)} ago`);
  });
  const limits = rejections
    .filter(({ is_limit, last_ms }) => is_limit && nowMs - last_ms < PERIOD_MS)
    .map(({ code, calls, first_ms, last_ms, is_ongoing }) => {
      const kind = code === "drill" ? "override" : "limited";
      return span(kind, nowMs - first_ms, is_ongoing ? 0 : nowMs - last_ms, `${number(calls)} rejected: ${code}`);
    });
  return element("div.lane", ...spans, ...limits);
}

/**
 * @param {string} kind
 * @param {number} fromAgoMs
 * @param {number} toAgoMs
 * @param {string} title
 */
function span(kind, fromAgoMs, toAgoMs, title) {
  const [from, to] = [fromAgoMs, toAgoMs].map((ms) => Math.min(Math.max(ms, 0), PERIOD_MS));
  const made = element(`span.${kind}`);
  made.style.right = `${(to / PERIOD_MS) * 100}%`;
  made.style.width = `${((from - to) / PERIOD_MS) * 100}%`;
  made.title = title;
  return made;
}

/**
 * Creates a chart, and returns the function that draws its data.
 * @param {string} id
 * @param {{ label: string, colour: string, dash?: number[] }[]} lines Each colour names a variable of the style sheet.
 * @param {(value: number) => string} format
 * @returns {(traffic: Traffic, values: (number | null)[][]) => void}
 */
export function chart(id, lines, format) {
  const parent = byId(id);
  const variable = (/** @type {string} */ name) => () => getComputedStyle(parent).getPropertyValue(`--${name}`);
  const axis = { stroke: variable("quiet"), grid: { stroke: variable("line"), width: 1 }, ticks: { show: false } };
  const clock = (/** @type {number} */ s) => new Date(s * 1000).toLocaleTimeString(undefined, { hourCycle: "h23" });
  const size = () => ({ width: parent.clientWidth, height: 170 });
  /** @type {UPlot.Series[]} */
  const series = lines.map(({ label, colour, dash }) => ({
    label,
    dash,
    stroke: variable(colour),
    width: 2,
    value: (_, value) => (value === null ? "–" : format(value)),
  }));
  /** @type {UPlot.Options} */
  const options = {
    ...size(),
    cursor: { drag: { x: false }, sync: { key: "service" } },
    series: [{ label: "time", value: (_, s) => (s === null ? "–" : clock(s)) }, ...series],
    scales: { y: { range: (_, __, highest) => [0, (highest || 1) * 1.1] } },
    axes: [
      { ...axis, size: 24, space: 70, values: (_, times) => times.map(clock) },
      { ...axis, size: 60, values: (_, values) => values.map(format) },
    ],
  };
  const plot = new uPlot(options, [[], ...lines.map(() => [])], parent);
  new ResizeObserver(() => plot.setSize(size())).observe(parent);
  return ({ until_ms, step_ms, succeeded }, values) => {
    const times = succeeded.map((_, step) => (until_ms - (succeeded.length - 1 - step) * step_ms) / 1000);
    plot.setData([times, ...values]);
    // Without a cursor, the legend shows the latest values.
    if (!parent.matches(":hover")) plot.setLegend({ idx: times.length - 1 });
  };
}
