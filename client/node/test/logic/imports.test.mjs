// The library's folders do not import each other in a circle.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

/** As in agent/docs/internals/architecture.md. Each may import those before it, and the modules of the top level. */
const FOLDERS = "base outcome cache pool call wait choose repeat http balance link grpc".split(" ");

test("a folder imports only those before it", () => {
  // The compiled modules have no imports of types.
  const [sources, compiled] = ["../../src", "../../dist"].map((path) => fileURLToPath(new URL(path, import.meta.url)));
  const modules = readdirSync(sources, { recursive: true }).filter((path) => /\/.*\.ts$/.test(path));
  assert.deepEqual(new Set(modules.map(dirname)), new Set(FOLDERS));
  const imports = modules.flatMap((module) => {
    const text = readFileSync(join(compiled, module.replace(/ts$/, "js")), "utf8");
    return [...text.matchAll(/require\("(\.[^"]+)"\)/g)].map(([, path]) => [module, join(dirname(module), path)]);
  });
  assert.ok(imports.length > modules.length);
  const rank = (module) => FOLDERS.indexOf(dirname(module));
  assert.deepEqual(
    imports.filter(([module, imported]) => rank(imported) > rank(module)),
    [],
  );
});
