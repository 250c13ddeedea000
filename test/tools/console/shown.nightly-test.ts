// The API acts only on what the user saw, finds what the command line prints, and puts the answer first.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { leaseId as paddedLeaseId } from "../../../lib/text/go-text.ts";
import { ConfigReleases, Mutex, openSession, Registry, startSingleton } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { Coordination } from "../../../tools/console/shared/coordination.ts";
import type { Explanation } from "../../../tools/console/shared/explanation.ts";
import type { LeasePage } from "../../../tools/console/shared/leases.ts";
import { type RbacRequest, type RbacState, subjectOf } from "../../../tools/console/shared/rbac.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

for (const target of targets()) {
  test(target.name, async (t) => {
    await using member = await target.start({ args: ["--bcrypt-cost=4"] });
    await using client = await connect(member.endpoint);
    await using server = await startConsole({ endpoints: member.endpoint });
    const statusOf = async (path: string, body: object): Promise<number> =>
      (await callApi(server, path, { body })).status;
    const { users, roles } = client.auth;

    await t.test("a new configuration does not replace a live one", async () => {
      const releases = new ConfigReleases(client, "releases/shop");
      await releases.publish({ limit: 1 });
      for (const baseVersion of [0, 1]) {
        const body = { name: releases.name, text: "other: 1", baseVersion, message: "", create: true };
        for (const step of ["preview", "publish"]) assert.equal(await statusOf(`/configs/${step}`, body), 409);
      }
      assert.equal((await releases.history()).length, 1);
    });

    await t.test("Resume does not undo a drain that the user has not seen", async () => {
      const registry = new Registry(client);
      await using registration = await registry.register({ service: "s", address: "a:1" });
      const read = async () => (await registry.inspect("s"))[0];
      const change = async (action: "drain" | "resume", state: string) => {
        await registry[action]((await read())!);
        await waitFor(`the instance is ${state}`, async () => (await read())?.state === state);
        const { key, address, registrationId: instanceId, revision } = (await read())!;
        return { service: "s", key, address, instanceId, revision: String(revision) };
      };
      const seen = await change("drain", "drained");
      await change("resume", "listed");
      const current = await change("drain", "drained");
      assert.deepEqual([await statusOf("/instances/resume", seen), registration.state], [409, "drained"]);
      assert.equal(await statusOf("/instances/resume", current), 200);
    });

    await t.test("a change to a role fails if the role has changed since it was shown", async () => {
      await roles.add("app");
      await users.add("ann", "password");
      const grant = { do: "grant", role: "app", scope: "prefix", path: "app/" } as const;
      const { body: shown } = await callApi<RbacState>(server, "/rbac");
      const send = (request: RbacRequest) => statusOf("/rbac", { ...request, seen: subjectOf(shown, request) });
      const concurrent = await Promise.all([send({ ...grant, access: "read" }), send({ ...grant, access: "write" })]);
      assert.deepEqual(concurrent.sort(), [200, 409]);
      assert.equal(await send({ do: "grant-role", user: "ann", role: "app" }), 409);
      assert.equal(await send({ do: "delete-role", role: "app" }), 409);
    });

    await t.test("a lock with a waiter sorts above jobs with standbys, and an empty queue is no warning", async () => {
      await using stack = new AsyncDisposableStack();
      for (const _ of [1, 2]) {
        const session = stack.use(await openSession(client));
        stack.use(startSingleton(client, "a-job", ({ signal }) => once(signal, "abort"), { session }));
      }
      const mutex = new Mutex(client, "z-lock");
      const lock = await mutex.acquire();
      const waiter = new Mutex(client, "z-lock", { session: stack.use(await openSession(client)) }).acquire();
      const read = async () => (await callApi<Coordination>(server, "/coordination")).body.locks;
      await waitFor("both have a waiter", async () => (await read()).filter(({ waiting }) => waiting > 0).length === 2);
      assert.deepEqual(
        (await read()).map(({ name }) => name),
        ["z-lock", "a-job"],
      );
      await lock.release();
      await (await waiter).release();
      const { findings } = (await callApi<Explanation>(server, "/explanations/queue/mails")).body;
      assert.deepEqual(
        findings.map(({ code, level }) => `${level} ${code}`),
        ["good queue.none"],
      );
    });

    await t.test("a lease is found by its ID as the command line prints it, also by a limited user", async () => {
      const { id } = await client.lease.grant({ ttl: "10m", id: 0x0abc_def0_1234_5678n });
      await client.kv.put("app/key", "", { leaseId: id });
      await client.kv.put("hidden", "", { leaseId: (await client.lease.grant({ ttl: "10m" })).id });
      await roles.grantPermission("app", "read", { prefix: "app/" });
      await roles.add("root");
      await users.add("root", "password");
      await users.grantRole("root", "root");
      await users.grantRole("ann", "app");
      await client.auth.enable();
      for (const name of ["root", "ann"]) {
        const { cookie } = await callApi(server, "/login", { body: { name, password: "password" } });
        for (const find of [paddedLeaseId(id), ` ${paddedLeaseId(id).toUpperCase()} `, id.toString(16), String(id)]) {
          const { body } = await callApi<LeasePage>(server, `/leases?${new URLSearchParams({ find })}`, { cookie });
          assert.deepEqual(
            body.leases.map((lease) => lease.id),
            [id.toString(16)],
            `${name}: ${find}`,
          );
        }
      }
    });
  });
}
