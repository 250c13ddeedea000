// The first write of a registration does not read its key, so it learns of an earlier value only when its compare fails.
import assert from "node:assert/strict";
import { defaultSession, Registry } from "../../../../recipes/index.ts";
import { simulate } from "../../../support/simulation.ts";
import { waitFor } from "../../../support/wait.ts";

simulate("a first write whose session is lost before the response moves to the next lease", async ({ start }) => {
  const { client, proxy, faults } = await start();
  const first = await defaultSession(client);
  const write = faults.holdResponse("KV/Txn");
  const registering = new Registry(client).register({ service: "s", address: "h:1", timeout: "2m" });
  await write.reached;
  // The renewals still arrive, so the lease outlives its session.
  const revoke = faults.holdRequest("Lease/LeaseRevoke");
  proxy.blackhole("toClient");
  await waitFor("the loss of the session", () => first.lost !== undefined, 60_000);
  proxy.heal();
  await using registration = await registering;
  assert.equal((await client.kv.get(registration.key))?.leaseId, (await defaultSession(client)).id);
  await revoke.release();
});
