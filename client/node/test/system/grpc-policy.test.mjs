// The balancing policy for gRPC.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import grpc from "@grpc/grpc-js";
import { FakeClient, rejectionOf } from "breakerd";
import { clientInterceptor } from "breakerd/grpc";

import { elapse, passUntil } from "../clock.mjs";
import { connect, invoke, listen, orThrow } from "../grpc-support.mjs";
import { startAgent } from "../support.mjs";
import { until, withTimeout } from "../until.mjs";

/** Starts three replicas, which answer with their addresses. */
async function start(context, client, methodConfig) {
  const replicas = [{}, {}, {}];
  for (const replica of replicas) {
    const get = (_, answer) => {
      if (!replica.isFrozen) return answer(replica.error, replica.address);
      replica.stuck++;
      replica.onStuck?.();
    };
    const watch = (call) => call.write(replica.address);
    Object.assign(
      replica,
      { stuck: 0 },
      await listen([
        ["/pay/unary", "unary", get],
        ["/pay/server", "server", watch],
      ]),
    );
  }
  const addresses = replicas.map(({ address }) => address);
  const config = {
    loadBalancingConfig: [{ breakerd: {} }],
    methodConfig: [{ name: [{ service: "pay" }], ...methodConfig }],
  };
  const channel = connect(addresses, { "grpc.service_config": JSON.stringify(config) });
  context.after(() => [channel.close(), replicas.map(({ server }) => server.forceShutdown())]);
  const interceptors = [clientInterceptor(client)];
  const plain = () => invoke(channel, "/pay/unary", "unary", "");
  const answered = new Set();
  return {
    replicas,
    addresses,
    plain,
    guarded: (kind = "unary", settings) => invoke(channel, `/pay/${kind}`, kind, "", { interceptors, ...settings }),
    connectAll: () => until(async () => answered.add(orThrow(await plain())).size === 3),
  };
}

/** Starts an agent that gives the weight zero to the addresses in `excluded`. */
async function withWeights(context, slowMs = 0) {
  const agent = await startAgent(context);
  const excluded = [];
  agent.verbs.choosing = () => {
    for (const address of excluded) agent.send(`weight\tpay\t${address}\t0\t1\t1`);
    agent.send(`weights\tpay\t0\t${slowMs * 1000}\t0`);
  };
  const chosen = [];
  agent.verbs.chosen = (address, calls, wasOverdue, result, micros) =>
    chosen.push(...Array(Number(calls)).fill({ address, wasOverdue, result, micros }));
  return { ...agent, excluded, chosen: () => agent.client.flush().then(() => chosen.splice(0)) };
}

test("calls follow the weights from the first one, and count for their replica", async (context) => {
  const agent = await withWeights(context);
  const { guarded, addresses } = await start(context, agent.client);
  agent.excluded.push(...addresses.slice(0, 2));
  const answers = await Promise.all(Array.from({ length: 20 }, () => guarded().then(orThrow)));
  assert.deepEqual(answers, Array(20).fill(addresses[2]));
  assert.deepEqual(
    (await agent.chosen()).map(({ address }) => address),
    answers,
  );
  assert.equal(await agent.results(20), Array(20).fill("success").join());
});

test("a replica that is out keeps its weight, and is not tested", async (context) => {
  const agent = await startAgent(context);
  const { guarded, addresses, connectAll } = await start(context, agent.client);
  await connectAll();
  const [out] = addresses;
  agent.verbs.choosing = () => agent.send(`out\tpay\t${out}\ntest\tpay\t${out}\nweights\tpay\t0\t0\t0`);
  let calls = 0;
  await until(async () => orThrow(await guarded()) === out && ++calls === 10);
  await agent.client.flush();
  assert.doesNotMatch(agent.received.join(), /testing/);
});

test("a frozen replica gets only one guarded call, but its full unguarded share", async (context) => {
  const { guarded, plain, replicas, connectAll } = await start(context, new FakeClient());
  await connectAll();
  const [frozen] = replicas;
  frozen.isFrozen = true;
  for (const [send, stuck] of [
    [plain, 20],
    [guarded, 1],
  ]) {
    let answered = (frozen.stuck = 0);
    for (let sent = 1; sent <= 60; sent++) {
      send().then(() => answered++);
      await until(() => answered + frozen.stuck === sent);
    }
    assert.equal(frozen.stuck, stuck);
  }
});

