// The dashboard: what the agent says, the services in trouble first. Text from elsewhere only ever becomes text.

const $ = (id) => document.getElementById(id);
// The words are those of the command line.
const STATES = {
  open: ["bad", "■", "open"], half_open: ["bad", "◧", "half-open"], ramping: ["mending", "◢", "ramping"],
  forced_open: ["held", "✕", "forced-open"], disabled: ["held", "○", "disabled"],
  metrics_only: ["held", "◌", "metrics-only"], closed: ["well", "·", "closed"],
};
const ORDER = ["open", "half_open", "ramping", "forced_open", "disabled", "metrics_only", "closed"];
const SHOWN = 100;

let seen = { services: [], agent: {}, members: {}, notices: [], proxies: [] };
let at = 0, summed = NaN, before = new Map(), selected = null, waiting = null, soon = null;

function element(name, text, className) {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  return made;
}

function time(ms) {
  const s = ms / 1000;
  if (s < 1) return "1 s";
  if (s < 100) return `${Math.ceil(s)} s`;
  if (s < 6000) return `${Math.round(s / 60)} min`;
  return s < 360000 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}
const brief = (us) => (us < 1000 ? `${us} µs` : us < 1e6 ? `${Math.round(us / 1000)} ms` : `${(us / 1e6).toFixed(1)} s`);
const percent = (ppm) => (ppm === null ? "–" : `${Math.floor(ppm / 1e4)} %`);
const number = (n) => (n === null ? "–" : n >= 10 || n === 0 ? Math.round(n).toLocaleString("en") : n.toFixed(1));

function badge(state) {
  const [kind, sign, word] = STATES[state] ?? ["well", "", state];
  return element("span", `${sign} ${word}`, `state ${kind}`);
}

// What happens next, as it stands now: times run on between two readings.
function next(service) {
  const left = service.next_ms === null ? null : service.next_ms - (performance.now() - at);
  const soon = left === null ? "" : left > 0 ? `in ${time(left)}` : "any moment";
  switch (service.state) {
    case "open": return `calls are rejected; next probe ${soon}`;
    case "half_open": return "probing; other calls are rejected";
    case "ramping": return service.share_ppm < 1e6
      ? `${percent(service.share_ppm)} of traffic allowed; next step ${soon}` : `all traffic allowed; closes ${soon}`;
    case "forced_open": case "disabled": case "metrics_only": {
      const what = { forced_open: "rejects all calls", disabled: "allows all calls", metrics_only: "only records calls" }[service.state];
      return `${what}, ${left === null ? "until removed" : `ends ${soon}`}`;
    }
    default: return service.warning ? unusual(service.service, service.warning) : "";
  }
}

// What is unusual of a service, and because of which other one.
function unusual(service, { first_cause, failing }) {
  const because = first_cause === service ? "" : `, caused by ${first_cause}`;
  return `${failing ? "failure rate" : "latency"} above baseline${because}`;
}

// Calls and rejections a second since the last reading; unknown before the second one.
function rates(service) {
  const last = before.get(service.service);
  if (!last || last.at === at) return [null, null];
  const seconds = (at - last.at) / 1000;
  return [Math.max(0, service.calls - last.calls) / seconds, Math.max(0, service.refused - last.refused) / seconds];
}

