// Consul clients register and read KV through `quorate registry serve`, with auth enabled and least-privilege users.
import assert from "node:assert/strict";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startMisconfigured } from "../../support/misconfigured-instance.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { enableAuth, type HealthEntry } from "../../tools/discovery/consul-support.ts";
import { ask } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, startDiscoveryProcess, tryGet, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf, runCases } from "./outcomes.ts";

export const flags = [
  "--user=registry:registry",
  "--consul-register",
  "--check-allow=127.0.0.1:*",
  "--consul-kv-prefix=*",
];

export const connectAsRoot = (members: readonly ServerUnderTest[]): Promise<Client> =>
  connect({ endpoints: endpointsOf(members), credentials: { username: "root", password: "root" } });

const reportRejection = (members: readonly ServerUnderTest[], service: string) =>
  startMisconfigured(service, { endpoints: endpointsOf(members), credentials: { username: "root", password: "root" } });

/** Gives the registry server a role that covers only the registry. It writes because it runs the health checker. */
export async function addRegistryUser({ auth }: Client): Promise<void> {
  await auth.roles.add("registry");
  await auth.roles.grantPermission("registry", "readwrite", { prefix: "services/" });
  await auth.users.add("registry", "registry");
  await auth.users.grantRole("registry", "registry");
}

export async function tryConsulGo(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  await using client = await connectAsRoot(members);
  await enableAuth(client, ["web"]);
  await addRegistryUser(client);
  await using _report = await reportRejection(members, "web");
  await client.kv.put("config/web/color", "blue");
  await client.kv.put("config/web/db/url", "postgres://db");
  await using discovery = await startDiscoveryProcess(members, flags);
  await using watchers = client.watchCollection({ prefix: "services/web/watcher/" });
  await watchers.ready;
  watchers.once("change", () => void client.kv.put("config/web/color", "green"));
  return await runCases({ program, args: [] }, [`127.0.0.1:${discovery.httpPort}`, "web:web"]);
}

export async function trySpringConsul(jar: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  await using client = await connectAsRoot(members);
  await enableAuth(client, ["orders"]);
  await addRegistryUser(client);
  for (const prefix of ["config/orders,", "config/application"]) {
    await client.auth.roles.grantPermission("orders", "read", { prefix });
  }
  await using _report = await reportRejection(members, "billing");
  await client.kv.put("config/orders/db/url", "first");
  await using discovery = await startDiscoveryProcess(members, flags);
  const startApplication = async (...settings: readonly string[]) => {
    const [port] = await freePorts(1);
    const consul = [`port=${discovery.httpPort}`, "host=127.0.0.1", "discovery.hostname=127.0.0.1", ...settings];
    const tokens = ["discovery", "config"].map((part) => `${part}.acl-token=orders:orders`);
    const args = [
      ...["-XX:TieredStopAtLevel=1", "-jar", jar, "--server.address=127.0.0.1", `--server.port=${port}`],
      ...[...consul, ...tokens].map((setting) => `--spring.cloud.consul.${setting}`),
    ];
    const program = startBackground({ program: "java", args });
    const get = (path: string) => tryGet(`http://127.0.0.1:${port}${path}`);
    const waitForBody = (path: string, text: string): Promise<void> =>
      waitWhileRunning(program, `${path} has ${text}`, async () => (await get(path))?.includes(text) === true);
    const waitForCheck = (expected: string): Promise<void> =>
      waitWhileRunning(discovery.program, `the check is "${expected}"`, async () => {
        const entries: HealthEntry[] = (await ask(`${discovery.url}/v1/health/service/orders`)).json;
        const check = entries.find(({ Service }) => Service["ID"] === `orders-${port}`)?.Checks[0];
        return (check === undefined ? "" : `${check.Type} ${check.Status}`) === expected;
      }).catch((error: Error) => assert.fail(`${error.message}\n${program.output}`));
    return { program, get, waitForBody, waitForCheck, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
  };
  await using probed = await startApplication();
  await using beating = await startApplication("discovery.heartbeat.enabled=true", "discovery.heartbeat.ttl=10s");
  const both = [probed, beating];
  const setProperty = async (key: string, name: string, value: string): Promise<void> => {
    await client.kv.put(key, value);
    for (const one of both) await one.waitForBody(`/properties/${name}`, value);
  };
  return [
    await outcomeOf("registers with the default HTTP check", () => probed.waitForCheck("http passing")),
    await outcomeOf("registers with heartbeats", () => beating.waitForCheck("ttl passing")),
    await outcomeOf("reports health UP", () => probed.waitForBody("/actuator/health", '"UP"')),
    await outcomeOf("is found by the SDK", async () => {
      await using orders = await new Registry(client).resolve("orders");
      assert.equal(orders.endpoints.length, 2);
    }),
    await outcomeOf("discovers an SDK registration", async () => {
      await using _ = await new Registry(client).register({ service: "billing", address: "10.0.0.7:80" });
      await probed.waitForBody("/instances/billing", '["10.0.0.7:80"]');
    }),
    await outcomeOf("loads its configuration", async () =>
      assert.equal(await probed.get("/properties/db.url"), "first"),
    ),
    await outcomeOf("reloads a changed key", () => setProperty("config/orders/db/url", "db.url", "second")),
    // Not `color`: `npm run` sets COLOR, and Spring ranks environment variables above imported configuration.
    await outcomeOf("reloads a new prefix", () => setProperty("config/application/theme", "theme", "dark")),
    await outcomeOf("reloads after a deletion", async () => {
      await setProperty("config/orders/size", "size", "large");
      await client.kv.delete("config/orders/size");
      for (const one of both) await one.waitForBody("/properties/size", "unset");
    }),
    await outcomeOf("keeps its configuration without a quorum", async () => {
      const stopped = members.slice(1);
      await Promise.all(stopped.map((member) => member.kill()));
      try {
        const reply = await ask(`${discovery.url}/v1/kv/config/orders/db/url?raw&token=orders:orders`);
        assert.deepEqual([reply.text, reply.headers.get("x-consul-knownleader")], ["second", "false"]);
        assert.equal(await probed.get("/properties/db.url"), "second");
      } finally {
        await Promise.all(stopped.map((member) => member.restart()));
      }
      await setProperty("config/orders/db/url", "db.url", "third");
      await beating.waitForCheck("ttl passing");
    }),
    await outcomeOf("is critical after SIGKILL", async () => {
      await probed.program.kill();
      await probed.waitForCheck("http critical");
    }),
    await outcomeOf("deregisters on SIGTERM", async () => {
      await beating.program.stop();
      await beating.waitForCheck("");
    }),
  ];
}
