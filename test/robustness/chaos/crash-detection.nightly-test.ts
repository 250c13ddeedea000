// Locks with `revokeOnDisconnect`, on member processes and real sockets. The simulator sweeps the timing; these cases
// check that the client tells a graceful shutdown from a reset.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Mutex } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { Cluster } from "./cluster/cluster.ts";

/** Long enough for a busy machine. No test waits for the TTL. */
const graceMs = 4000;
const session = { ttl: "4m", revokeOnDisconnect: { grace: graceMs } } as const;
const acquire = (client: Client) => new Mutex(client, "lock", { session }).acquire();

for (const [size, role, fault] of [
  [1, "leader", "stop"],
  [3, "leader", "kill"],
  [3, "follower", "kill"],
] as const) {
  test(`a lock survives a ${fault} of its member, a ${role} in a cluster of ${size}`, async () => {
    await using cluster = await Cluster.start({ size, hasNetwork: false });
    const leader = await cluster.untilLeader();
    const member = role === "leader" ? leader : cluster.members.find((other) => other !== leader)!;
    const endpoints = [member, ...cluster.members].map(({ endpoint }) => endpoint);
    await using client = await connect({ endpoints, loadBalancingPolicy: "pickFirst" });
    await using lock = await acquire(client);
    await member.process[fault]();
    await sleep(graceMs);
    await cluster.heal();
    await waitFor("the session has settled", () => lock.state !== "suspended");
    assert.equal(lock.state, "held");
    assert((await lock.commit(client.txn().then())).succeeded);
  });
}

for (const kind of ["current", "abandoned"]) {
  test(`a reset of the ${kind} connection aborts the signal before the lock is taken over`, async () => {
    await using cluster = await Cluster.start({ size: 1, hasNetwork: false });
    const { endpoint } = await cluster.untilLeader();
    await using proxy = await TcpProxy.start(endpoint);
    await using client = await connect({ endpoints: proxy.endpoint, followMembership: false });
    await using other = await connect(endpoint);
    const lock = await acquire(client);
    if (kind === "abandoned") {
      proxy.blackhole();
      await once(lock.session, "state");
      assert(lock.session.remainingMs() > graceMs);
    }
    await proxy.refuse();
    await using _next = await acquire(other);
    assert.deepEqual([lock.signal.aborted, lock.state, lock.session.remainingMs()], [true, "lost", 0]);
    assert.match(lock.signal.reason.message, /within the grace period/);
  });
}
