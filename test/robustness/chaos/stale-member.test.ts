// A member that is started from an older copy of its data directory has lost log entries that it acknowledged.
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { test } from "node:test";
import { waitFor } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";
import { expectExit } from "./cluster/expect-exit.ts";

async function put({ wire }: ClusterMember, key: string): Promise<void> {
  const request = { key: Buffer.from(key), value: Buffer.from("v") };
  await waitFor(`put ${key}`, async () => "response" in (await wire.call("KV/Put", request)));
}

test("a member restored from an older copy stops, and refuses to start until it is replaced or forced", async () => {
  // Only the leader that received an acknowledgement can expose its loss, so leadership must be stable.
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false, args: ["--election-timeout=3000"] });
  const leader = await cluster.untilLeader();
  const [stale, other] = cluster.members.filter((member) => member !== leader) as [ClusterMember, ClusterMember];
  const copy = `${stale.volume.folder}.copy`;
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

  const reason = /lost log entries that it had acknowledged.*start it with --join/;
  await expectExit(stale, reason);

  // Without the leader, nothing but the data directory knows about the loss.
  await Promise.all([leader.process.kill(), other.process.kill()]);
  await expectExit(stale, reason);

  stale.process.start(["--force-new-cluster", "--max-session-ttl=0"]);
  assert(await stale.process.untilReady(60_000), stale.process.logTail);
  await stale.process.kill();
  stale.process.start();
  assert(await stale.process.untilReady(60_000), stale.process.logTail);
  assert.deepEqual(cluster.unexpectedEnds, []);
});
