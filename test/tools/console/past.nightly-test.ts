// What the console shows does not depend on who was watching.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { openSession, Queue, Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { Overview } from "../../../tools/console/shared/overview.ts";
import type { ServiceListUpdate, ServiceUpdate } from "../../../tools/console/shared/services.ts";
import { searchSeed } from "../../support/seed.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";
import { waitForLine } from "./lines.ts";

for (const target of targets()) {
  test(`${target.name}: a console that starts late lists the same removed instances as one that watched`, async () => {
    await using member = await target.start();
    await using client = await connect(member.endpoint);
    await using early = await startConsole({ endpoints: member.endpoint });
    await client.kv.put("other", "");
    await client.kv.compact((await client.kv.put("other", "")).revision);
    await waitForLine(early, "/services");
    const random = createRandom(searchSeed());
    const running: { readonly address: string; close(): Promise<void>; crash(): Promise<unknown> }[] = [];
    const expected: string[] = [];
    for (let started = 0; started < 20 || running.length > 0;) {
      if (started < 20 && (running.length === 0 || random.next() < 0.55)) {
        // With few addresses, a process often starts before the lease of its predecessor has ended.
        const address = `a:${1 + Math.floor(random.next() * 2)}`;
        const process = client.clone();
        const session = await openSession(process);
        await new Registry(process, { session }).register({ service: "s", address });
        const isListed = async () => (await new Registry(client).inspect("s")).length === running.length + 1;
        await waitFor("the other processes have written their keys again", isListed);
        const crash = async (): Promise<void> => {
          await client.lease.revoke(session.id);
          await process.close();
        };
        running.push({ address, close: () => process.close(), crash });
        started += 1;
        continue;
      }
      const [{ address, close, crash }] = running.splice(Math.floor(random.next() * running.length), 1) as [
        (typeof running)[0],
      ];
      const isCrash = random.next() < 0.5;
      await (isCrash ? crash() : close());
      expected.unshift(`${address} ${isCrash ? "vanished" : "deregistered"}`);
    }
    // The key of a crashed process is still there when its successor registers.
    const crashed = await new Registry(client).register({ service: "s", address: "b:1" });
    const { value } = (await client.kv.get(crashed.key))!;
    await crashed.close();
    await client.kv.put(crashed.key, value, { leaseId: (await client.lease.grant({ ttl: "10m" })).id });
    await (await new Registry(client).register({ service: "s", address: "b:1" })).close();
    expected.unshift("b:1 deregistered", "b:1 replaced");
    await using late = await startConsole({ endpoints: member.endpoint });
    for (const server of [early, late]) {
      await waitForLine<ServiceListUpdate>(server, "/services", ({ services }) => services[0]?.instances === 0);
      const { departures } = await waitForLine<ServiceUpdate>(
        server,
        "/services/s",
        (line) =>
          line.departures[0]?.address === "b:1" &&
          line.departures[0].how === "deregistered" &&
          line.instances.length === 0 &&
          line.departures[1]?.how === "replaced",
      );
      assert.deepEqual(
        departures.map(({ address, how }) => `${address} ${how}`),
        expected,
      );
      assert.equal(departures[0]!.goneMs === undefined, server === late && target.name === "etcd");
    }
  });

  test(`${target.name}: the overview warns of dead letters in the queues that the user can read`, async () => {
    await using member = await target.start({ args: ["--bcrypt-cost=4"] });
    await using client = await connect(member.endpoint);
    for (const name of ["shop/mails", "billing/mails"]) {
      const queue = new Queue(client, name, { retry: { maxAttempts: 1 } });
      await queue.add("hello");
      await using _consumer = queue.consume(() => Promise.reject(new Error("no route"))).on("warning", () => {});
      await waitFor("the item is a dead letter", async () => (await queue.inspect()).deadLetters === 1);
    }
    for (const user of ["root", "ann"]) {
      await client.auth.roles.add(user);
      await client.auth.users.add(user, "password");
      await client.auth.users.grantRole(user, user);
    }
    await client.auth.roles.grantPermission("ann", "read", { prefix: "shop/" });
    await client.auth.enable();
    await using server = await startConsole({ endpoints: member.endpoint });
    // etcd shows the status of a cluster only to root.
    for (const name of target.name === "etcd" ? ["root"] : ["root", "ann"]) {
      const { cookie } = await callApi(server, "/login", { body: { name, password: "password" } });
      let overview: Overview | undefined;
      const warnings = () => overview!.findings.filter(({ code }) => code === "queue.deadLetters");
      await waitFor("the queues are checked", async () => {
        overview = (await callApi<Overview>(server, "/overview", { cookie })).body;
        return warnings().length > 0;
      });
      assert.deepEqual([warnings().length, overview!.areWorkloadsChecked], name === "root" ? [2, true] : [1, false]);
    }
  });
}
