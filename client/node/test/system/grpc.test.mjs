// The interceptors for gRPC.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import grpc from "@grpc/grpc-js";
import { FakeClient, rejectionOf } from "breakerd";
import { clientInterceptor, serverInterceptor } from "breakerd/grpc";

import { elapse, pass, passDuring, passUntil, useExactTime } from "../clock.mjs";
import { connect, invoke, KINDS, listen, orThrow } from "../grpc-support.mjs";
import { MODES, startAgent } from "../support.mjs";
import { HOUR_MS, until, withTimeout } from "../until.mjs";

const { OK, CANCELLED, DEADLINE_EXCEEDED, UNAVAILABLE } = grpc.status;
const STREAMS = KINDS.slice(1);
const soon = () => Date.now() + 300;
const metadataOf = (note) => grpc.Metadata.fromHttp2Headers({ note });

/** Starts a server whose answer is what the request names: a status, `quiet`, or `open` for headers alone. */
async function start(context, client, options, channelOptions) {
  const calls = [];
  const handle = async (call, answer) => {
    const text = String(call.request ?? (await once(call, "data"))[0]);
    calls.push(call);
    if (text === "quiet") return;
    call.sendMetadata(metadataOf(JSON.stringify(call.metadata.getMap())));
    if (text === "open") return;
    const error = Number(text) ? { code: Number(text), details: "as requested", metadata: metadataOf("bad") } : null;
    if (answer) return answer(error, text, metadataOf("good"));
    call.write(text);
    if (error) call.emit("error", error);
    else call.end(metadataOf("good"));
  };
  const { server, address } = await listen(KINDS.map((kind) => [`/pay/${kind}`, kind, handle]));
  const channel = connect(address, { interceptors: [clientInterceptor(client, options)], ...channelOptions });
  const twin = connect(address, channelOptions);
  context.after(() => [channel.close(), twin.close(), server.forceShutdown()]);
  const through = (which) => (kind, text, settings) => invoke(which, `/pay/${kind}`, kind, text, settings);
  return { calls, channel, guarded: through(channel), plain: through(twin) };
}

/** Makes the agent reject calls, and returns the function that ends that. */
function refuse({ verbs, send }) {
  const { acquire } = verbs;
  verbs.acquire = () => send("rejected\t0\tpay\topen\tfailure_rate\town\t10000\tdown");
  return () => (verbs.acquire = acquire);
}

test("statuses count as the table says", async (context) => {
  const table = JSON.parse(readFileSync(new URL("../../../../tests/data/outcomes.json", import.meta.url))).grpc;
  const client = new FakeClient();
  const { guarded } = await start(context, client);
  for (const { code } of table) assert.equal((await guarded("unary", String(code))).code, code);
  assert.deepEqual(
    client.outcomes("pay").map(({ result, kind }) => [result, kind ?? ""]),
    table.map(({ outcome, kind }) => [outcome, kind ?? ""]),
  );
});

for (const [mode, options] of Object.entries(MODES)) {
  test(`a call that is allowed ${mode} looks like an unguarded one`, async (context) => {
    const agent = await startAgent(context, options);
    const { guarded, plain } = await start(context, agent.client, {}, { "grpc.max_send_message_length": 10 });
    const observe = async (send, kind, text) => {
      const [message, sent] = [typeof text === "string" ? Buffer.from(text) : text, metadataOf("first")];
      const running = send(kind, message, { metadata: sent });
      message.fill?.("9");
      sent.set("note", "changed");
      const { code, messages, headers, metadata, error } = await running;
      const failure = error && [error.message, Object.keys(error)];
      return [code, messages, headers?.get("note"), metadata.get("note"), failure, sent.getOptions()];
    };
    for (const kind of KINDS) {
      for (const [text, result] of [
        ["0", "success"],
        ["5", "ignored"],
        ["14", "failure"],
        ["far too large", "ignored"],
        [{}, "ignored"],
      ]) {
        assert.deepEqual(await observe(guarded, kind, text), await observe(plain, kind, text));
        assert.equal(await agent.results(), result, `${kind} ${text}`);
      }
    }
  });
}

