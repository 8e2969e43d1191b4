// The latest periods in which hosts rejected a service's calls, each with the settings that governed it.

/** @import { RejectionPeriod, ServiceView } from "./views" */

import { byId, element, fill, serviceName, timeOf } from "./dom.js";
import { duration, plural } from "./format.js";

const SHOWN = 10;

/** @param {ServiceView} view */
export function drawRejections({ hosts }) {
  const periods = hosts.flatMap(({ node, rejections = [] }) => rejections.map((period) => ({ node, ...period })));
  periods.sort((one, other) => other.first_ms - one.first_ms);
  byId("rejections-section").hidden = periods.length === 0;
  fill("rejections", ...periods.slice(0, SHOWN).map(line));
}

/** @param {RejectionPeriod & { node: string }} period */
function line({ node, service, code, first_ms, last_ms, calls, is_ongoing, cause }) {
  const lasted = is_ongoing ? "so far" : `in ${duration(last_ms - first_ms)}`;
  const at = new Date(first_ms).toISOString().replace(/\.\d+/, "");
  const settings = cause?.settings.map(({ key, value, source, layer }) => `${key}: ${value} (${source}${layer ? `, under ${layer}` : ""})`);
  const facts = cause
    ? [cause.measured && `Measured: ${cause.measured}.`, cause.limit && `Limit: ${cause.limit}.`, settings?.length && `Governed by ${settings.join("; ")}.`]
    : [`For its settings, run on ${node}: breakerctl explain ${service} --at ${at}`];
  const headline = [`${node} rejected ${plural(calls, "call")} to `, ...serviceName(service), ` ${lasted} (${code})`, cause && `: ${cause.text}`];
  return element("li", timeOf(first_ms), element("span", ...headline, element("small", facts.filter(Boolean).join(" "))));
}
