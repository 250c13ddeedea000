// Tests of group membership.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Group, type GroupMemberList, openSession } from "../../recipes/index.ts";
import { CodecError, InvalidArgumentError, TimeoutError } from "../../sdk/index.ts";
import { rejection } from "../sdk/harness.ts";
import { simulate } from "../support/simulation.ts";
import { waitFor } from "../support/wait.ts";
import { connectThroughProxy, eachTarget } from "./support.ts";

const ids = (list: readonly { readonly id: string }[]): string => list.map(({ id }) => id).join(" ");

/** Records a list's events as strings. */
function record(list: GroupMemberList<unknown>): string[] {
  const seen: string[] = [];
  list.on("change", ({ joined, left, lost, updated }) => {
    const parts = { joined, left, lost, updated };
    // One entry per member, because concurrent changes may be batched.
    for (const [what, members] of Object.entries(parts)) for (const { id } of members) seen.push(`${what} ${id}`);
  });
  return seen;
}

eachTarget((world) => {
  test("the member list reports joins, updates, leaves and expiries", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}workers`;
    const group = new Group(client, name);
    await using list = await group.members();
    const seen = record(list);
    const session = await openSession(client, { ttl: "60s" });
    const a = await group.join({ id: "a", data: { slots: 4 } });
    const b = await new Group(client, name, { session }).join({ id: "b" });
    await waitFor("both are there", () => ids(list.members) === "a b");
    assert.deepEqual([list.get("a")?.data, list.get("b")?.data], [{ slots: 4 }, undefined]);
    assert(Math.abs(Date.now() - list.get("a")!.joinedAt!.getTime()) < 3_600_000);
    assert(list.get("a")!.joinRevision < list.get("b")!.joinRevision);
    const { incarnation } = list.get("a")!;
    await a.update({ slots: 5 });
    await waitFor("the change", () => seen.length === 3);
    assert.deepEqual([list.get("a")?.data, list.get("a")?.incarnation], [{ slots: 5 }, incarnation]);
    await a.close();
    // Simulate a crash: no graceful leave and no rejoin.
    await client.lease.revoke(session.id);
    await waitFor("nobody is left", () => list.members.length === 0);
    assert.deepEqual(seen.slice(0, 5), ["joined a", "joined b", "updated a", "left a", "lost b"]);
    assert.equal(a.state, "closed");
    await b.close();
    await a.close();
  });

  test("a deleted membership is recreated, and a join with the same ID replaces it", async () => {
    const [one, two] = await Promise.all([world.connect(), world.connect()]);
    const name = `${world.prefix()}g`;
    const first = await new Group(one, name).join({ id: "a", data: "first" });
    await two.kv.delete(first.key);
    await waitFor("it is back", () => first.epoch === 2 && first.state === "joined");
    const second = await new Group(two, name).join({ id: "a", data: "second" });
    await waitFor("the first member is replaced", () => first.state === "replaced");
    await first.close();
    await using list = await new Group(one, name).members();
    assert.deepEqual([ids(list.members), list.get("a")?.data], ["a", "second"]);
    await second.close();
  });

  test("member data is validated, and nested groups are ignored", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}g`;
    const group = new Group(client, name, { schema: z.object({ port: z.number() }) });
    assert((await rejection(group.join({ data: { port: "80" } as never }))) instanceof CodecError);
    assert((await rejection(group.join({ id: "a/b", data: { port: 80 } }))) instanceof InvalidArgumentError);
    const membership = await group.join({ data: { port: 80 } });
    assert((await rejection(membership.update({} as never))) instanceof CodecError);
    assert.deepEqual(membership.data, { port: 80 });
    await using list = await group.members();
    const invalid: string[] = [];
    list.on("invalid", (key) => invalid.push(key));
    await client.kv.put(`${name}/`, "");
    await client.kv.put(`${name}/bad`, "not JSON");
    await client.kv.put(`${name}/below/x`, '{"port":1}');
    await client.kv.put(`${name}/other`, '{"port":81}');
    await waitFor("the last", () => list.get("other") !== undefined);
    const ports: number[] = list.members.map(({ data }) => data.port);
    assert.deepEqual(ports.sort(), [80, 81]);
    assert.deepEqual(invalid, [`${name}/bad`]);
    await membership.close();
  });

  test("close() rejects during an outage and completes later", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const name = `${world.prefix()}g`;
    const session = await openSession(cut.client, { ttl: "60s" });
    const membership = await new Group(cut.client, name, { session }).join();
    await cut.proxy.refuse();
    await assert.rejects(membership.close(), {
      name: "TimeoutError",
      outcome: "unknown",
      message: /retrying in the background/,
    });
    await cut.proxy.accept();
    await waitFor("it is gone", async () => (await direct.kv.count({ prefix: name })) === 0);
  });
});

simulate("a member rejoins after losing its session in a partition", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const name = "g";
  await using list = await new Group(direct, name).members();
  const seen = record(list);
  const group = new Group(cut.client, name, { session: { ttl: "5s" } });
  const membership = await group.join({ id: "a", data: 1 });
  const states: string[] = [];
  membership.on("state", (state) => states.push(state));
  await using own = await group.members();
  cut.proxy.refuse();
  await waitFor("the others see it go", () => seen.at(-1) === "lost a");
  assert.equal(ids(own.members), "a", "a partitioned member keeps its last list");
  assert(own.staleForMs() > 0);
  const waiting = await rejection(group.join({ id: "late", timeout: 100 }));
  assert(waiting instanceof TimeoutError, String(waiting));
  assert.match(waiting.message, /after 100 ms waiting for membership late in group .*: .*127\.0\.0\./);
  cut.proxy.heal();
  await waitFor("it is back", () => ids(list.members) === "a" && membership.state === "joined");
  assert(membership.epoch >= 2);
  assert.equal(list.get("a")?.data, 1);
  assert(states.includes("joining"), states.join());
  await membership.close();
  await waitFor("it left", () => seen.at(-1) === "left a");
});
