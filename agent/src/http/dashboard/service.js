// The page of one service.

/** @import { CalledInstances, Lane, RateLimit, Refresh, ServiceView } from "./views" */
/** @import { Child } from "./dom.js" */

import { get, message } from "./api.js";
import { chart, lane } from "./charts.js";
import { byId, element, fill, fillTable, serviceLink, serviceName, timeOf } from "./dom.js";
import { covered, duration, latency, number, percent, plural, someOf } from "./format.js";
import { drawCalled, drawReduced } from "./instances.js";
import { offerOverrides } from "./override.js";
import { drawPools } from "./pools.js";
import { drawRejections } from "./rejections.js";
import { RATE_TITLES, badges, drawRows, rateCells, since } from "./services.js";

const POLICY_EVERY_MS = 15000;
const SIZE_SOURCES = { assumed: "assumed size", default: "default size", server: "size from the server", option: "configured size" };

/**
 * @param {string} service
 * @param {() => void} refreshSoon
 * @returns {Refresh}
 */
export function servicePage(service, refreshSoon) {
  document.title = `${service} · breakerd`;
  byId("service-settings").hidden = false;
  const lines = ["succeeded", "failed", "rejected"].map((label) => ({ label, colour: label }));
  const drawTraffic = chart("traffic", [...lines, { label: "would reject", colour: "override", dash: [4, 4] }], number);
  const drawLatency = chart("latency", [{ label: "mean", colour: "ink" }], latency);
  const setCoverage = offerOverrides(service, refreshSoon);
  let policyAt = -Infinity;
  return async () => {
    /** @type {ServiceView} */
    const view = await get("v1/cluster/service", { service });
    /** @type {CalledInstances} */
    const called = await get("v1/instances", { service });
    const { traffic } = view.summary;
    const perSecond = (/** @type {number[]} */ calls) => calls.map((count) => (count * 1000) / traffic.step_ms);
    const wouldReject = view.totals.would_reject > 0 ? perSecond(view.would_reject) : view.would_reject.map(() => null);
    draw(view);
    drawCalled(view.coverage.node, called);
    drawTraffic(traffic, [...[traffic.succeeded, traffic.failed, traffic.rejected].map(perSecond), wouldReject]);
    drawLatency(traffic, [view.mean_latency_us]);
    setCoverage(view.coverage);
    if (performance.now() - policyAt > POLICY_EVERY_MS) {
      policyAt = performance.now();
      drawPolicy(service, view.coverage.node);
    }
    return view.coverage;
  };
}

/** @param {ServiceView} view */
function draw(view) {
  const { summary, coverage, instances, latency: quantiles } = view;
  fill("title", ...serviceName(summary.service), " ", ...badges(summary));
  fill("facts", ...facts(view).map(([title, ...value]) => element("div", element("dt", title), element("dd", ...value))));
  drawPools("service-pools", view.pools);
  drawReduced(summary.reduced_instances ?? []);
  const percentiles = Object.entries(quantiles ?? {}).map(([name, us]) => `${name.slice(0, 3)} ${latency(us)}`);
  fill("quantiles", quantiles && `last 1–2 minutes: ${percentiles.join(", ")}`);
  const period = element("span.period", element("span", "5 minutes ago"), element("span", "now"));
  fillTable("lanes", ["Host", "State", period, ...RATE_TITLES], view.hosts.map((host) => laneRow(host, coverage.at_ms)));
  drawRejections(view);
  byId("instances-section").hidden = instances.length === 0;
  drawRows("instances", "Endpoint", instances);
  const callers = view.callers.map(({ service, hosts, last_call_ms }) =>
    element("li", serviceLink(service), ` on ${plural(hosts, "host")}`, last_call_ms >= 2000 && `, last call ${duration(last_call_ms)} ago`),
  );
  const unnamed = `No caller has named itself on ${covered(coverage)}. Set OTEL_SERVICE_NAME in the applications.`;
  fill("callers", ...callers, callers.length === 0 && element("li.quiet", unnamed));
  const events = view.events.map(({ ago_ms, text, hosts, nodes }) =>
    element("li", timeOf(coverage.at_ms - ago_ms), element("span", text, " ", element("small", someOf(nodes, hosts)))),
  );
  fill("events", ...events, events.length === 0 && element("li.quiet", `No events on ${covered(coverage)}.`));
}

/**
 * Each fact is a title and its value.
 * @param {ServiceView} view
 */
