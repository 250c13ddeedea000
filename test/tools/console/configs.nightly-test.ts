// The console's configuration API: permissions, read-only mode, secrets and concurrent changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { ConfigReleases, generateEncryptionKey, loadConfig, releaseSource } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { configRoutes } from "../../../tools/console/api/configs.ts";
import type { RequestContext } from "../../../tools/console/http/routes.ts";
import type { ConfigDetail, ConfigList, Preview } from "../../../tools/console/shared/configs.ts";
import { silent } from "../../recipes/config/releases/releases-support.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

for (const target of targets()) {
  test(`${target.name}: configurations respect RBAC, read-only mode and concurrent releases`, async () => {
    await using member = await target.start({ args: ["--bcrypt-cost=4"] });
    await using admin = await connect(member.endpoint);
    for (const user of ["root", "viewer"]) {
      await admin.auth.roles.add(user);
      await admin.auth.users.add(user, "password");
      await admin.auth.users.grantRole(user, user);
    }
    await admin.auth.roles.grantPermission("viewer", "read", { prefix: "config/shop/" });
    await admin.auth.enable();
    await using root = await connect({
      endpoints: member.endpoint,
      credentials: { username: "root", password: "password" },
    });
    const [name, encryptionKeys] = ["config/shop", [generateEncryptionKey()]];
    const shop = new ConfigReleases(root, name, { encryptionKeys });
    await shop.publish({ token: "hunter2", limit: 1 }, { secrets: ["token"] });
    await new ConfigReleases(root, "config/other").publish({ limit: 1 });
    // The console must not use the keys in its environment.
    process.env["QUORATECTL_ENCRYPTION_KEYS"] = encryptionKeys.join();
    using _restore = { [Symbol.dispose]: () => void delete process.env["QUORATECTL_ENCRYPTION_KEYS"] };
    await using server = await startConsole({ endpoints: member.endpoint });
    await using readOnly = await startConsole({ endpoints: member.endpoint, canWrite: false });
    const logIn = async (user: string, console = server) => {
      const { cookie } = await callApi(console, "/login", { body: { name: user, password: "password" } });
      return <T>(path: string, body?: object) => callApi<T>(console, `/configs${path}`, { body, cookie });
    };
    const [asRoot, asViewer, asReader] = [await logIn("root"), await logIn("viewer"), await logIn("root", readOnly)];

    const names = ({ configs, isPartial }: ConfigList) => [configs.map((config) => config.name), isPartial];
    assert.deepEqual(names((await asRoot<ConfigList>("")).body), [["config/other", name], false]);
    assert.deepEqual(names((await asRoot<ConfigList>("?prefix=config/s")).body), [[name], false]);
    assert.deepEqual(names((await asViewer<ConfigList>("")).body), [[name], true]);
    assert.equal((await asViewer("/detail?name=config/other")).status, 403);
    assert.equal((await asViewer(`/values?name=${name}&version=9`)).status, 404);
    for (const path of [`/values?name=${name}&version=1`, `/diff?name=${name}&from=0&to=1`]) {
      const text = JSON.stringify((await asViewer(path)).body);
      assert(text.includes("***") && !/hunter2|\$jwe/.test(text), text);
    }

    const edit = { name, text: "token: '***'\nlimit: 2", baseVersion: 1, message: "edit" };
    assert.equal((await asViewer("/publish", edit)).status, 403);
    for (const path of ["/publish", "/promote", "/rollback"]) assert.equal((await asReader(path, edit)).status, 403);
    assert.equal((await asRoot("/publish", { ...edit, text: "token: plain" })).status, 400);
    assert.equal((await asRoot("/publish", { ...edit, text: "a: [" })).status, 400);
    assert.equal((await asRoot("/preview", { ...edit, text: "a: 1\n".repeat(10_000) })).status, 413);
    assert.equal((await asRoot("/publish", edit)).status, 200);
    assert.equal((await asRoot("/publish", { ...edit, text: "limit: 3" })).status, 409);
    const { values, author } = (await shop.get({ secretFormat: "decrypted" }))!;
    assert.deepEqual([values, author], [{ token: "hunter2", limit: 2 }, "root"]);

    // Withdrawing a canary that another user has already withdrawn must not roll back the stable release.
    const schema = z.looseObject({}).refine(({ limit }) => limit !== 13, "unlucky");
    await using _instance = await loadConfig({
      schema,
      logger: silent,
      sources: [releaseSource(root, name, { encryptionKeys })],
    });
    const detail = async () => (await asViewer<ConfigDetail>(`/detail?name=${name}`)).body;
    await waitFor("the instance has reported", async () => (await detail()).instances.length === 1);
    await shop.publish({ limit: 4 }, { canary: { percent: 100 } });
    const withdraw = { name, message: "", baseVersion: 2, target: { version: 3 } };
    assert.deepEqual(
      [(await asRoot("/rollback", withdraw)).status, (await asRoot("/rollback", withdraw)).status],
      [200, 409],
    );
    assert.equal((await detail()).stable?.version, 2);

    const next = { ...edit, baseVersion: 2 };
    for (const text of ["login: hunter2", "token: '***'\npin: 000415"]) {
      assert.equal((await asRoot("/publish", { ...next, text })).status, 400, text);
      assert.doesNotMatch(JSON.stringify((await asRoot("/preview", { ...next, text })).body), /hunter2|415/);
    }
    const mistyped = { name: "config/shpo", text: "limit: 1", baseVersion: 0, message: "" };
    assert.equal((await asRoot("/publish", mistyped)).status, 404);
    assert.equal((await asRoot("/publish", { ...mistyped, create: true })).status, 200);
    const rejected = await asRoot("/publish", { ...next, text: "limit: 13" });
    assert.match(JSON.stringify(rejected.body), /version 4 was rolled back: .*unlucky/);
    assert.deepEqual([rejected.status, (await detail()).stable?.restores], [409, 2]);
    const allowed = { ...edit, baseVersion: 5, text: "login: public", plainText: ["login"] };
    assert.equal((await asRoot("/publish", allowed)).status, 200);
  });

  test(`${target.name}: a new configuration shares a prefix with plain keys only if the user accepts that`, async () => {
    await using member = await target.start({ args: ["--bcrypt-cost=4"] });
    await using client = await connect(member.endpoint);
    await using server = await startConsole({ endpoints: member.endpoint });
    for (const name of ["config/cart", "releases/cart", "releases/eu/web"]) {
      await new ConfigReleases(client, name).publish({ limit: 1 });
    }
    for (const key of ["config/prices", "/app//a/b", "releases-old"]) await client.kv.put(key, "1");
    const request = { text: "limit: 1", baseVersion: 0, message: "", create: true };
    const sharedBy = async (name: string, cookie?: string) => {
      const { status, body } = await callApi<Preview>(server, "/configs/preview", {
        body: { ...request, name },
        cookie,
      });
      assert.equal(status, 200, JSON.stringify(body));
      return body.sharedPrefix;
    };
    const publish = async (more: object): Promise<number> =>
      (await callApi(server, "/configs/publish", { body: { ...request, ...more } })).status;

    for (const name of ["shop", "unused/shop", "releases/shop"]) assert.equal(await sharedBy(name), undefined, name);
    assert.deepEqual(await sharedBy("/app/shop"), { prefix: "/app/", key: "/app//a/b" });
    for (const name of ["config/shop", "config/prices/eu"]) {
      assert.deepEqual(await sharedBy(name), { prefix: "config/", key: "config/prices" });
      assert.equal(await publish({ name }), 409);
      assert.deepEqual(await client.kv.keys({ prefix: `${name}/` }), []);
    }
    assert.equal(await publish({ name: "config/shop", mayShareWithPlainKeys: true }), 200);
    for (const name of ["config/prices", "services/shop"]) {
      assert.equal(await publish({ name, mayShareWithPlainKeys: true }), 400);
    }

    for (const user of ["root", "ann"]) {
      await client.auth.roles.add(user);
      await client.auth.users.add(user, "password");
      await client.auth.users.grantRole(user, user);
    }
    await client.auth.roles.grantPermission("ann", "readwrite", { prefix: "releases/shop/" });
    await client.auth.enable();
    const { cookie } = await callApi(server, "/login", { body: { name: "ann", password: "password" } });
    assert.deepEqual(await sharedBy("releases/shop", cookie), { prefix: "releases/" });
  });
}

test("a publish that has not started is dropped when the user leaves", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const releases = new ConfigReleases(client, "shop");
  await releases.publish({ limit: 1 });
  const route = configRoutes.find(({ path }) => path === "/configs/publish");
  assert(route !== undefined && "write" in route);
  const browser = new AbortController();
  const body = { name: "shop", text: "limit: 2", baseVersion: 1, message: "" };
  const publishing = route.write({ client, body, signal: browser.signal } as RequestContext);
  browser.abort();
  await assert.rejects(publishing, /abort/i);
  assert.equal((await releases.history()).length, 1);
});
