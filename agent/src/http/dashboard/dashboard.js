// The dashboard: shows the page that the address names, and keeps it current.
//
// The agent decides verdicts and causes, so they are the same as on the command line.

import { message } from "./api.js";
import { byId, fill } from "./dom.js";
import { covered } from "./format.js";
import { drawHistory } from "./history.js";
import { hostsPage } from "./hosts.js";
import { servicePage } from "./service.js";
import { servicesPage } from "./services.js";
import { followEvents } from "./stream.js";

const REFRESH_MS = 2000;

/** The delay after an event or a key, which gathers those that follow. */
const SOON_MS = 200;

/** Incidents that have ended are read less often, because a host's history is its largest report. */
const HISTORY_MS = 15000;

const query = new URLSearchParams(location.search);
const service = query.get("service");
const page = service !== null ? "service" : query.has("hosts") ? "hosts" : "services";
byId(`${page}-page`).hidden = false;
byId(page === "hosts" ? "to-hosts" : "to-services").setAttribute("aria-current", "page");
const draw = service !== null ? servicePage(service, refreshSoon) : page === "hosts" ? hostsPage() : servicesPage(refreshSoon);

let timer = 0;
let isRefreshing = false;
let isWanted = false;
let historyDueAt = 0;

/** Only one request is in flight, and a hidden page makes none. */
async function refresh() {
  clearTimeout(timer);
  if (isRefreshing || document.hidden) return;
  [isRefreshing, isWanted] = [true, false];
  try {
    const coverage = await draw();
    fill("coverage", `${covered(coverage)}, seen from ${coverage.node}`);
    byId("coverage").classList.toggle("degraded", coverage.answered < coverage.hosts);
    showError(null);
    if (page !== "hosts" && performance.now() >= historyDueAt) refreshHistory();
  } catch (error) {
    showError(`Cannot read from the agent (${message(error)}). The figures below are out of date.`);
  }
  isRefreshing = false;
  timer = setTimeout(refresh, isWanted ? SOON_MS : REFRESH_MS);
}

/** An ongoing incident is read again with each refresh, so that its counts agree with the figures above it. */
async function refreshHistory() {
  historyDueAt = Infinity;
  const isOngoing = await drawHistory(service).catch((error) => fill("week", `The incidents are out of date: ${message(error)}`));
  historyDueAt = isOngoing ? 0 : performance.now() + HISTORY_MS;
}

function refreshSoon() {
  if (isWanted) return;
  isWanted = true;
  clearTimeout(timer);
  timer = setTimeout(refresh, SOON_MS);
}

/** @param {string | null} text */
function showError(text) {
  if (byId("error").textContent !== text) fill("error", text);
  byId("error").hidden = text === null;
  document.body.classList.toggle("stale", text !== null);
}

document.addEventListener("visibilitychange", refresh);
followEvents(() => {
  // The event may begin an incident. A request that is in flight sets the next time itself.
  if (historyDueAt !== Infinity) historyDueAt = 0;
  refreshSoon();
});
refresh();
