// Doctor, `explain service`, `service show` and the console name the key that instances have rejected.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { callApi } from "../../server/tools/console/api-client.ts";
import { startConsole } from "../../server/tools/console/console.ts";
import { startMisconfigured } from "../../support/misconfigured-instance.ts";
import { targets } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "./run-program.ts";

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
      return JSON.stringify((await callApi(web, path)).body);
    };
    const askAll = () =>
      Promise.all([
        run("doctor"),
        run("explain", "service", "gateway"),
        run("service", "show", "gateway"),
        ...["/overview", "/config-problems", "/config-problems?service=gateway"].map(ask),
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
