// Requests each URL of its input at once, for agent/benches/pods. It prints those that succeed.

import { createInterface } from "node:readline";
import { Client, guardFetch } from "../dist/index.js";

const get = guardFetch(new Client(), { balance: process.argv.includes("balance") });

createInterface({ input: process.stdin }).on("line", async (url) => {
  try {
    const response = await get(url, { signal: AbortSignal.timeout(2000) });
    await response.text();
    if (response.ok) console.log(url);
  } catch (error) {
    console.error(url, String(error.cause ?? error));
  }
});
console.log("ready");
