// The latest incidents, and the last week in a sentence.

/** @import { HistoryView, Incident } from "./views" */

import { get } from "./api.js";
import { byId, element, fill, serviceLink, timeOf } from "./dom.js";
import { covered, duration, number, plural } from "./format.js";

const SHOWN = 10;

/** @param {string | null} service */
export async function drawHistory(service) {
  /** @type {HistoryView} */
  const view = await get("v1/cluster/history", service === null ? {} : { service });
  byId("history").hidden = false;
  fill("week", view.incidents.length > 0 ? week(view) : `No incidents recorded on ${covered(view.coverage)}.`);
  fill("incidents", ...view.incidents.slice(0, SHOWN).map((incident) => line(incident, view.coverage.at_ms)));
}

/** @param {HistoryView} view */
function week({ steps, coverage, incidents, departed }) {
  const sum = (/** @type {string} */ name) => steps.reduce((all, step) => all + (step.figures[name] ?? step.impact[name]), 0);
  const avoided = Math.floor(sum("spared_ppm") / 1e6);
  const estimated = steps.reduce((all, step) => all + step.estimated, 0);
  const unknown = sum("refused") - Math.max(estimated, avoided);
  const isComplete = unknown <= sum("refused") / 10;
  const shadow = incidents.some((incident) => incident.is_overload && incident.would_reject > 0)
    ? "shadow mode cannot show the effect of enforcing during an overload"
    : `shadow mode would have rejected ${plural(sum("would_reject"), "call")}, of which ${number(sum("would_avoid"))} failed`;
  const parts = [
    `${plural(sum("refused"), "call")} rejected`,
    avoided > 0 && `${isComplete ? "about" : "at least"} ${plural(avoided, "failure")} avoided`,
    !isComplete && `the effect of ${plural(unknown, "rejection")} is unknown`,
    sum("fallbacks") > 0 && `${number(sum("answered"))} of ${plural(sum("fallbacks"), "fallback")} answered`,
    sum("would_reject") > 0 && shadow,
  ];
  const without = departed > 0 ? ", without departed hosts" : "";
  return `Last 7 days, on ${covered({ ...coverage, age_ms: 0 })}${without}: ${parts.filter(Boolean).join(", ")}.`;
}

/**
 * @param {Incident} report
 * @param {number} nowMs
 */
function line({ incident, cost, cause, would_reject, is_overload, is_end_unknown }, nowMs) {
  const bound = is_end_unknown ? "at least " : "";
  const lasted = incident.lasted_ms === null ? "ongoing" : `for ${bound}${duration(incident.lasted_ms)}`;
  const shadow = would_reject === 0 ? "" : is_overload ? ", would have limited calls" : `, would have rejected ${number(would_reject)}`;
  const calls = element("small", `${number(cost.failed)} failed, ${number(cost.refused)} rejected${shadow}`);
  const text = `${cause === null ? "" : `: ${cause},`} on ${plural(incident.hosts, "host")}, ${lasted} `;
  return element("li", timeOf(nowMs - incident.ago_ms), element("span", serviceLink(incident.service), text, calls));
}
