// The page of all services. A service's page lists its instances in the same rows.

/** @import { Calls, Refresh, ServicesView, Summary } from "./views" */

import { get } from "./api.js";
import { sparkline } from "./charts.js";
import { byId, element, figure, fill, fillTable, serviceLink, timeOf } from "./dom.js";
import { all, covered, duration, latency, number, percent, plural, someOf } from "./format.js";
import { drawPools } from "./pools.js";

/** A shape for each verdict, so that colour is not the only sign. */
const SIGNS = { down: "■", degraded: "▲", recovering: "◢", overridden: "✕", healthy: "●" };

const LIMIT = 100;

export const RATE_TITLES = ["Calls/s", "Failed", "Rejected"];

/**
 * @param {() => void} refreshSoon
 * @returns {Refresh}
 */
export function servicesPage(refreshSoon) {
  const filter = /** @type {HTMLInputElement} */ (byId("filter"));
  filter.value = new URLSearchParams(location.search).get("filter") ?? "";
  filter.addEventListener("input", () => {
    history.replaceState(null, "", filter.value ? `?${new URLSearchParams({ filter: filter.value })}` : "./");
    refreshSoon();
  });
  return async () => {
    /** @type {ServicesView} */
    const view = await get("v1/cluster/services", { filter: filter.value, limit: String(LIMIT) });
    draw(view, filter.value);
    return view.coverage;
  };
}

/**
 * @param {ServicesView} view
 * @param {string} filter
 */
function draw({ coverage, counts, notices, pools, services, matching }, filter) {
  const verdicts = Object.entries(counts);
  const count = (/** @type {[string, number]} */ [verdict, n]) =>
    element(n > 0 ? `span.${verdict}` : "span.none", element("b", number(n)), ` ${verdict}`);
  fill("counts", ...verdicts.flatMap((verdict) => [count(verdict), " "]));
  const worst = verdicts.find(([verdict, n]) => n > 0 && verdict !== "healthy");
  document.title = worst ? `${worst[1]} ${worst[0]} · breakerd` : "breakerd";
  fill("notices", ...notices.map((notice) => element("li", notice)));
  byId("notices").hidden = notices.length === 0;
  drawPools("pools", pools);
  drawRows("services", "Service", services);
  const none = `No service ${filter ? "matches" : "has been called yet"} on ${covered(coverage)}.`;
  const more = `The ${LIMIT} most urgent of ${number(matching)} services. Search to find the others.`;
  fill("shown", matching === 0 && none, matching > LIMIT && more);
}

/**
 * @param {string} id
 * @param {string} title
 * @param {Summary[]} services
 */
export function drawRows(id, title, services) {
  const titles = [title, "Status", "Since", "Cause", "Hosts", "Last 2 minutes", "Latency", ...RATE_TITLES];
  fillTable(id, titles, services.map(row));
}

/** @param {Summary} summary */
function row(summary) {
  const { service, cause, progress, hosts, affected } = summary;
  const names = affected > 0 && element("small", someOf(summary.affected_hosts, affected));
  if (names) names.title = names.textContent ?? "";
  const limit = summary.rate_limits?.find((limit) => limit.service === service);
  const used = limit !== undefined && element("small", `rate limit ${limit.limit}, ${number(limit.used)} used`);
  const made = element(
    `tr.${summary.verdict}`,
    element("td.name", serviceLink(service)),
    element("td.status", ...badges(summary)),
    element("td.since", ...since(summary)),
    element("td.cause", cause, progress && element("small", progress), used),
    element("td.hosts", affected > 0 ? `${affected} of ${plural(hosts, "host")}` : plural(hosts, "host"), names),
    element("td.picture", sparkline(summary.traffic)),
    figure("mean latency", summary.mean_latency_us === null ? "–" : latency(summary.mean_latency_us)),
    ...rateCells(summary.is_since_estimated ? null : summary.rates),
  );
  made.dataset.service = service;
  return made;
}

/** @param {Summary} summary */
export function badges({ verdict, is_shadow, hosts, since }) {
  if (hosts === 0 && since === null) return [element("span.badge.quiet", "○ no calls")];
  return [element(`span.badge.${verdict}`, `${SIGNS[verdict]} ${verdict}`), is_shadow && element("small", "shadow mode")];
}

/** @param {Summary} summary */
export function since({ verdict, since: start, lasted_ms, is_since_estimated }) {
  if (start === null || lasted_ms === null) return [];
  const lasted = (is_since_estimated ? "at least " : "") + duration(lasted_ms);
  const event = verdict === "healthy" ? "incident ended" : verdict === "recovering" && "began";
  return [timeOf(Date.parse(start)), element("small", event ? `${event} ${lasted} ago` : `for ${lasted}`)];
}

/** @param {Calls<number> | null} rates */
export function rateCells(rates) {
  return [
    figure("calls/s", rates ? number(all(rates)) : "–"),
    figure("failed", rates ? percent(rates.failed, all(rates)) : "–"),
    figure("rejected", rates ? percent(rates.rejected, all(rates)) : "–"),
  ];
}
