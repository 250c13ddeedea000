// The conditions under which `lease.open` rejects.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InvalidArgumentError } from "../../../sdk/index.ts";
import { eachTarget, rejection } from "../harness.ts";

eachTarget((world) => {
  test("a TTL that could expire during an election is rejected", async () => {
    const client = await world.connect({ electionTimeout: "1s" });
    const error = await rejection(client.lease.open({ ttl: "3s" }));
    assert(error instanceof InvalidArgumentError);
    assert.match(error.message, /4000 ms/);
    await assert.rejects(client.lease.open({ ttl: "10s", margin: "10s" }), InvalidArgumentError);
    const lease = await client.lease.open({ ttl: "4s", margin: "3s" });
    assert.equal(lease.marginMs, 3000);
    await lease.close();
  });

  test("a lease is not opened once the client has begun to close, even if its grant was in flight", async (t) => {
    const client = await world.connect();
    await client.lease.open({ ttl: "60s" });
    const grant = client.lease.grant.bind(client.lease);
    const granting = t.mock.method(client.lease, "grant", async (options: Parameters<typeof grant>[0]) => {
      const granted = await grant(options);
      void client.close();
      return granted;
    });
    await assert.rejects(client.lease.open({ ttl: "60s" }), { code: "CLOSED" });
    await assert.rejects(client.lease.open({ ttl: "60s" }), { code: "CLOSED" });
    assert.equal(granting.mock.callCount(), 1);
  });
});