test("a frozen call becomes overdue and times out, unlike an open stream", async (context) => {
  const agent = await withWeights(context, 50);
  const { guarded, replicas, addresses, connectAll } = await start(context, agent.client);
  await connectAll();
  const [address, ...others] = addresses;
  agent.excluded.push(...others);
  await once(guarded("server").call, "data");
  assert.equal(await agent.results(1, passUntil), "success");
  assert.deepEqual(await agent.chosen(), [{ address, wasOverdue: "0", result: "success", micros: "" }]);
  replicas[0].isFrozen = true;
  const isOverdue = () => replicas[0].stuck > 0 && elapse(100, true);
  await withTimeout((ms) => guarded("unary", { deadline: Date.now() + ms }), isOverdue);
  assert.deepEqual(
    (await agent.chosen()).map(({ wasOverdue, result }) => [wasOverdue, result]),
    [["1", "timeout"]],
  );
});

test("gRPC's retry takes another replica, and the call counts once", async (context) => {
  const agent = await withWeights(context);
  const backoff = { initialBackoff: "0.001s", maxBackoff: "0.001s", backoffMultiplier: 1 };
  const retryPolicy = { maxAttempts: 2, retryableStatusCodes: ["UNAVAILABLE"], ...backoff };
  const { guarded, replicas, addresses, connectAll } = await start(context, agent.client, { retryPolicy });
  await connectAll();
  replicas[0].error = { code: grpc.status.UNAVAILABLE };
  for (let call = 0; call < 60; call++) orThrow(await guarded());
  assert.equal(await agent.results(60), Array(60).fill("success").join());
  const chosen = await agent.chosen();
  assert.ok(chosen.length > 60);
  for (const { address, result } of chosen) assert.equal(result, address === addresses[0] ? "failure" : "success");
});

test("a hedged call counts for the replica that answers", async (context) => {
  const agent = await withWeights(context);
  const hedgingPolicy = { maxAttempts: 2, hedgingDelay: "0.01s" };
  const { guarded, replicas, connectAll } = await start(context, agent.client, { hedgingPolicy });
  await connectAll();
  context.mock.timers.enable({ apis: ["setTimeout"] });
  Object.assign(replicas[0], { isFrozen: true, onStuck: () => context.mock.timers.tick(10) });
  await until(async () => {
    const winner = orThrow(await guarded());
    assert.deepEqual(
      (await agent.chosen()).map(({ address }) => address),
      [winner],
    );
    return replicas[0].stuck >= 3;
  });
});

test("if all weights are zero, the replicas' breakers decide", async (context) => {
  const agent = await withWeights(context);
  const { guarded, addresses } = await start(context, agent.client);
  agent.excluded.push(...addresses);
  const probed = orThrow(await guarded());
  await passUntil(() => agent.received.some((line) => line.startsWith(`report\tpay/${probed}\tp\tsuccess`)));
  await agent.reports();
  agent.verbs.acquire = () =>
    agent.send(`rejected\t0\t${agent.received.at(-1).split("\t")[1]}\topen\tfailure_rate\town\t\tdown`);
  for (const kind of ["unary", "server"]) {
    const { code, error } = await guarded(kind);
    assert.deepEqual([code, rejectionOf(error)?.code], [grpc.status.UNAVAILABLE, "failure_rate"]);
  }
  assert.doesNotMatch(await agent.results(0), /success|failure/);
});

test("without any replica, a call is a failure of the service", async (context) => {
  const client = new FakeClient();
  const { guarded, replicas } = await start(context, client);
  for (const { server } of replicas) server.forceShutdown();
  assert.equal((await guarded()).code, grpc.status.UNAVAILABLE);
  assert.deepEqual(
    client.outcomes("pay").map(({ kind }) => kind),
    ["grpc_14"],
  );
});
