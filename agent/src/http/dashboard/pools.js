// The other pools of a fleet.

/** @import { Pool } from "./views" */

import { byId, element, fill } from "./dom.js";
import { duration, plural } from "./format.js";

const NAMED_MAX = 5;

/**
 * @param {string} id
 * @param {Pool[]} pools
 */
export function drawPools(id, pools) {
  byId(id).hidden = pools.length === 0;
  fill(id, ...pools.map((pool) => element("div", element("dt", `Region ${pool.pool}`), element("dd", ...describe(pool)))));
}

/** @param {Pool} pool */
function describe({ is_own, unreachable_ms, hosts, services, omitted }) {
  if (is_own) return [`this region, ${plural(hosts, "host")}`];
  if (unreachable_ms !== null) return [element("span.badge.degraded", "unreachable"), ` for ${duration(unreachable_ms)}`];
  const named = services.slice(0, NAMED_MAX).map(({ service, verdict, affected, hosts: callers, lasted_ms }) =>
    element(
      "div",
      `${service} `,
      element(`span.badge.${verdict}`, verdict === "degraded" ? "partly open" : verdict),
      verdict !== "overridden" && ` on ${affected} of ${plural(callers, "host")}`,
      lasted_ms !== null && `, began ${duration(lasted_ms)} ago`,
    ),
  );
  const more = omitted + services.length - named.length;
  if (named.length + more === 0) return [`no open breaker, ${plural(hosts, "host")}`];
  return [...named, more > 0 && `${plural(more, "service")} not shown`];
}
