// The caller for Node's clients. agent/benches/adapters/clients.py describes its arguments and its input.

import { Agent } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import axios from "axios";
import { Client, guardAgent, guardFetch } from "../dist/index.js";

const [client, mode, url] = process.argv.slice(2);
const options = { balance: mode === "balance" };

function withFetch() {
  const send = mode === "plain" ? fetch : guardFetch(new Client(), options);
  return async () => {
    const response = await send(url);
    await response.json();
    if (!response.ok) throw new Error(`status ${response.status}`);
  };
}

function withAxios() {
  const agent = new Agent({ keepAlive: true });
  const api = axios.create({ httpAgent: mode === "plain" ? agent : guardAgent(new Client(), agent, options) });
  return () => api.get(url);
}

const get = client === "fetch" ? withFetch() : withAxios();
for await (const line of createInterface({ input: process.stdin })) {
  const [count, pauseMs] = line.split(" ").map(Number);
  for (let sent = 0; sent < count; sent++) {
    await get();
    if (pauseMs) await sleep(pauseMs);
  }
  console.log();
}