test("a rejection is UNAVAILABLE with its reason, and fails no outer guard", async (context) => {
  const client = new FakeClient();
  const { guarded, calls } = await start(context, client);
  client.openBreaker("pay");
  for (const kind of KINDS) {
    const running = client.service("page").guard(() => guarded(kind, "0").then(orThrow));
    await assert.rejects(running, (error) => error.code === UNAVAILABLE && rejectionOf(error).code === "test");
  }
  await once(guarded("client", "0", { ends: false }).call.end("more"), "finish");
  assert.deepEqual([calls, client.outcomes("page"), client.rejections("pay")], [[], [], 5]);
});

test("an outer guard and a second interceptor share the permit", async (context) => {
  const client = new FakeClient();
  const { guarded } = await start(context, client);
  const interceptors = [clientInterceptor(client), clientInterceptor(client)];
  for (const text of ["0", "14", {}])
    await Promise.allSettled([
      client.service("pay").guard(() => guarded("unary", text, { interceptors }).then(orThrow)),
    ]);
  assert.deepEqual(
    client.outcomes("pay").map(({ result }) => result),
    ["success", "failure", "ignored"],
  );
});

test("options name the service, and invalid ones are reported", async (context) => {
  const { client, received, warnings } = await startAgent(context, { permits: "required" });
  const { guarded } = await start(context, client, { name: (method) => (method === "/pay/unary" ? "pay/one" : 7) });
  received.length = 0;
  for (const kind of ["unary", "server"]) await guarded(kind, "0");
  assert.deepEqual(
    received.flatMap((line) => line.match(/^acquire\t(\S+)/)?.[1] ?? []),
    ["pay/one", "pay"],
  );
  assert.match(warnings.join(), /`name` returned the invalid value 7/);
  assert.throws(() => clientInterceptor(client, { waitMs: -1 }), RangeError);
  for (const create of [clientInterceptor, serverInterceptor]) assert.throws(() => create({}), /needs a Client/);
});

test("the policy's timeout ends a unary call, but not a stream", async (context) => {
  const agent = await startAgent(context, { timeoutMs: 100 });
  const { guarded, calls } = await start(context, agent.client);
  const stream = guarded("server", "quiet");
  await until(() => calls.length === 1);
  assert.equal((await guarded("unary", "quiet")).code, DEADLINE_EXCEEDED);
  assert.equal(await agent.results(), "timeout");
  pass(200);
  calls[0].end();
  assert.equal((await stream).code, OK);
  assert.deepEqual(
    (await agent.reports()).map(({ result, tookMs }) => [result, tookMs]),
    [["success", 100]],
  );
});

test("an interrupted call counts only if its caller was waiting", async (context) => {
  for (const [kind, settings, results] of [
    ...KINDS.map((kind) => [kind, {}, ["abandoned", "timeout"]]),
    ["client", { ends: false }, []],
    ["bidi", { ends: false, reads: false }, []],
  ]) {
    const client = new FakeClient();
    const { guarded, calls } = await start(context, client);
    const running = guarded(kind, "quiet", settings);
    await until(() => calls.length > 0);
    await elapse(10);
    running.call.cancel();
    assert.equal((await running).code, CANCELLED);
    const send = (ms) => guarded(kind, "quiet", { ...settings, deadline: Date.now() + ms });
    assert.equal((await withTimeout(send, () => calls.length > 1 && elapse(300, true))).code, DEADLINE_EXCEEDED);
    assert.deepEqual(
      client.outcomes("pay").map(({ result }) => result),
      results,
      kind,
    );
  }
});

test("a reset at the deadline is a timeout", async (context) => {
  const client = new FakeClient();
  const { guarded, calls } = await start(context, client);
  const deadline = Date.now() + HOUR_MS;
  const running = guarded("server", "quiet", { deadline });
  await until(() => calls.length > 0);
  context.mock.method(Date, "now", () => deadline);
  calls[0].emit("error", { code: CANCELLED });
  assert.deepEqual([(await running).code, client.outcomes("pay")], [CANCELLED, [{ result: "timeout" }]]);
});