function facts({ summary, totals, trip_reason, hosts: lanes }) {
  const { cause, progress, hosts, affected, service } = summary;
  const calls = `${number(totals.succeeded)} succeeded, ${number(totals.failed)} failed, ${number(totals.rejected)} rejected`;
  const wouldReject = totals.would_reject > 0 && element("small", `would have rejected ${number(totals.would_reject)}`);
  const names = element("small", someOf(summary.affected_hosts, affected));
  /** @type {([string, ...Child[]] | false)[]} */
  const known = [
    summary.since !== null && ["Since", ...since(summary)],
    cause !== null && ["Cause", cause, trip_reason && element("small", trip_reason)],
    progress !== null && ["Now", progress],
    affected > 0 ? ["Affected", `${affected} of ${plural(hosts, "host")}`, names] : ["Called by", plural(hosts, "host")],
    // The calls of an instance without a breaker are counted under its service.
    (lanes.length > 0 || !summary.reduced_instances) && ["Last 5 minutes", calls, wouldReject],
    ...(summary.rate_limits ?? []).map((limit) => rateLimit(service, limit)),
    waitingCalls(lanes),
    fullestPool(lanes),
    service.includes("/") && ["Part of", serviceLink(service.slice(0, service.lastIndexOf("/")))],
  ];
  return known.filter((fact) => fact !== false);
}

/**
 * @param {string} called
 * @param {RateLimit} limit
 * @returns {[string, ...Child[]]}
 */
function rateLimit(called, { service, limit, is_per_host, is_enforced, used, hosts }) {
  const users = is_per_host ? " by the busiest host" : hosts > 0 ? ` by ${plural(hosts, "host")}` : "";
  const use = element("small", `${number(used)} used in the last period${users}`);
  return [service === called ? "Rate limit" : `Rate limit of ${service}`, limit, !is_enforced && " (not enforced)", use];
}

/**
 * @param {Lane[]} lanes
 * @returns {[string, ...Child[]] | false}
 */
function waitingCalls(lanes) {
  const nodes = lanes.filter(({ workers = [] }) => workers.some(({ waiting }) => waiting)).map(({ node }) => node);
  const calls = lanes.flatMap(({ workers = [] }) => workers).reduce((sum, { waiting = 0 }) => sum + waiting, 0);
  return calls > 0 && ["Waiting for a permit", plural(calls, "call"), element("small", someOf(nodes.slice(0, 3), nodes.length))];
}

/**
 * @param {Lane[]} lanes
 * @returns {[string, ...Child[]] | false}
 */
function fullestPool(lanes) {
  const pools = lanes.flatMap(({ node, workers = [] }) => workers.map((pool) => ({ node, ...pool })));
  const [fullest] = pools.sort((one, other) => other.held / other.workers - one.held / one.workers);
  if (!fullest) return false;
  const { node, caller, held, workers, source } = fullest;
  const where = `${caller ?? "a caller"} on ${node}, ${SIZE_SOURCES[source]}`;
  const unit = fullest.is_service_pool ? "connection" : "worker";
  return [`Fullest ${unit} pool`, `holds ${number(held)} of ${plural(workers, unit)}`, element("small", where)];
}

/**
 * @param {Lane} host
 * @param {number} nowMs
 */
function laneRow(host, nowMs) {
  const { node, zone, state, enforced_ppm, rejections = [] } = host;
  const limit = rejections.some(({ is_limit, is_ongoing }) => is_limit && is_ongoing) && element("small", "rejecting calls");
  const share = enforced_ppm === null ? "no answer" : enforced_ppm < 1e6 && `${percent(enforced_ppm, 1e6)} enforced`;
  const rate = host.rate_limits?.at(-1);
  const part = rate?.share ? `, share ${number(rate.share.calls)}` : "";
  const used = rate !== undefined && element("small", `rate limit: used ${number((rate.share ?? rate).used)}${part}`);
  return element(
    "tr",
    element("td.name", node, zone && element("small", zone)),
    element("td.status", state.replace("_", "-"), limit, share && element("small", enforced_ppm === 0 ? "shadow mode" : share), used),
    element("td.picture", lane(host, nowMs)),
    ...rateCells(host.rates),
  );
}

/**
 * Lists the settings that differ from the defaults first.
 * @param {string} service
 * @param {string} node
 */
async function drawPolicy(service, node) {
  try {
    const settings = flatten(await get("v1/config", { service }), []);
    settings.sort((one, other) => Number(one.source === "default") - Number(other.source === "default"));
    const line = (/** @type {Setting} */ { key, value, source }) =>
      source === "default" ? element("li.quiet", `${key}: ${value}`) : element("li", element("b", `${key}: ${value}`), ` (${source})`);
    fill("policy", ...settings.map(line));
    fill("policy-host", `on ${node}; defaults are grey`);
  } catch (error) {
    fill("policy-host", `cannot be read: ${message(error)}`);
  }
}

/** @typedef {{ key: string, value: string, source: string }} Setting */

/**
 * @param {Record<string, any>} tree
 * @param {string[]} path
 * @returns {Setting[]}
 */
function flatten(tree, path) {
  if (typeof tree.source === "string") {
    const value = typeof tree.value === "string" ? tree.value : JSON.stringify(tree.value);
    return [{ key: path.join(".").replace(/^circuit_breaker\./, ""), value, source: tree.source }];
  }
  return Object.entries(tree).flatMap(([key, below]) => flatten(below, [...path, key]));
}
