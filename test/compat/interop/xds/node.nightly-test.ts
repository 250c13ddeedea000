// Runs most xDS cases with @grpc/grpc-js-xds against one member. `npm run interop` also runs the other clients, and etcd.
import { test } from "node:test";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { casesWith } from "./cases.ts";
import { nodeClient } from "./clients.ts";
import { Fixture } from "./fixture.ts";

/** Left to `npm run interop`, to save time. */
const omitted = /^(fractional|spillover|ten instances|weight changes|outlier detection|TLS|stale servers)/;

test("@grpc/grpc-js-xds follows the registry", async (t) => {
  await using member = await quorateTarget().start();
  await using fixture = new Fixture(nodeClient, [member]);
  await fixture.start();
  for (const [title, work] of Object.entries(casesWith(2000)).filter(([title]) => !omitted.test(title))) {
    await t.test(title, async (t) => t.diagnostic(String((await fixture.scoped(work)) ?? "ok")));
  }
});
