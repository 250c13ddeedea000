// Doctor, `explain service`, `service show` and the console name the key that instances have rejected.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { clientOptionsFromEnv, connect, op } from "../../../../sdk/index.ts";
import { startMisconfigured } from "../../../support/misconfigured-instance.ts";
import { targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { callApi } from "../../console/api-client.ts";
import { startConsole } from "../../console/console.ts";
import { runInProcess } from "../run-program.ts";

const sentence = (name: string, count: number, key: string): string =>
  `Service ${name} has rejected its configuration, and new instances will fail to start. Instances that keep earlier values: ${count}. Correct ${key}.`;

for (const target of targets()) {
  test(`every tool reports a rejection by service, until it is corrected (${target.name})`, async () => {
    await using server = await target.start();
    const connection = { endpoints: server.endpoint };
    await using client = await connect(connection);
    const run = async (...args: readonly string[]): Promise<string> => {
      const { stdout, stderr } = await runInProcess(["--endpoints", server.endpoint, ...args]);
      return `${stdout}${stderr}`.replace(/\s+/g, " ");
    };
    const ask = async (path: string): Promise<string> => {
      await using web = await startConsole(connection);
      let body = "";
      // The overview does not wait for slow checks of the workloads, and says so.
      await waitFor(`${path} is complete`, async () => {
        body = JSON.stringify((await callApi(web, path)).body);
        return !body.includes('"areWorkloadsChecked":false') || body.includes('"code":"workloads.');
      });
      return body;
    };
    const askAll = () =>
      Promise.all([
        run("doctor"),
        run("explain", "service", "gateway"),
        run("service", "show", "gateway"),
        ...["/overview", "/config-problems", "/config-problems?prefix=gateway/.registry/"].map(ask),
      ]);
    const untilReports = (count: number) =>
      waitFor(
        `${count} reports`,
        async () => (await client.kv.keys({ prefix: "services/gateway/.registry/" })).length === count,
      );
    await using first = await startMisconfigured("gateway", connection);
    for (const output of await askAll())
      assert.ok(output.includes(sentence("gateway", 1, "settings/gateway/price")), output);

    await first.serve({ port: 1 });
    await using _second = await startMisconfigured("gateway", connection);
    await untilReports(2);
    for (const output of await askAll())
      assert.ok(output.includes(sentence("gateway", 2, "settings/gateway/price")), output);

    await client.kv.put("settings/gateway/price", "2");
    await untilReports(0);
    const { id: leaseId } = await client.lease.grant({ ttl: "1m" });
    for (const [id, value] of ["{", "[]", '["quorate.registry/1",{"code":"invalid","settings":[null]}]'].entries()) {
      await client.kv.put(`services/gateway/.registry/config/${id}`, value, { leaseId });
    }
    for (const output of await askAll()) assert.doesNotMatch(output, /configuration/);

    const forged = JSON.stringify([
      "quorate.registry/1",
      { code: "invalid", settings: [{ source: "\x1b[2J", path: "" }] },
    ]);
    const forge = (key: string) => op.put(key, forged, { leaseId });
    for (let batch = 0; batch < 10; batch++) {
      const steps = Array.from({ length: 100 }, (_, id) => forge(`services/big/.registry/config/${batch}-${id}`));
      await client
        .txn()
        .then(...steps)
        .commit();
    }
    await client
      .txn()
      .then(forge("services/gateway/.registry/config/0"), forge(`services/${"x".repeat(50_000)}/.registry/config/0`))
      .commit();
    for (const output of await askAll()) {
      assert.ok(output.includes("Service gateway has rejected"), "another service hides the report");
      assert.ok(!output.includes("\x1b"), "the output has a terminal escape");
      assert.ok(!output.includes("x".repeat(1000)), "the name is not truncated");
    }
    await client.lease.revoke(leaseId);

    await using _nested = await startMisconfigured("cart", {
      ...connection,
      namespace: "prod/",
      servicePrefix: "apps/",
    });
    const [outside, inside] = [
      await run("doctor"),
      await run("--namespace=prod/", "--service-prefix=apps/", "explain", "service", "cart"),
    ];
    assert.ok(outside.includes(sentence("prod/apps/cart", 1, "prod/settings/cart/price")), outside);
    assert.ok(inside.includes(sentence("cart", 1, "settings/cart/price")), inside);
  });

  test(`the role of app create can report, and a full store only delays the report (${target.name})`, async (t) => {
    await using server = await target.start({ args: ["--bcrypt-cost=4"] });
    const context = join(tempDir(t), "gateway.json");
    for (const args of [
      ["user", "add", "root:pw", "--role=root"],
      ["auth", "enable"],
      ["app", "create", "gateway", "--keys=settings/gateway", `--output=${context}`],
    ]) {
      const { status, stderr } = await runInProcess([`--endpoints=${server.endpoint}`, "--user=root:pw", ...args]);
      assert.equal(status, 0, stderr);
    }
    const env = { QUORATECTL_CONTEXT: context };
    await using service = await startMisconfigured("gateway", clientOptionsFromEnv({}, env));
    await service.serve({ port: 1 });
    const { stderr } = await runInProcess(["service", "show", "gateway"], { env });
    assert.ok(stderr.includes(sentence("gateway", 1, "settings/gateway/price")), stderr);

    await using root = await connect({ endpoints: server.endpoint, credentials: { username: "root", password: "pw" } });
    await root.auth.users.add("viewer", "pw");
    await root.auth.roles.add("viewer");
    await root.auth.roles.grantPermission("viewer", "read", { prefix: "services/gateway/" });
    await root.auth.users.grantRole("viewer", "viewer");
    {
      await using web = await startConsole({ endpoints: server.endpoint });
      const { cookie } = await callApi(web, "/login", { body: { name: "viewer", password: "pw" } });
      const ask = async (path: string) => JSON.stringify((await callApi(web, path, { cookie })).body);
      assert.doesNotMatch(await ask("/overview"), /config\.unread/);
      assert.match(await ask("/config-problems?prefix=gateway/.registry/"), /config\.invalid/);
    }

    const isReported = async () => (await root.kv.keys({ prefix: "services/gateway/.registry/" })).length > 0;
    await root.kv.put("settings/gateway/price", "2");
    await waitFor("the report is deleted", async () => !(await isReported()));
    const registration = await root.kv.get(service.registration!.key);
    // The gateway needs no token without auth.
    await root.auth.disable();
    const alarm = async (action: string): Promise<void> => {
      const body = JSON.stringify({ action, alarm: "NOSPACE" });
      assert.equal((await fetch(`${server.endpoint}/v3/maintenance/alarm`, { method: "POST", body })).status, 200);
    };
    await alarm("ACTIVATE");
    const rejected = once(service.config, "rejected");
    // A full store accepts deletes, and the schema requires this setting.
    await root.kv.delete("settings/gateway/price");
    await rejected;
    assert.equal(await isReported(), false);
    await alarm("DEACTIVATE");
    await waitFor("the rejection is reported", isReported);
    assert.deepEqual(await root.kv.get(service.registration!.key), registration);
  });
}
