// A name whose addresses are servers on loopback, and a balancing fetch for it.

import { execFile, execFileSync } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { promisify } from "node:util";

import { guardFetch } from "breakerd";

import { startAgent } from "./support.mjs";
import { DEADLINE_MS, HOUR_MS } from "./until.mjs";

// Otherwise Node leaves an address for the next if this process pauses while it connects.
net.setDefaultAutoSelectFamilyAttemptTimeout(HOUR_MS);

// Node's own dispatcher must exist first, or the package installs its own.
void Response;
export const undici = await import("undici");
/** It has the earlier interface for dispatchers, and programs still bring it. */
export const undici6 = await import("undici6");

const REQUEST = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=pay.test -addext";
/** A key with its self-signed certificate. */
export const PEM = execFileSync("openssl", [...REQUEST.split(" "), "subjectAltName=DNS:pay.test,DNS:other.test"], {
  stdio: "pipe",
  encoding: "utf8",
});
export const TLS = { ca: PEM, cert: PEM, key: PEM };

const SERVERS = {
  http: (handler) => http.createServer(handler),
  https: (handler) => https.createServer({ ...TLS, requestCert: true }, handler),
  h2: (handler) => http2.createSecureServer({ ...TLS, requestCert: true }, handler),
};

/** Starts pods on 127.0.0.1 and the following addresses. Each answers with its index, unless `handle` is replaced. */
export async function startPods(context, protocol, count, agentOptions) {
  const agent = await startAgent(context, agentOptions);
  const site = { agent, port: 0, pods: [], sockets: [], answer: [] };
  site.handle = (request, response, index) =>
    response.writeHead(Number(request.url.slice(1)) || site.pods[index].status).end(String(index));
  for (let index = 0; index < count; index++) {
    const server = SERVERS[protocol]((request, response) => site.handle(request, response, index));
    // undici measures idleness by the clock that tests advance, so only the library must find a connection too old.
    server.keepAliveTimeout = 600_000;
    const pod = { server, status: 200, isFrozen: false };
    pod.listener = net.createServer({ noDelay: true }, (socket) => {
      site.sockets.push(socket.on("error", () => {}));
      if (pod.isFrozen) socket.resume();
      else server.emit("connection", socket);
    });
    site.answer.push(`127.0.0.${index + 1}`);
    await once(pod.listener.listen(site.port, site.answer[index]), "listening");
    site.port = pod.listener.address().port;
    site.pods.push(pod);
  }
  context.after(() => {
    for (const { listener } of site.pods) listener.close();
    for (const socket of site.sockets) socket.destroy();
  });
  context.mock.method(dns, "lookup", (name, options, callback = options) => {
    const found = (net.isIP(name) ? [name] : site.answer).map((address) => ({ address, family: net.isIP(address) }));
    if (found.length === 0) setImmediate(callback, Object.assign(new Error(name), { code: "ENOTFOUND" }));
    else setImmediate(callback, null, ...(options.all ? [found] : Object.values(found[0])));
  });
  let weights = "weights\tpay\t0\t0\t0";
  agent.verbs.choosing = () => agent.send(weights);
  const guard = (options) => guardFetch(agent.client, { fetch, name: () => "pay", ...options });
  return Object.assign(site, {
    guard,
    url: `${protocol === "http" ? "http" : "https"}://pay.test:${site.port}`,
    fetch: guard({ balance: protocol === "http" || { tls: { ...TLS } } }),
    get: async (path = "", init) => (await site.fetch(`${site.url}/${path}`, init)).text(),
    open: () => site.sockets.filter(({ destroyed }) => !destroyed).length,
    weigh(values, { spread = 0, slowMs = 0, tests = [], out = [] } = {}) {
      const lines = values.map((value, at) => `weight\tpay\t127.0.0.${at + 1}:${site.port}\t${value * 1e6}\t0\t0\n`);
      for (const [verb, pods] of Object.entries({ out, test: tests }))
        lines.push(...pods.map((at) => `${verb}\tpay\t127.0.0.${at + 1}:${site.port}\n`));
      weights = `${lines.join("")}weights\tpay\t0\t${slowMs * 1000}\t${spread * 1e6}`;
      agent.verbs.choosing();
      return agent.client.flush();
    },
    /** Returns the fields of these lines after the service, without ports. */
    async lines(verb) {
      await agent.client.flush();
      const lines = agent.received.filter((line) => line.startsWith(`${verb}\tpay\t`));
      return lines.map((line) => line.replaceAll(`:${site.port}`, "").split("\t").slice(2).join(" "));
    },
    /** Returns the address and result of each call that was reported for an instance. */
    async chosen() {
      await agent.client.flush();
      const lines = agent.received.map((line) => line.split("\t")).filter(([verb]) => verb === "chosen");
      return lines.flatMap(([, , name, calls, , result]) =>
        Array(Number(calls)).fill(`${name.replace(`:${site.port}`, "")} ${result}`),
      );
    },
  });
}

export function setGlobal(context, dispatcher) {
  const keys = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
  const before = Object.fromEntries(keys.map((key) => [key, globalThis[key]]));
  undici.setGlobalDispatcher(dispatcher);
  context.after(() => Object.assign(globalThis, before));
}

/** Runs a process that makes one balanced request over TLS, between two pieces of code. It must exit with success. */
export async function requestInChild(context, { before = "", after = "" }) {
  const site = await startPods(context, "https", 2);
  const folder = mkdtempSync(`${tmpdir()}/breakerd-`);
  context.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(`${folder}/ca.pem`, PEM);
  const program = `
    ${before};
    const { FakeClient, guardFetch } = require("breakerd");
    dns.lookup = (name, options, done) => done(null, [1, 2].map((last) => ({ address: "127.0.0." + last, family: 4 })));
    const pem = fs.readFileSync(process.env.NODE_EXTRA_CA_CERTS);
    guardFetch(new FakeClient(), { fetch, balance: { tls: { cert: pem, key: pem } } })("${site.url}")
      .then((response) => response.text())
      .then(() => { ${after} });`;
  const [env, cwd] = [{ NODE_EXTRA_CA_CERTS: `${folder}/ca.pem` }, new URL(".", import.meta.url)];
  await promisify(execFile)(process.execPath, ["-e", program], { env, cwd, timeout: DEADLINE_MS });
}