test("a stream that has responded succeeds when it is cancelled or stays open", async (context) => {
  useExactTime(context);
  const agent = await startAgent(context);
  const { guarded } = await start(context, agent.client);
  for (const kind of STREAMS) {
    const { call } = guarded(kind, "open");
    call.on("metadata", () => call.cancel());
    assert.equal(await agent.results(), "success");
  }
  const { call } = guarded("bidi", "open");
  pass(7);
  await once(call, "metadata");
  const [{ result, tookMs }] = await agent.reports(1, passUntil);
  assert.deepEqual([result, tookMs], ["success", 7]);
});

test("a silent stream is in flight only if its method usually responds", async (context) => {
  const agent = await startAgent(context);
  const { guarded } = await start(context, agent.client);
  for (let call = 0; call < 10; call++) await guarded("server", "0");
  guarded("bidi", "quiet");
  assert.equal(await agent.inFlight(), 0);
  guarded("server", "quiet");
  assert.equal(await agent.inFlight(), 1);
});

test("calls wait for a permit until their deadline or cancellation", async (context) => {
  const agent = await startAgent(context, { permits: "required" });
  const { guarded, calls } = await start(context, agent.client, { waitMs: HOUR_MS });
  const allow = refuse(agent);
  const parentUntil = (deadline) => Object.assign(new EventEmitter(), { getDeadline: () => deadline });
  const parent = parentUntil(Infinity);
  const patient = KINDS.map((kind) => guarded(kind, kind));
  const cancelled = [guarded("bidi", "0"), guarded("unary", "0", { parent })];
  for (const settings of [{ deadline: 1 }, { deadline: new Date(soon()) }, { parent: parentUntil(soon() + 100) }])
    assert.equal((await passDuring(guarded("unary", "0", settings))).code, DEADLINE_EXCEEDED);
  cancelled[0].call.cancel();
  parent.emit("cancelled");
  for (const running of cancelled) assert.equal((await running).code, CANCELLED);
  assert.deepEqual([calls.length, parent.listenerCount("cancelled")], [0, 0]);
  allow();
  assert.deepEqual((await passDuring(Promise.all(patient))).map(orThrow), KINDS);
  assert.equal(await agent.results(4), "success,success,success,success");
});

test("a deadline after a wait is no timeout of the service", async (context) => {
  const agent = await startAgent(context, { permits: "required", waitMs: HOUR_MS });
  const { guarded, calls } = await start(context, agent.client);
  const allow = refuse(agent);
  const send = async (ms) => {
    const running = guarded("unary", "quiet", { deadline: Date.now() + ms });
    await agent.client.flush().then(allow);
    await passUntil(() => calls.length > 0);
    return running;
  };
  const { code } = await withTimeout(send, () => calls.length > 0 && elapse(10, true));
  assert.deepEqual([code, await agent.results()], [DEADLINE_EXCEEDED, "abandoned"]);
});

test("a closed channel returns the permit, and later calls throw as usual", async (context) => {
  const agent = await startAgent(context, { permits: "required" });
  const { guarded, channel } = await start(context, agent.client);
  const running = guarded("unary", "0");
  channel.close();
  assert.deepEqual([(await running).code, await agent.results()], [UNAVAILABLE, "cancelled"]);
  const interceptors = [clientInterceptor(new FakeClient())];
  assert.throws(() => guarded("unary", "0", { interceptors }), /shut down/);
});

/** Returns an interceptor that delays the start, as one that fetches a token does. */
const startingAfter = (promise) => (options, nextCall) =>
  new grpc.InterceptingCall(nextCall(options), {
    start: (metadata, listener, next) => promise.then(() => next(metadata, listener)),
  });

const startingInNextTick = (options, nextCall) =>
  new grpc.InterceptingCall(nextCall(options), {
    start: (metadata, listener, next) => process.nextTick(next, metadata, listener),
  });