function draw() {
  const { agent, members, services, notices, proxies } = seen;
  $("node").textContent = [agent.node, agent.zone].filter(Boolean).join(" · ");
  const online = (members.live ?? 0) + 1;
  const health = agent.sick ? "; HOST UNHEALTHY: calls fail here but succeed elsewhere" : agent.deaf ? "; ISOLATED" : "";
  $("cluster").textContent = agent.gossip === "off" ? "Gossip is off" : `${online} of ${online + (members.silent ?? 0)} agents online${health}`;
  $("notices").replaceChildren(...notices.map((notice) => element("li", notice.text)));
  $("notices").hidden = notices.length === 0;

  const states = {
    obeys: "is enforcing",
    out_of_touch: "has stopped contacting the agent",
    disobeys: "forwards calls that should be rejected",
  };
  const names = { haproxy: "HAProxy", envoy: "Envoy", nginx: "nginx" };
  const what = (proxy) => `${names[proxy.proxy]} ${states[proxy.state]}`;
  $("proxies").replaceChildren(...[...new Set(proxies.map(what))].map((said) => {
    const those = proxies.filter((proxy) => what(proxy) === said);
    const hosts = those.length > 5 ? `${those.length} hosts` : those.map((proxy) => proxy.node).join(", ");
    return element("li", `${said} on ${hosts}`, those[0].state === "obeys" ? "" : "bad");
  }));
  $("proxies").hidden = proxies.length === 0;

  const count = (...states) => services.filter((service) => states.includes(service.state)).length;
  const tiles = [
    ["bad", count("open", "half_open"), "open"], ["mending", count("ramping"), "recovering"],
    ["held", count("forced_open", "disabled", "metrics_only"), "overridden"], ["", count("closed"), "closed"],
    ["", Math.round(services.reduce((sum, service) => sum + service.spared, 0)), "failures avoided on this host"],
  ];
  $("summary").replaceChildren(...tiles.map(([kind, n, what]) => {
    const tile = element("div", undefined, n > 0 ? kind : "");
    tile.append(element("strong", n.toLocaleString("en")), element("span", what));
    return tile;
  }));

  const wanted = $("filter").value.trim().toLowerCase();
  const found = services.filter((service) => service.service.toLowerCase().includes(wanted));
  const trouble = (service) => ORDER.indexOf(service.state) * 2 + (service.failed_ppm > 0 || service.warning ? 0 : 1);
  found.sort((a, b) => trouble(a) - trouble(b) || (a.service < b.service ? -1 : 1));
  const rows = found.slice(0, SHOWN).map(row);
  const focused = document.activeElement?.dataset?.service;
  document.querySelector("#services tbody").replaceChildren(...rows);
  if (focused) rows.find((row) => row.dataset.service === focused)?.querySelector("button").focus();
  $("shown").textContent = found.length > SHOWN ? `The first ${SHOWN} of ${found.length.toLocaleString("en")}` : "";
  $("empty").hidden = found.length > 0;
  $("empty").textContent = services.length ? "No service matches." : "No service has been called on this host yet.";
}

function row(service) {
  const made = element("tr");
  const name = element("td", undefined, "name");
  const open = element("button", service.service);
  made.dataset.service = open.dataset.service = service.service;
  name.append(open);
  const state = element("td");
  state.append(badge(service.state));
  const [calls, refused] = rates(service);
  const success = service.failed_ppm === null ? null : 1e6 - service.failed_ppm;
  const most = service.latency === null ? "–" : brief(service.latency.p95_us);
  const cells = [[percent(success), "success"], [most, "p95"], [number(calls), "calls/s"], [number(refused), "rejected/s"]].map(([text, what]) => {
    const cell = element("td", text, "number");
    cell.dataset.what = what;
    return cell;
  });
  const then = element("td", next(service), "next");
  made.append(name, state, then, ...cells);
  return made;
}

async function ask(path) {
  const answer = await fetch(path);
  if (!answer.ok) throw new Error(await problem(answer));
  return answer.json();
}

// A reverse proxy's own errors are not JSON.
async function problem(answer) {
  return (await answer.json().catch(() => null))?.detail ?? `HTTP ${answer.status}`;
}

async function read() {
  clearTimeout(waiting);
  try {
    const now = await ask("v1/overview");
    before = new Map(seen.services.map((service) => [service.service, { at, calls: service.calls, refused: service.refused }]));
    at = performance.now();
    seen = now;
    draw();
    if (selected) await look(selected);
    if (!(at - summed < 30000)) {
      summed = at;
      await Promise.all([week("week"), drawIncidents()]);
    }
  } catch (error) {
    $("cluster").textContent = `The agent is not responding (${error.message}); the data below is stale`;
  }
  // A page that nobody looks at asks for nothing.
  if (!document.hidden) waiting = setTimeout(read, seen.services.length > 1000 ? 10000 : 2000);
}

// The last week on all hosts together, in a sentence; nothing if nothing was refused.
async function week(place, service) {
  const of = service ? `&service=${encodeURIComponent(service)}` : "";
  const { stretches, hosts, answered } = await ask(`v1/history?cluster=true${of}`);
  const days = stretches.filter((stretch) => stretch.lasting_ms === 86400000).map((stretch) => stretch.figures);
  const sum = (figure) => days.reduce((all, day) => all + day[figure], 0);
  const times = (n, what) => `${n.toLocaleString("en")} ${what}${n === 1 ? "" : "s"}`;
  const said = [`${times(sum("trips"), "trip")}, summed over hosts`];
  if (sum("recovered")) said.push(`mean recovery ${time(sum("recovering_ms") / sum("recovered"))}`);
  const spared = Math.round(sum("spared_ppm") / 1e6);
  said.push(`${times(spared, "failure")} avoided`);
  if (sum("fallbacks")) said.push(`${sum("answered").toLocaleString("en")} of ${times(sum("fallbacks"), "fallback")} succeeded`);
  const missing = answered < hosts ? ` (${hosts - answered} of ${hosts} hosts did not respond)` : "";
  $(place).hidden = sum("trips") + sum("refused") + sum("fallbacks") === 0;
  $(place).textContent = `Last 7 days: ${said.join(" · ")}${missing}`;
}

