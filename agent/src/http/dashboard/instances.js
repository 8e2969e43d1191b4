// The instances of a service: the outliers of any host, and all that this host calls.

/** @import { BadCalls, CalledInstance, CalledInstances, ReducedInstance } from "./views" */

import { byId, element, figure, fill, fillTable, serviceLink } from "./dom.js";
import { duration, latency, number, percent, plural } from "./format.js";

/** @param {ReducedInstance[]} reduced */
export function drawReduced(reduced) {
  byId("reduced-section").hidden = reduced.length === 0;
  fillTable("reduced", ["Instance", "Recent calls", "Hosts", "Weight", "Share of calls"], reduced.map(reducedRow));
}

/**
 * @param {string} node
 * @param {CalledInstances} called
 */
export function drawCalled(node, { listed, omitted }) {
  byId("called-section").hidden = listed.length === 0;
  fill("called-host", `that ${node} calls`);
  const titles = ["Instance", "Share of calls", "Weight", "Failed", "Slow", "Mean latency"];
  fillTable("called", titles, listed.map(calledRow));
  fill("called-more", omitted > 0 && `and ${number(omitted)} more`);
}

/** @param {ReducedInstance} reduced */
function reducedRow({ service, instance, weight_ppm, share_ppm, hosts, is_applied, is_needed, is_failing, calls, siblings, evidence_hosts }) {
  const rates = (/** @type {BadCalls} */ { failed_ppm, slow_ppm }) => `${percent(failed_ppm, 1e6)} failed, ${percent(slow_ppm, 1e6)} slow`;
  const evidence = `siblings: ${siblings ? rates(siblings) : "no calls"}; evidence of ${plural(evidence_hosts, "host")}`;
  const spread = is_needed && element("small", "calls stay spread, because the healthy instances became slower");
  return element(
    "tr",
    element("td.name", serviceLink(`${service}/${instance}`)),
    element("td.cause", rates(calls), is_failing && "; none succeeds now", element("small", evidence), spread),
    figure(hosts === 1 ? "host" : "hosts", number(hosts)),
    figure("weight", weight_ppm < 1e6 ? (is_applied ? "" : "would be ") + percent(weight_ppm, 1e6) : "–"),
    figure("of calls", percent(share_ppm, 1e6)),
  );
}

/** @param {CalledInstance} called */
function status({ is_forced_open, is_outlier, failures_in_a_row, failed_ago_ms, overtaken_ago_ms }) {
  if (is_forced_open) return element("span.badge.overridden", "forced open");
  if (is_outlier) return element("span.badge.degraded", "outlier");
  const calls = failures_in_a_row === 1 ? "call" : plural(failures_in_a_row, "call");
  if (failed_ago_ms !== null) return element("span.badge.degraded", `last ${calls} failed, ${duration(failed_ago_ms)} ago`);
  return overtaken_ago_ms !== null && element("span.badge.degraded", `last call was late, ${duration(overtaken_ago_ms)} ago`);
}

/** @param {CalledInstance} called */
function calledRow(called) {
  const { instance, share_ppm, weight_ppm, calls, mean_latency_us } = called;
  // A full weight would make a failing instance look healthy.
  const hasWeight = weight_ppm < 1e6 || (!called.is_outlier && called.failures_in_a_row === 0);
  return element(
    "tr",
    element("td.name", instance, " ", status(called)),
    figure("of calls", percent(share_ppm, 1e6)),
    figure("weight", hasWeight ? percent(weight_ppm, 1e6) : "–"),
    figure("failed", percent(calls.failed_ppm, 1e6)),
    figure("slow", percent(calls.slow_ppm, 1e6)),
    figure("mean latency", mean_latency_us === null ? "–" : latency(mean_latency_us)),
  );
}
