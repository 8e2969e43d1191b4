// Servers for the tests, and a scripted agent that shows what the real client sends.

import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";

import { Client } from "breakerd";

import timers from "../dist/base/timers.js";
import { HOUR_MS, until } from "./until.mjs";

/** Returns what a caller sees of a call. */
export async function settled(call) {
  try {
    return { value: await call() };
  } catch (error) {
    return { error: [error?.name, error?.message, error?.cause?.message] };
  }
}

/** Starts an HTTP server. `open` counts the responses that still hold a connection. */
export async function serve(context, handler) {
  const state = { open: 0 };
  const server = http.createServer((request, response) => {
    state.open++;
    response.sendDate = false;
    response.on("close", () => state.open--);
    handler(request, response);
  });
  server.keepAliveTimeout = HOUR_MS;
  context.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return Object.assign(state, { url: `http://127.0.0.1:${server.address().port}` });
}

/** The ways in which a closed breaker allows a call. */
export const MODES = { "by a decision": {}, "by a permit with a timeout": { permits: "required", timeoutMs: HOUR_MS } };

/** Starts an agent that allows all calls to `pay`, and a client that has its decision. */
export async function startAgent(
  context,
  { permits = "none", timeoutMs = 0, mayRetry = 1, isAway = false, localBreaker, workers, waitMs } = {},
) {
  const folder = mkdtempSync(`${tmpdir()}/breakerd-`);
  const terms = `1000000\t${timeoutMs * 1000}\t${mayRetry}`;
  const heartbeat = "heartbeat\t8";
  const forced = "pay\tforced_open\toverride\toperator\t\tforced";
  const [reports, warnings, received] = [[], [], []];
  let [held, inFlight, isForced, send, connection] = [0, 0, false, undefined, undefined];
  const verbs = {
    acquire() {
      if (isForced) return send(`rejected\t0\t${forced}`);
      held++;
      send(`decision\tpay\td\t${terms}\t${permits}\t1\t\tclosed\ngranted\t0\tp\t${terms}`);
    },
    report(ticket, result, micros, kind) {
      if (ticket === "p") held--;
      reports.push({ result, kind, tookMs: micros / 1000 });
    },
    succeeded(ticket, calls, durations) {
      for (let call = 0; call < calls; call++) verbs.report(ticket, "success", durations.split(",")[call]);
    },
    used: (allowed, rejected, calls) => (inFlight = Number(calls)),
    sync: () => send("synced"),
  };
  const server = net.createServer(async (socket) => {
    connection = socket;
    await once(socket, "data");
    socket.write(Buffer.from(`BRKD\x02\x80\0\0${heartbeat}\n`, "latin1"));
    send = (line) => socket.writable && socket.write(`${line}\n`);
    // Heartbeats follow the library's clock, which may be stopped.
    const beats = timers.setInterval(send, 250, heartbeat).unref();
    socket.on("close", () => timers.clearInterval(beats));
    const lines = createInterface({ input: socket }).on("error", () => socket.destroy());
    lines.on("line", (line) => {
      received.push(line);
      verbs[line.split("\t")[0]]?.(...line.split("\t").slice(2));
    });
  });
  const listen = () => once(server.listen(`${folder}/agent`), "listening");
  if (!isAway) await listen();
  const client = new Client({
    socket: `${folder}/agent`,
    deadlineMs: HOUR_MS,
    localBreaker,
    workers,
    waitMs,
    logger: { warn: (text) => warnings.push(text) },
  });
  context.after(async () => {
    await client.close();
    server.close();
    rmSync(folder, { recursive: true });
  });
  const agent = {
    client,
    socket: `${folder}/agent`,
    pay: client.service("pay"),
    warnings,
    received,
    listen,
    verbs,
    send: (line) => send(line),
    disconnect: () => connection.destroy(),
    kill() {
      server.close();
      connection.destroy();
    },
    inFlight: () => client.flush().then(() => inFlight + held),
    forceOpen() {
      isForced = true;
      send(`decision\tpay\tf\t0\t\t0\tnone\t0\t${forced}`);
      return client.flush();
    },
    /** Waits for this many reports, and until no call is left. Returns the new reports. */
    async reports(count = 1, wait = until) {
      await wait(async () => (await agent.inFlight()) === 0 && reports.length >= count);
      return reports.splice(0);
    },
    results: async (count, wait) => (await agent.reports(count, wait)).map(({ result }) => result).join(),
  };
  if (!isAway) await agent.pay.guard(() => {}).then(() => agent.reports());
  return agent;
}

/** Waits until no timer keeps the process alive. */
export function noTimerIsLeft() {
  return until(async () => {
    await new Promise(setImmediate);
    return !process.getActiveResourcesInfo().includes("Timeout");
  });
}