// When calls were refused, on a line of the last day and in sentences, the newest first.
async function drawIncidents() {
  const { incidents } = await ask("v1/incidents?cluster=true");
  const day = 86400000;
  $("past").hidden = incidents.length === 0;
  $("day").replaceChildren(...incidents.filter(({ incident }) => incident.ago_ms < day).map(({ incident }) => {
    const mark = element("span");
    mark.style.left = `min(${100 - incident.ago_ms / day * 100}%, 100% - 3px)`;
    mark.style.width = `${(incident.lasted_ms ?? incident.ago_ms) / day * 100}%`;
    return mark;
  }));
  $("incidents").replaceChildren(...incidents.slice(0, 10).map(({ incident, first_cause, cost }) => {
    const line = element("li"), when = new Date(Date.now() - incident.ago_ms), shown = element("time", when.toLocaleString());
    shown.dateTime = when.toISOString();
    const lasted = incident.lasted_ms === null ? "(ongoing)" : `for ${time(incident.lasted_ms)}`;
    const hosts = incident.hosts === 1 ? "one host" : `${incident.hosts} hosts`;
    const calls = `${cost.failed.toLocaleString("en")} calls failed, ${Math.round(cost.spared_ppm / 1e6).toLocaleString("en")} failures avoided`;
    const began = first_cause ? `; first cause: ${first_cause}` : "";
    line.append(shown, `${incident.service} open on ${hosts} ${lasted}: ${calls}${began}`);
    return line;
  }));
}

// One service: why it is as it is, and which hosts see it fail.
async function look(name) {
  const [service, { members }] = await Promise.all([ask(`v1/services/${encodeURIComponent(name)}`), ask("v1/members")]);
  if (selected !== name) return;
  $("detail-name").replaceChildren(name, " ", badge(service.state));
  $("explanation").replaceChildren(...service.explanation.map((sentence) => element("p", sentence)));
  drawHosts(service.hosts, members);
  const events = service.events.filter((event) => !event.opening).toReversed().map((event) => {
    const line = element("li");
    const when = new Date(event.at);
    const shown = element("time", when.toLocaleTimeString());
    shown.dateTime = event.at;
    line.append(shown, happened(event));
    return line;
  });
  $("events").replaceChildren(...(events.length ? events : [element("li", "No events.")]));
}

function happened(event) {
  const word = (state) => (STATES[state] ?? [0, 0, state])[2];
  if (event.transition) return `${word(event.transition.to)}: ${event.transition.reason.text}`;
  if (event.share) {
    const why = { borne: "ramping up", delay: "reduced because of latency", failures: "reduced because of failures" }[event.share.why];
    return `${why}: ${percent(event.share.share_ppm)} of traffic allowed`;
  }
  if (event.too_slow) return `latency limit exceeded: ${brief(event.too_slow.exceeded.took_us)}`;
  if (event.deploy) return `deploy started${event.deploy.deploy.reason ? `: ${event.deploy.deploy.reason}` : ""}`;
  if (event.warning) return event.warning.over ? "back to baseline" : unusual(event.warning.service, event.warning);
  return event.exceeded ? `would have tripped: ${event.exceeded.reason.text}` : "some events were missed";
}

// Calls of each host in stretches of time, the oldest first: a sick host fails alone in its row, a dead service in all.
function drawHosts(hosts, members) {
  const stretches = [["a minute ago", 6, 5], ["10 s ago", 5, 4], ["3 s ago", 4, 3], ["in the last second", 3, null]];
  const head = element("tr");
  head.append(element("th", "Host"), ...stretches.map(([when]) => element("th", when, "cell")), element("th", "State"));
  document.querySelector("#hosts thead").replaceChildren(head);
  const rows = hosts.map((host) => {
    const line = element("tr");
    line.append(element("td", host.zone ? `${host.node} (${host.zone})` : host.node));
    for (const [, whole, part] of stretches) {
      const less = part === null ? { calls: 0, failed: 0 } : host.spans[part];
      const calls = Math.max(0, host.spans[whole].calls - less.calls), failed = Math.max(0, host.spans[whole].failed - less.failed);
      const share = calls ? failed / calls : 0;
      line.append(element("td", calls ? `${failed} of ${calls}` : "–", `cell ${share >= 0.5 ? "most" : share > 0.05 ? "some" : ""}`));
    }
    const state = element("td");
    state.append(badge(host.state));
    if (host.flags.sick) state.append(" unhealthy host");
    line.append(state);
    return line;
  });
  const troubled = new Set(hosts.map((host) => host.node));
  const others = members.filter((member) => !troubled.has(member.node) && ["myself", "live"].includes(member.presence));
  const names = others.slice(0, 5).map((member) => member.node).join(", ") + (others.length > 5 ? ` and ${others.length - 5} more` : "");
  if (others.length) {
    const line = element("tr"), none = element("td", "no failed calls in the last minute");
    none.colSpan = stretches.length + 1;
    line.append(element("td", names), none);
    rows.push(line);
  }
  document.querySelector("#hosts tbody").replaceChildren(...rows);
}

