// The page of the hosts.

/** @import { Host, HostsView, Refresh } from "./views" */

import { get } from "./api.js";
import { element, fillTable, serviceLink } from "./dom.js";
import { duration, plural } from "./format.js";
import { RATE_TITLES, rateCells } from "./services.js";

/** @type {Record<string, string>} */
const PROXIES = { haproxy: "HAProxy", envoy: "Envoy", nginx: "nginx" };

/** @returns {Refresh} */
export function hostsPage() {
  document.title = "Hosts · breakerd";
  return async () => {
    /** @type {HostsView} */
    const view = await get("v1/cluster/hosts");
    fillTable("hosts", ["Host", "Status", "Agent", "Services", ...RATE_TITLES], view.hosts.map(row));
    return view.coverage;
  };
}

/** @param {Host} host */
function row(host) {
  const { node, zone, version, up_ms, services, affected, affected_services, notices } = host;
  const enforcing = host.proxies.filter(({ state }) => state === "obeys");
  const links = affected_services.flatMap((service, index) => [index > 0 && ", ", serviceLink(service)]);
  const more = affected > affected_services.length && ` and ${affected - affected_services.length} more`;
  const made = element(
    "tr",
    element("td.name", node, zone && element("small", zone)),
    element("td.status", status(host)),
    element(
      "td.cause",
      version && `version ${version}, up ${duration(up_ms ?? 0)}`,
      host.last_contact && `last heard ${duration(host.last_contact.ago_ms)} ago at ${host.last_contact.address}`,
      ...enforcing.map(({ proxy }) => element("small", `${PROXIES[proxy]} is enforcing`)),
      ...notices.map((notice) => element("small.degraded", notice)),
    ),
    element(
      "td.cause",
      services !== null && plural(services, "service"),
      affected > 0 && element("small", "affected: ", ...links, more),
    ),
    ...rateCells(host.rates),
  );
  made.dataset.host = node;
  return made;
}

/** @param {Host} host */
function status({ presence, version, notices }) {
  if (presence === "silent") return element("span.badge.down", "■ silent");
  if (version === null) return element("span.badge.degraded", "▲ no answer");
  return notices.length > 0 ? element("span.badge.degraded", "▲ has notices") : element("span.badge.healthy", "● live");
}
