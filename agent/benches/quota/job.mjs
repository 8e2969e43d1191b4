// `job.mjs NAME URL` is a job with four parallel calls.

import { setTimeout } from "node:timers/promises";

import { Client, guardFetch } from "../../../client/node/dist/index.js";

const [name, url] = process.argv.slice(2);
const guarded = guardFetch(new Client(), { fetch, name: () => name, waitMs: 120_000 });

async function runJob() {
  for (;;) {
    await guarded(url)
      .then((response) => response.arrayBuffer())
      .catch(console.error);
    await setTimeout(50); // The work on the item.
  }
}

await Promise.all(Array.from({ length: 4 }, runJob));