$("services").addEventListener("click", async (event) => {
  const name = event.target.closest("button")?.dataset.service;
  if (!name) return;
  selected = name;
  $("detail-week").hidden = true;
  await Promise.all([look(name), week("detail-week", name)]);
  $("detail").showModal();
});
$("detail").addEventListener("close", () => { selected = null; });
$("filter").addEventListener("input", draw);

// An override asks first.
$("actions").addEventListener("click", (event) => {
  const action = event.target.dataset.action;
  if (!action) return;
  const what = { force_open: "Reject all calls to", disable: "Allow all calls to", force_close: "Remove the override of" }[action];
  $("confirm-what").textContent = `${what} ${selected} on ${seen.agent.node}?`;
  $("all-hosts").hidden = seen.agent.gossip === "off";
  $("confirm").querySelector("form").elements.cluster.checked = false;
  $("confirm").dataset.action = action;
  $("lasting").hidden = action === "force_close";
  $("trouble").textContent = "";
  $("confirm").showModal();
});
$("yes").addEventListener("click", async (event) => {
  event.preventDefault();
  const form = $("confirm").querySelector("form"), action = $("confirm").dataset.action;
  const lasting = action === "force_close" ? "" : form.elements.for.value;
  const headers = { "content-type": "application/json" };
  // An Authorization header would replace the browser's login at a reverse proxy.
  if (form.elements.token.value) headers["breakerd-token"] = form.elements.token.value;
  const cluster = form.elements.cluster.checked;
  const body = { service: selected, action, cluster, reason: form.elements.reason.value || null, for_ms: lasting ? Number(lasting) : null };
  const answer = await fetch("v1/operate", { method: "POST", headers, body: JSON.stringify(body) });
  if (!answer.ok) {
    $("trouble").textContent = await problem(answer);
    return;
  }
  $("confirm").close();
  await read();
});

// What happens is shown at once, and read in full a moment later.
function showEvent(data) {
  const { transition, share } = JSON.parse(data);
  const changed = transition ?? share;
  const service = changed && seen.services.find((service) => service.service === changed.service);
  if (service && transition) Object.assign(service, { state: transition.to, next_ms: null });
  if (service && share) service.share_ppm = share.share_ppm;
  if (service) draw();
  soon ??= setTimeout(() => { soon = null; read(); }, 300);
}

// A browser opens at most six connections to a server, and a stream holds one. So only the tab that was shown last
// keeps a stream, and it relays the events to the other tabs. A tab without events still reads every few seconds.
const EVENTS = new URL("v1/events", location).href;
const tabs = new BroadcastChannel("breakerd-events");
let stream = null, claim = 0;

function openStream() {
  if (stream || document.hidden) return;
  // The fraction breaks ties between tabs that open a stream in the same millisecond.
  claim = Date.now() + Math.random();
  tabs.postMessage({ claim });
  const opened = stream = new EventSource(EVENTS);
  opened.addEventListener("message", ({ data }) => {
    tabs.postMessage({ source: EVENTS, data });
    showEvent(data);
  });
  // The browser does not reconnect after an error status, such as a proxy's 502 while the agent restarts.
  opened.addEventListener("error", () => {
    if (opened.readyState !== EventSource.CLOSED) return;
    closeStream();
    setTimeout(openStream, 5000);
  });
}

function closeStream() {
  stream?.close();
  stream = null;
}

function handOverStream() {
  if (stream) tabs.postMessage({ isFree: true });
  closeStream();
}

tabs.addEventListener("message", ({ data: message }) => {
  if (message.claim > claim) closeStream();
  if (message.isFree) openStream();
  if (message.source === EVENTS && !document.hidden) showEvent(message.data);
});
window.addEventListener("pagehide", handOverStream);
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return handOverStream();
  openStream();
  read();
});
openStream();
setInterval(() => {
  for (const line of document.querySelectorAll("#services tbody tr")) {
    const service = seen.services.find((service) => service.service === line.dataset.service);
    if (service && service.next_ms !== null) line.querySelector(".next").textContent = next(service);
  }
}, 500);
read();
