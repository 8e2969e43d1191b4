// The Node client in the gRPC conformance suite. It reads one command from each line, and prints one line for it.

import { createInterface } from "node:readline";

import { Client, rejectionOf } from "breakerd";
import { clientInterceptor, serverInterceptor } from "breakerd/grpc";

import { connect, invoke, listen } from "./grpc-support.mjs";

const client = new Client({ deadlineMs: 10_000 });
const channels = new Map();

function channelTo(address, waitMs) {
  const key = `${address} ${waitMs}`;
  if (!channels.has(key))
    channels.set(key, connect(address, { interceptors: [clientInterceptor(client, { waitMs })] }));
  return channels.get(key);
}

const commands = {
  async call(address, method, kind, deadlineMs, waitMs, cancelMs, ...words) {
    const channel = channelTo(address, Number(waitMs));
    const deadline = Date.now() + (Number(deadlineMs) || Infinity);
    const running = invoke(channel, method, kind, words.join(" "), { deadline });
    const timer = Number(cancelMs) ? setTimeout(() => running.call.cancel(), Number(cancelMs)) : undefined;
    const { code, messages, error } = await running;
    clearTimeout(timer);
    await client.flush();
    return `${code} ${messages.length} ${rejectionOf(error)?.code ?? "-"}`;
  },
  async serve(address) {
    const getStock = (parent, onReply) =>
      invoke(channelTo(address, 0), "/shop.Stock/Get", "unary", parent.request, { parent, onReply });
    const handle = (call, answer) => {
      const finish = (error, reply) => answer(error && { code: error.code, details: error.details }, reply);
      getStock(call, (error) => (error ? finish(error) : getStock(call, finish)));
    };
    const methods = ["/shop.Orders/Get", "/grpc.health.v1.Health/Check"].map((path) => [path, "unary", handle]);
    return String((await listen(methods, { interceptors: [serverInterceptor(client)] })).port);
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [verb, ...words] = line.split(" ");
  console.log(await commands[verb](...words));
}
await client.close();
process.exit();
