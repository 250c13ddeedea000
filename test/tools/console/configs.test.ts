// The console's configuration API: permissions, read-only mode, secrets and concurrent changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { ConfigReleases, generateEncryptionKey, loadConfig, releaseSource } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { ConfigDetail, ConfigList } from "../../../tools/console/shared/configs.ts";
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
}
