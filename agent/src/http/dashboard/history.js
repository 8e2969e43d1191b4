// The latest incidents, and the last week in a sentence.

/** @import { HistoryView, Incident } from "./views" */

import { get } from "./api.js";
import { byId, element, fill, serviceLink, timeOf } from "./dom.js";
import { covered, duration, number, plural } from "./format.js";

const SHOWN = 10;

/**
 * Returns whether a listed incident is ongoing.
 * @param {string | null} service
 */
export async function drawHistory(service) {
  /** @type {HistoryView} */
  const view = await get("v1/cluster/history", service === null ? {} : { service });
  byId("history").hidden = false;
  fill("week", view.incidents.length > 0 ? week(view) : `No incidents recorded on ${covered(view.coverage)}.`);
  const listed = view.incidents.slice(0, SHOWN);
  fill("incidents", ...listed.map((incident) => line(incident, view.coverage.at_ms)));
  return listed.some(({ incident }) => incident.lasted_ms === null);
}

/** @param {HistoryView} view */
function week({ steps, coverage, incidents, departed }) {
  const sum = (/** @type {string} */ name) => steps.reduce((all, step) => all + (step.figures[name] ?? step.impact[name]), 0);
  const avoided = Math.floor(sum("spared_ppm") / 1e6);
  const estimated = steps.reduce((all, step) => all + step.estimated, 0);
  const unknown = sum("refused") - Math.max(estimated, avoided);
  const isComplete = unknown <= sum("refused") / 10;
  const isPoolFull = incidents.some((incident) => incident.shadow?.pool_full);
  const shadow = incidents.some(isOnlyLimited)
    ? "shadow mode cannot show the effect of enforcing during an overload or a slowdown"
    : `shadow mode ${wouldHave(sum("would_reject"), sum("would_avoid"), sum("would_save_us") / 1000, isPoolFull)}`;
  const parts = [
    `${plural(sum("refused"), "call")} rejected`,
    avoided > 0 && `${isComplete ? "about" : "at least"} ${plural(avoided, "failure")} avoided`,
    !isComplete && `the effect of ${plural(unknown, "rejection")} is unknown`,
    sum("fallbacks") > 0 && `${number(sum("answered"))} of ${plural(sum("fallbacks"), "fallback")} answered`,
    (sum("would_reject") > 0 || isPoolFull) && shadow,
  ];
  const without = departed > 0 ? ", without departed hosts" : "";
  return `Last 7 days, on ${covered({ ...coverage, age_ms: 0 })}${without}: ${parts.filter(Boolean).join(", ")}.`;
}

/**
 * Whether enforcing would have rejected calls, but shadow mode cannot tell how many.
 * @param {Incident} report
 */
function isOnlyLimited({ would_reject, is_overload, shadow }) {
  return would_reject > 0 ? is_overload : Boolean(shadow?.pool_full);
}

/**
 * The harm and the gain of enforcing.
 * @param {number} rejected
 * @param {number} avoided
 * @param {number} savedMs
 * @param {boolean} isLowerBound
 */
function wouldHave(rejected, avoided, savedMs, isLowerBound) {
  const saved = savedMs > 0 ? `, ${duration(savedMs)} of waiting saved` : "";
  const effect = `${plural(rejected - avoided, "good call")} lost, ${plural(avoided, "failure")} avoided${saved}`;
  return `would have rejected ${isLowerBound ? "at least " : ""}${plural(rejected, "call")} (${effect})`;
}

/** @param {Incident} report */
function shadowOf(report) {
  const { would_reject, shadow } = report;
  if (isOnlyLimited(report)) return ", would have limited calls";
  if (shadow) return `, ${wouldHave(would_reject, shadow.would_avoid, shadow.would_save_ms, shadow.pool_full > 0)}`;
  return would_reject > 0 ? `, would have rejected ${number(would_reject)}` : "";
}

/**
 * @param {Incident} report
 * @param {number} nowMs
 */
function line(report, nowMs) {
  const { incident, cost, cause, is_end_unknown } = report;
  const bound = is_end_unknown ? "at least " : "";
  const lasted = incident.lasted_ms === null ? "ongoing" : `for ${bound}${duration(incident.lasted_ms)}`;
  const calls = element("small", `${number(cost.failed)} failed, ${number(cost.refused)} rejected${shadowOf(report)}`);
  const text = `${cause === null ? "" : `: ${cause},`} on ${plural(incident.hosts, "host")}, ${lasted} `;
  return element("li", timeOf(nowMs - incident.ago_ms), element("span", serviceLink(incident.service), text, calls));
}
