// Numbers as text, in the forms of the command line.

/** @import { Calls, Coverage } from "./views" */

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 100) return `${seconds}s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)}m ${seconds % 60}s`;
  const [minutes, hours] = [Math.round(seconds / 60), Math.round(seconds / 3600)];
  return seconds < 172800 ? `${Math.floor(minutes / 60)}h ${minutes % 60}m` : `${Math.floor(hours / 24)}d ${hours % 24}h`;
}

/** @param {number} us */
export function latency(us) {
  if (us === 0) return "0";
  if (us < 1000) return `${Math.round(us)}µs`;
  return us < 1e6 ? `${Number((us / 1000).toFixed(us < 1e4 ? 1 : 0))}ms` : `${Number((us / 1e6).toFixed(1))}s`;
}

/** @param {number} value */
export function number(value) {
  return value >= 10 || Number.isInteger(value) ? Math.round(value).toLocaleString("en") : value.toFixed(1);
}

/**
 * Rounded down, so that only the whole is 100%.
 * @param {number} part
 * @param {number} whole
 */
export function percent(part, whole) {
  if (whole === 0) return "–";
  const tenths = Math.floor(Math.round((part / whole) * 1e6) / 1000);
  if (tenths === 0 && part > 0) return "<0.1%";
  return `${tenths < 100 ? tenths / 10 : Math.floor(tenths / 10)}%`;
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function plural(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * @param {string[]} names The first of them.
 * @param {number} total
 */
export function someOf(names, total) {
  return names.join(", ") + (total > names.length ? ` and ${total - names.length} more` : "");
}

/** @param {Calls<number>} calls */
export function all(calls) {
  return calls.succeeded + calls.failed + calls.rejected;
}

/** @param {Coverage} coverage */
export function covered({ hosts, answered, missing, truncated, age_ms }) {
  const notes = [
    answered < hosts && `no answer from ${someOf(missing, hosts - answered)}`,
    truncated > 0 && `only some services of ${plural(truncated, "host")}`,
    age_ms >= 3000 && `up to ${duration(age_ms)} old`,
  ].filter(Boolean);
  return `${answered} of ${plural(hosts, "host")}${notes.length > 0 ? ` (${notes.join("; ")})` : ""}`;
}
