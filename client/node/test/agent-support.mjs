// axios and got with an agent, in front of pods.

import http from "node:http";
import https from "node:https";

import axios from "axios";
import { guardAgent } from "breakerd";
import got from "got";

import { startPods, TLS } from "./balance-support.mjs";

/** Each takes a URL, an agent and options, and resolves to the body. A status of 400 or more is an error. */
export const CLIENTS = {
  async axios(url, agent, { body, stream, retries, ...options } = {}) {
    const agents = { httpAgent: agent, httpsAgent: agent };
    const send = () => axios(url, { ...agents, data: body?.(), responseType: stream ? "stream" : "text", ...options });
    // axios has no retries of its own. Its plugins repeat the request from a handler of its error.
    return (await (retries ? send().catch(send).catch(send) : send())).data;
  },
  got(url, agent, { body, stream, retries = 0, timeout, ...options } = {}) {
    const retry = { limit: retries, backoffLimit: 1, noise: 0 };
    const all = {
      agent: { http: agent, https: agent },
      body: body?.(),
      retry,
      timeout: { request: timeout },
      ...options,
    };
    return stream ? got.stream(url, all) : got(url, all).text();
  },
};

export function plainAgent(context, url, options) {
  const agent = new (url.startsWith("https") ? https : http).Agent({ keepAlive: true, ...TLS, ...options });
  context.after(() => agent.destroy());
  return agent;
}

/** Starts pods, and gives them a balancing agent with the options `pool`. */
export async function startSite(context, { protocol = "http", pods = 1, pool, guard, ...agentOptions } = {}) {
  const site = await startPods(context, protocol, pods, agentOptions);
  const options = { name: () => "pay", balance: true, ...guard };
  site.pool = guardAgent(site.agent.client, plainAgent(context, site.url, pool), options);
  site.request = (path = "", more) =>
    (protocol === "http" ? http : https).request(`${site.url}/${path}`, { agent: site.pool, ...more });
  site.queued = () => Object.values(site.pool.requests).flat();
  site.get = (path = "", more) => CLIENTS.axios(`${site.url}/${path}`, site.pool, { validateStatus: null, ...more });
  return site;
}
