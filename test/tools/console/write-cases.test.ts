import assert from "node:assert/strict";
import { test } from "node:test";
import { routes } from "../../../tools/console/api/index.ts";
import { requestSchema } from "../../../tools/console/api/rbac.ts";
import { disableAuthCase, enableAuthCase, writeCases } from "./write-cases.ts";

test("every write route, and every change of access control, is tested under faults", () => {
  const cases = [...writeCases, disableAuthCase, enableAuthCase];
  const writes = routes.filter((route) => "write" in route);
  assert.deepEqual(new Set(cases.map(({ route }) => route)), new Set(writes.map(({ path }) => path)));
  assert.deepEqual(
    new Set(cases.filter(({ route }) => route === "/rbac").map(({ variant }) => variant)),
    new Set(requestSchema.options.flatMap(({ shape }) => [...shape.do.values])),
  );
});
