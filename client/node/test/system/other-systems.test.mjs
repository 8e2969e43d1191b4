// A program starts and makes its calls on a developer's machine, which has no agent. Each test imitates a system.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { DEADLINE_MS } from "../until.mjs";

/** Runs a function in a process that imitates the system, and returns its result. */
function runOn(platform, program) {
  const source = `
    Object.defineProperty(process, "platform", { value: "${platform}" });
    if (process.platform === "win32") for (const name of ["getuid", "geteuid", "getgid", "getegid"]) delete process[name];
    (${program})().then((result) => console.log(JSON.stringify(result ?? null)));`;
  const settings = { cwd: new URL("../..", import.meta.url), env: {}, timeout: DEADLINE_MS };
  return JSON.parse(execFileSync(process.execPath, ["--eval", source], settings));
}

async function makeCalls() {
  const { Client, FakeClient } = await import("breakerd");
  const warnings = [];
  const logger = { warn: (text) => warnings.push(text) };
  const fake = new FakeClient();
  fake.openAfter("pay", 2);
  const clients = {
    plain: new Client({ logger }),
    named: new Client({ logger, socket: "/nonexistent/agent.sock", deadlineMs: 3_600_000 }),
    local: new Client({ logger, localBreaker: { failures: 2, waitMs: 600_000 } }),
    fake,
  };
  const endings = {};
  for (const [name, client] of Object.entries(clients)) {
    endings[name] = [];
    for (let call = 0; call < 3; call++) {
      const guarded = client.service("pay").guard(() => Promise.reject(new Error("down")));
      endings[name].push(await guarded.catch((error) => error.name));
    }
    await client.close();
  }
  return { endings, warnings };
}

for (const platform of ["win32", "darwin"]) {
  test(`${platform}: calls pass with one warning; local breaker and fake still reject`, () => {
    const { endings, warnings } = runOn(platform, makeCalls);
    const allowed = ["Error", "Error", "Error"];
    const tripped = ["Error", "Error", "RejectedError"];
    assert.deepEqual(endings, { plain: allowed, named: allowed, local: tripped, fake: tripped });
    assert.deepEqual(
      warnings.map((text) => text.split("; ").at(-1)),
      Array(3).fill("the agent needs Linux"),
    );
  });
}
