// Builds elements. Text from elsewhere only ever becomes text.

/** @typedef {Node | string | null | false} Child */

/** Characters that could reorder a line, or make two names look alike. Joiners are part of some scripts. */
const HIDDEN = /(?![\u200c\u200d]|\p{Variation_Selector})[\p{Cc}\p{Default_Ignorable_Code_Point}]/gu;

/** @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * @param {string} name The tag, optionally followed by classes, as in `td.number`.
 * @param {Child[]} children
 */
export function element(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const made = document.createElement(tag);
  made.classList.add(...classes);
  made.append(...nodes(children));
  return made;
}

/**
 * Sets an element's children.
 * @param {string} id
 * @param {Child[]} children
 */
export function fill(id, ...children) {
  update(byId(id), [...element("div", ...children).childNodes]);
}

/**
 * Replaces only the nodes that differ, so that focus, a selection and a click survive a refresh.
 * @param {Node} parent
 * @param {ChildNode[]} wanted
 */
function update(parent, wanted) {
  const present = [...parent.childNodes];
  present.slice(wanted.length).forEach((child) => child.remove());
  wanted.forEach((child, index) => {
    const old = present[index];
    if (!old) parent.appendChild(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) update(old, [...child.childNodes]);
    else old.replaceWith(child);
  });
}

/**
 * @param {string} id
 * @param {Child[]} titles
 * @param {HTMLElement[]} rows
 */
export function fillTable(id, titles, rows) {
  const head = element("thead", element("tr", ...titles.map((title) => element("th", title))));
  fill(id, rows.length > 0 && head, element("tbody", ...rows));
}

/**
 * A cell. A narrow screen has no titles of columns, and shows `label` after the value instead.
 * @param {string} label
 * @param {string} value
 */
export function figure(label, value) {
  const cell = element("td.figure", value);
  cell.dataset.label = label;
  return cell;
}

/** @param {string} service */
export function serviceLink(service) {
  const link = element("a", ...serviceName(service));
  link.setAttribute("href", `./?${new URLSearchParams({ service })}`);
  return link;
}

/**
 * Sets the namespace of a full name apart. Copied text is still the full name.
 * @param {string} service
 */
export function serviceName(service) {
  const plainAt = service.indexOf("*") + 1;
  if (plainAt === 0) return [service];
  const namespace = element("span.namespace", service.slice(0, plainAt));
  namespace.title = `Namespace ${service.slice(0, plainAt - 1)}`;
  return [namespace, service.slice(plainAt)];
}

/** @param {number} unixMs */
export function timeOf(unixMs) {
  const date = new Date(unixMs);
  const isToday = date.toDateString() === new Date().toDateString();
  const day = isToday ? "" : `${date.toLocaleDateString(undefined, { month: "short", day: "numeric" })} `;
  const time = element("time", day + date.toLocaleTimeString(undefined, { hourCycle: "h23" }));
  time.title = date.toISOString();
  time.setAttribute("datetime", time.title);
  return time;
}

/** @param {Child[]} children */
function nodes(children) {
  const present = children.filter((child) => child !== null && child !== false);
  return present.map((child) => (typeof child === "string" ? child.replace(HIDDEN, "?") : child));
}