/** Returns an interceptor that lists the statuses that pass it. */
const listing = (codes) => (options, nextCall) =>
  new grpc.InterceptingCall(nextCall(options), {
    start: (metadata, listener, next) =>
      next(metadata, { onReceiveStatus: (status, forward) => [codes.push(status.code), forward(status)] }),
  });

for (const [mode, options] of Object.entries(MODES)) {
  test(`a call allowed ${mode} fails once, uncounted, on a closed channel`, async (context) => {
    const agent = await startAgent(context, options);
    for (const kind of KINDS) {
      for (const delays of [[startingAfter(Promise.resolve())], [startingInNextTick]]) {
        const { guarded, channel } = await start(context, agent.client);
        const codes = [];
        const interceptors = [listing(codes), ...delays, clientInterceptor(agent.client)];
        const calls = [guarded(kind, "0", { interceptors })];
        channel.close();
        calls.push(guarded(kind, "0", { interceptors }));
        for (const { code, error } of await Promise.all(calls)) {
          const outer = new FakeClient();
          await assert.rejects(outer.service("page").guard(() => Promise.reject(error)));
          assert.deepEqual(
            [code, outer.outcomes("page").filter(({ result }) => result === "failure")],
            [UNAVAILABLE, []],
          );
        }
        assert.doesNotMatch(await agent.results(0), /failure|success/);
        assert.deepEqual(codes, [UNAVAILABLE, UNAVAILABLE], kind);
      }
    }
  });

  test(`a call allowed ${mode} fails once, uncounted, if a later interceptor throws`, async (context) => {
    const agent = await startAgent(context, options);
    const { guarded, channel } = await start(context, agent.client);
    const fail = () => assert.fail("no token");
    const having = (requester) => (options, nextCall) => new grpc.InterceptingCall(nextCall(options), requester);
    const passAndFail = (metadata, listener, next) => [next(metadata, listener), fail()];
    for (const kind of KINDS) {
      for (const faulty of [fail, having({ start: fail }), having({ start: passAndFail })]) {
        const codes = [];
        const interceptors = [
          listing(codes),
          startingAfter(Promise.resolve()),
          clientInterceptor(agent.client),
          faulty,
        ];
        const { details } = await guarded(kind, "0", { interceptors });
        assert.doesNotMatch(await agent.results(0), /failure|success/);
        assert.deepEqual([details, codes], ["no token", [UNAVAILABLE]], kind);
      }
    }
    await until(() => channel.getChannel().internalChannel.callCount === 0);
  });
}

test("a server names its services, and gives each call a scope until it ends", async (context) => {
  const { client, received } = await startAgent(context, { permits: "required" });
  const { guarded } = await start(context, client);
  let afterwards;
  const handle = (call, answer = () => call.end()) => {
    const second = () => guarded("unary", "0", { onReply: answer });
    const first = () => guarded("unary", "0", { onReply: second });
    afterwards = once(call, "cancelled").then(() => guarded("unary", "0"));
    if (call.request) first();
    else call.on("data", first);
  };
  const methods = [
    ...KINDS.map((kind) => [`/shop.Orders/${kind}`, kind, handle]),
    ["/grpc.health.v1.Health/Check", "unary", handle],
    ["/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "bidi", handle],
  ];
  const { server, address } = await listen(methods, { interceptors: [serverInterceptor(client)] });
  const channel = connect(address);
  context.after(() => [channel.close(), server.forceShutdown()]);
  assert.equal((await invoke(channel, "/shop.Unknown/Get", "unary", "0")).code, grpc.status.UNIMPLEMENTED);
  const fields = (verb, index) =>
    received.filter((line) => line.startsWith(verb)).map((line) => line.split("\t")[index]);
  for (const [path, kind] of methods) {
    assert.equal((await invoke(channel, path, kind, "0")).code, OK);
    await afterwards;
    assert.deepEqual(fields("acquire", 6).slice(-3), [undefined, "1", undefined], path);
  }
  assert.deepEqual(fields("serves", 1), ["shop.Orders"]);
});
