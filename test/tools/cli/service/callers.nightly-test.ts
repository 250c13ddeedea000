// `service show`, the console and `app apply` tell who calls a service, and what they cannot see.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Registry } from "../../../../recipes/index.ts";
import { clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { callApi } from "../../console/api-client.ts";
import { startConsole } from "../../console/console.ts";
import { runInProcess } from "../run-program.ts";

const unseen = /callers are not shown if they are not registered; use an older SDK.*have not resolved the service yet/;

for (const target of targets()) {
  test(`every tool shows the calls of an application, as far as the viewer may see them (${target.name})`, async (t) => {
    await using server = await target.start({ args: ["--bcrypt-cost=4"] });
    const run = async (...args: readonly string[]) => {
      const { status, stdout, stderr } = await runInProcess([
        `--endpoints=${server.endpoint}`,
        "--user=root:pw",
        ...args,
      ]);
      return { status, stdout: `${stdout}`, output: `${stdout}${stderr}` };
    };
    const [context, file] = ["shop.json", "apps.yaml"].map((name) => join(tempDir(t), name)) as [string, string];
    await run("user", "add", "root:pw", "--role=root");
    await run("auth", "enable");
    const inStaging = (...args: readonly string[]) => run("--namespace=staging/", ...args);
    assert.equal(
      (await inStaging("app", "create", "shop", "--calls=billing,mail,search", `--output=${context}`)).status,
      0,
    );
    const env = { QUORATECTL_CONTEXT: context };
    await using client = await connect(clientOptionsFromEnv({}, env));
    await using root = await connect({ endpoints: server.endpoint, credentials: { username: "root", password: "pw" } });
    await root.kv.put("staging/services/billing/10.0.0.2:80", '{"Addr":"10.0.0.2:80"}');
    const registry = new Registry(client);
    await registry.register({ service: "shop", address: "10.0.0.1:80" });
    for (const name of ["billing", "mail"]) await registry.resolve(name);
    await waitFor(
      "the calls are reported",
      async () => (await client.kv.count({ prefix: "services/shop/.registry/" })) === 1,
      60_000,
    );

    assert.deepEqual(JSON.parse((await inStaging("service", "show", "billing")).stdout).callers.known, [
      { service: "shop", processes: 1 },
    ]);
    for (const name of ["billing", "mail", "shop", "search"]) {
      const { output } = await inStaging("service", "show", name, "-w=table");
      assert.equal(output.includes("Called by shop (1 process)."), name === "billing" || name === "mail", output);
      assert.match(output, unseen);
    }
    assert.match(
      `${(await runInProcess(["service", "show", "billing", "-w=table"], { env })).stdout}`,
      /or are hidden from you/,
    );

    const preview = async (calls: string): Promise<string> => {
      writeFileSync(file, `applications:\n  shop:\n    calls: [${calls}]\n`);
      return (await inStaging("app", "apply", "-f", file, "--dry-run")).output;
    };
    assert.match(
      await preview("mail, search"),
      /staging\/shop loses access to the service billing, which 1 of the running/,
    );
    const unused = await preview("billing, mail");
    assert.doesNotMatch(unused, /loses access to the service/);
    assert.match(unused, unseen);
    assert.doesNotMatch(await preview("billing, mail, search, more"), unseen);

    await root.auth.users.add("viewer", "pw");
    await root.auth.roles.add("viewer");
    await root.auth.roles.grantPermission("viewer", "read", { prefix: "staging/services/shop/" });
    await root.auth.users.grantRole("viewer", "viewer");
    await using web = await startConsole({ endpoints: server.endpoint, namespace: "staging/" });
    const callsFor = async (name: string, query = "") => {
      const { cookie } = await callApi(web, "/login", { body: { name, password: "pw" } });
      return (await callApi(web, `/calls${query}`, { cookie })).body;
    };
    const calls = ["billing", "mail"].map((callee) => ({ caller: "shop", callee, processes: 1 }));
    const complete = { calls, unavailable: ["mail"], truncatedCallers: [], isTruncated: false, isPartial: false };
    assert.deepEqual(await callsFor("root"), complete);
    assert.deepEqual(await callsFor("root", "?service=billing"), {
      ...complete,
      calls: calls.slice(0, 1),
      unavailable: [],
    });
    assert.deepEqual(await callsFor("viewer"), { ...complete, unavailable: [], isPartial: true });
  });
}
