// Lease tests that wait for the keepalives and expiries of real servers. lease.test.ts has those in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { eachTarget, fastArgs, type World } from "../harness.ts";
import { checkDetach, untilRenewed } from "./lease-cases.ts";

function againstServers(world: World): void {
  test("many leases share one stream", async () => {
    const client = await world.connect();
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const other = await world.connect({ endpoints: proxy.endpoint });
    const leases = await Promise.all(Array.from({ length: 50 }, () => other.lease.open({ ttl: "12s" })));
    await Promise.all(leases.map(untilRenewed));
    assert.equal(proxy.connections, 1);
    await other.close({ timeout: "60s" });
    const left = new Set(await client.lease.list());
    assert(leases.every((lease) => !left.has(lease.id)));
  });

  test("detach lets a lease expire", async () => {
    await checkDetach(await world.connect());
  });

  test("a lease survives the restart of its server", async () => {
    await using server = await world.target.start({ args: fastArgs });
    const client = await world.connect({ endpoints: server.endpoint });
    const lease = await client.lease.open({ ttl: "24s" });
    await server.kill();
    await server.start();
    await untilRenewed(lease);
    await client.close();
  });
}

eachTarget(againstServers, { isConcurrent: true });
