// A member that is started from an older copy of its data directory has lost log entries that it acknowledged.
import assert from "node:assert/strict";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { waitFor } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

async function put({ wire }: ClusterMember, key: string): Promise<void> {
  const request = { key: Buffer.from(key), value: Buffer.from("v") };
  await waitFor(`put ${key}`, async () => "response" in (await wire.call("KV/Put", request)));
}

async function startUntilWaiting({ process }: ClusterMember): Promise<void> {
  process.start();
  const logged = /lost log entries that it had acknowledged.*waiting to repair/s;
  await waitFor("the member waits for its repair", () => logged.test(process.logTail.split("--- life").at(-1) ?? ""));
}

test("a member restored from an older copy does not serve until it is repaired or forced", async () => {
  // Only the leader that received an acknowledgement can expose its loss, so leadership must be stable.
  // Without a free place for a learner, the repair waits.
  const args = ["--election-timeout=3000", "--max-learners=0"];
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false, args });
  const leader = await cluster.untilLeader();
  const [stale, other] = cluster.members.filter((member) => member !== leader) as [ClusterMember, ClusterMember];
  const copy = `${stale.volume.folder}.copy`;
  await waitFor("the member can be repaired", () => existsSync(join(stale.volume.folder, "member", "rejoin.json")));
  await stale.process.kill();
  cpSync(stale.volume.folder, copy, { recursive: true });
  stale.process.start();
  assert(await stale.process.untilReady(60_000), stale.process.logTail);
  // The put can only commit with the acknowledgement that is about to be lost.
  await other.process.freeze();
  await put(leader, "acknowledged");
  other.process.thaw();
  await stale.process.kill();
  stale.volume.empty();
  cpSync(copy, stale.volume.folder, { recursive: true });

  await startUntilWaiting(stale);
  await stale.process.kill();

  // Without the leader, nothing but the data directory knows about the loss.
  await Promise.all([leader.process.kill(), other.process.kill()]);
  await startUntilWaiting(stale);
  await stale.process.kill();

  stale.process.start(["--force-new-cluster", "--max-session-ttl=0"]);
  assert(await stale.process.untilReady(60_000), stale.process.logTail);
  await stale.process.kill();
  stale.process.start();
  assert(await stale.process.untilReady(60_000), stale.process.logTail);
  assert.deepEqual(cluster.unexpectedEnds, []);
});
