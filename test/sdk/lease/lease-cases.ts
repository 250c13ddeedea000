// Shared by the lease tests in virtual time and those against real servers.
import assert from "node:assert/strict";
import type { LeaseHandle } from "../../../sdk/for-recipes.ts";
import { type Client, QuorateError } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { rejection } from "../harness.ts";

/** Waits for the next renewal, and until no keepalive is overdue. */
export async function untilRenewed(lease: LeaseHandle): Promise<void> {
  const before = lease.deadlineMs;
  await waitFor(
    "it is renewed",
    () => (lease.state === "held" && lease.deadlineMs > before) || lease.lost !== undefined,
    60_000,
  );
  assert.equal(lease.lost, undefined);
}

export async function checkDetach(client: Client): Promise<void> {
  const lease = await client.lease.open({ ttl: "9s" });
  const { id } = lease;
  await untilRenewed(lease);
  lease.detach();
  assert.deepEqual([lease.state], ["closed"]);
  await waitFor("the lease has expired", async () => (await client.lease.timeToLive(id)) === undefined, 30_000, 250);
  const error = await rejection(client.lease.keepAliveOnce(id));
  assert(error instanceof QuorateError && error.code === "LEASE_NOT_FOUND");
}
