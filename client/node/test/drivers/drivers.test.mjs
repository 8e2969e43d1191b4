// Guards pg, ioredis and node-redis against real servers. Run it under tests/scripts/with-databases.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";

import Redis from "ioredis";
import pg from "pg";
import { createClient } from "redis";

import { FakeClient } from "../../dist/index.js";
import { until } from "../until.mjs";

assert.ok(process.env.PGPORT && process.env.REDIS_PORT, "run this test under tests/scripts/with-databases");
const redisAddress = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
const ignore = () => {};

/** Asserts how a call counts, and that exactly the failures run the fallback. */
async function counts(expected, call) {
  const fake = new FakeClient();
  const answer = await fake
    .service("db")
    .guard(call, { fallback: () => "fallback" })
    .catch(ignore);
  const [{ result, kind = "" }] = fake.outcomes("db");
  assert.equal(`${result} ${kind}`.trim(), expected, String(call));
  assert.equal(answer === "fallback", /^(failure|timeout)/.test(expected), String(call));
}

/** Returns the addresses of servers that never answer, that disconnect, and that refuse. */
async function sickServers(context) {
  const listen = async (handle) => {
    const server = net.createServer((socket) => handle?.(socket.on("error", ignore).resume())).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address();
    if (handle) context.after(() => server.close());
    else server.close();
    return { host: "127.0.0.1", port };
  };
  return { silent: await listen(ignore), closing: await listen((socket) => socket.end()), refusing: await listen() };
}

test("pg", async (context) => {
  const connect = async (options) => {
    const client = new pg.Client(options).on("error", ignore);
    await client.connect();
    context.after(() => client.end());
    return client;
  };
  const [db, admin, { silent, closing, refusing }] = [await connect(), await connect(), await sickServers(context)];
  await db.query("create temporary table orders (id int primary key)");
  await counts("ignored sql_23505", () => db.query("insert into orders values (1), (1)"));
  await counts("ignored sql_42601", () => db.query("selec"));
  await counts("ignored sql_42703", () => db.query("select timeout"));
  await counts("ignored sql_08p01", () => db.query("select $1::int, $2::int", [1]));
  await counts("failure RangeError", async () => new Date(NaN).toISOString());
  await counts("success", () => db.query("select * from orders"));
  await counts("success", async () => (await db.query("select 1 id, 503 status, '{}'::json headers")).rows[0]);

  const slow = "select pg_sleep(30)";
  const interrupt = (verb) => {
    const signal = `select pg_${verb}_backend(pid) from pg_stat_activity where pid = $1 and wait_event = 'PgSleep'`;
    return until(async () => (await admin.query(signal, [db.processID])).rowCount);
  };
  await Promise.all([counts("abandoned", () => db.query(slow)), interrupt("cancel")]);
  await Promise.all([counts("failure sql_57p01", () => db.query(slow)), interrupt("terminate")]);
  await counts("failure connect", () => db.query("select 1"));
  await counts("failure connect", () => connect(refusing));
  await counts("failure connect", () => connect(closing));
  await admin.query("create role node_limited login connection limit 0");
  await counts("failure sql_53300", () => connect({ user: "node_limited" }));
  await admin.query("drop role node_limited");
  await counts("timeout", async () => (await connect({ statement_timeout: 20 })).query(slow));
  await counts("timeout", async () => (await connect({ query_timeout: 20 })).query("select pg_sleep(5)"));
  await counts("timeout", () => connect({ ...silent, connectionTimeoutMillis: 20 }));
  const pool = new pg.Pool({ ...silent, max: 1, connectionTimeoutMillis: 20 });
  await Promise.all(
    ["timeout", "timeout pool_timeout"].map((expected) => counts(expected, () => pool.query("select 1"))),
  );
});

async function checkReplies(redis, send) {
  await redis.set("node:text", "a");
  await counts("success", () => redis.get("node:absent"));
  await counts("ignored redis_err", () => redis.incr("node:text"));
  await counts("ignored redis_wrongtype", () => send("lpop", "node:text"));
  await send("config", "set", "maxmemory", "1");
  try {
    await counts("failure redis_oom", () => redis.set("node:text", "b"));
    await counts("failure redis_oom", () => redis.multi().set("node:text", "b").exec());
  } finally {
    await send("config", "set", "maxmemory", "0");
  }
}

test("ioredis", async (context) => {
  const connect = (options) => {
    const client = new Redis({ disconnectTimeout: 0, ...options }).on("error", ignore);
    context.after(() => client.disconnect());
    return client;
  };
  const [redis, { silent, closing, refusing }] = [connect(redisAddress), await sickServers(context)];
  await checkReplies(redis, (...words) => redis.call(...words));
  await counts("timeout", () => connect({ ...silent, commandTimeout: 20 }).get("a"));
  await counts("failure connect", () => connect({ ...refusing, maxRetriesPerRequest: 0 }).get("a"));
  await counts("failure connect", () => connect({ ...refusing, enableOfflineQueue: false }).get("a"));
  await counts("failure connect", () => connect({ ...closing, retryStrategy: null }).get("a"));
});

test("node-redis", async (context) => {
  const connect = (socket) =>
    createClient({ socket: { ...socket, reconnectStrategy: false } })
      .on("error", ignore)
      .connect();
  const [redis, { silent, closing, refusing }] = [await connect(redisAddress), await sickServers(context)];
  context.after(() => redis.destroy());
  await checkReplies(redis, (...words) => redis.sendCommand(words));
  await redis.watch("node:text");
  await redis.set("node:text", "c");
  await counts("ignored conflict", () => redis.multi().get("node:text").exec());
  await counts("abandoned", () => redis.withAbortSignal(AbortSignal.abort()).get("a"));
  await counts("timeout", () => connect({ ...silent, socketTimeout: 20 }));
  await counts("failure connect", () => connect(refusing));
  await counts("failure connect", () => connect(closing));
});
