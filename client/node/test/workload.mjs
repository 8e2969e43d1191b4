// The workload of the conformance suite. tests/system/conformance/workload.rs describes its steps.

import { setTimeout as sleep } from "node:timers/promises";

import { RejectedError } from "breakerd";
import pRetry from "p-retry";

const PAUSE_MS = 5;

class QueryError extends Error {
  code = "ECONNREFUSED";
}

export class Workload {
  #client;
  #controller = new AbortController();
  #signal;
  #gate = new Promise((resolve) => (this.proceed = resolve));
  #sent = 0;
  #running = 0;
  #held = 0;
  #peak = 0;
  #results = [];

  constructor(client, callers, isCancellable, steps) {
    this.#client = client;
    if (isCancellable) this.#signal = this.#controller.signal;
    for (let started = 0; started < callers; started++) {
      this.#run(steps, "hold")
        .then(() => "ok", describe)
        .then((result) => this.#results.push(result));
    }
  }

  progress() {
    return [this.#sent, this.#held, this.#peak, ...this.#results].join(" ");
  }

  cancel() {
    this.#controller.abort();
    this.proceed();
  }

  async #run([step, ...rest], action) {
    if (step === undefined) return this.#query(action);
    const [verb, argument, waitMs] = step.split(":");
    const service = () => this.#client.service(argument, { waitMs: Number(waitMs) });
    const signal = this.#signal;
    switch (verb) {
      case "guard":
        return service().guard(() => this.#run(rest, action), { signal });
      case "retry": {
        const options = { retries: 1, minTimeout: PAUSE_MS, shouldRetry: service().shouldRetry(), signal };
        return pRetry((attempt) => this.#run(rest, attempt === 1 ? "fail" : action), options);
      }
      case "repeat":
      case "linger":
        await this.#run(rest, argument).catch((error) => error instanceof QueryError || Promise.reject(error));
        await sleep(PAUSE_MS, undefined, { signal });
        return this.#run(verb === "repeat" ? rest : [], action);
      case "parallel": {
        const calls = Array.from({ length: Number(argument) }, () => this.#run(rest, action));
        await Promise.allSettled(calls);
        return Promise.all(calls);
      }
      default:
        throw new RangeError(step);
    }
  }

  async #query(action) {
    const held = Number(action === "hold");
    this.#sent++;
    this.#held += held;
    this.#peak = Math.max(this.#peak, ++this.#running);
    try {
      if (held) await this.#gate;
      await sleep(PAUSE_MS, undefined, { signal: this.#signal });
    } finally {
      this.#running--;
      this.#held -= held;
    }
    if (action === "fail") throw new QueryError();
  }
}

function describe(error) {
  if (error instanceof RejectedError) return error.code;
  if (error instanceof QueryError) return "failed";
  return error.name === "AbortError" ? "cancelled" : error.name;
}
