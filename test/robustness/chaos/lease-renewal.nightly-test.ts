// Renewed leases must not expire while apply is blocked behind a large deletion.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { fill } from "../../support/fill.ts";
import { isLongRun } from "../../support/iterations.ts";
import { waitFor } from "../../support/wait.ts";
import { Cluster } from "./cluster/cluster.ts";

// Only at full size does the deletion outlast a TTL. test/server/core/replica/lease-renewal.slow-test.ts covers the mechanism.
const [keys, ttl] = isLongRun ? [400_000, "2s" as const] : [2000, "30s" as const];

test("renewed leases survive a put that waits behind a large deletion", async () => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const { endpoint } = await cluster.untilLeader();
  await using setup = await connect(endpoint);
  await Promise.all([0, 1, 2, 3].map((part) => fill(setup, `many/${part}/`, keys / 4)));
  await setup.auth.users.add("root", "secret");
  await setup.auth.users.grantRole("root", "root");
  await setup.auth.enable();
  await using client = await connect({ endpoints: [endpoint], credentials: { username: "root", password: "secret" } });
  const ids = await Promise.all(Array.from({ length: 20 }, async () => (await client.lease.grant({ ttl })).id));

  let isDone = false;
  const renewals = Promise.allSettled(
    ids.map((id) =>
      waitFor("the deletion ends", () => client.lease.keepAliveOnce(id, { timeout: "1m" }).then(() => isDone), 120_000),
    ),
  );
  const deletion = client.kv.delete({ prefix: "many/" }, { timeout: "2m" });
  await waitFor("the deletion is visible", async () => (await client.kv.get("many/3/0")) === undefined);
  // The put may time out on the server; it blocks apply all the same.
  await Promise.allSettled([client.kv.put("many/3/99", "x")]);
  await deletion;
  isDone = true;
  assert.deepEqual(
    (await renewals).filter(({ status }) => status === "rejected"),
    [],
  );
  assert.equal((await client.lease.list()).length, ids.length);
});
