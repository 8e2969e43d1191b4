// How soon a process exits after its last call.

import { test } from "node:test";

import { requestInChild } from "../balance-support.mjs";

test("a process exits within two seconds of a balanced request", (context) =>
  requestInChild(context, { after: "setTimeout(() => process.exit(1), 2000).unref()" }));
