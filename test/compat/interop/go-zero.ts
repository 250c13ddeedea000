// Instances that go-zero publishes must appear in the catalog and in `quorate registry serve`.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { ask } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, startDiscoveryProcess, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

export async function tryGoZero(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  const prefixed = await tryKey(program, members, "services/user.rpc");
  const plain = await tryKey(program, members, "user.rpc", "none");
  return [...prefixed, ...plain.map((outcome) => ({ ...outcome, case: `${outcome.case}, without a prefix` }))];
}

/** `key` is go-zero's `Etcd.Key`. */
async function tryKey(
  program: string,
  members: readonly ServerUnderTest[],
  key: string,
  servicePrefix?: string,
): Promise<readonly Outcome[]> {
  const hosts = endpointsOf(members).map((endpoint) => new URL(endpoint).host);
  await using client = await connect({ endpoints: endpointsOf(members), ...(servicePrefix && { servicePrefix }) });
  await using catalog = await new Registry(client).openCatalog();
  await using discovery = await startDiscoveryProcess(
    members,
    servicePrefix === undefined ? [] : [`--service-prefix=${servicePrefix}`],
  );
  await using publisher = startBackground({ program, args: [hosts.join(), key, "10.0.0.7:8080"] });
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${discovery.dnsPort}`]);
  const entries = async () => (await ask(`${discovery.url}/v1/health/service/user.rpc?passing`)).json;
  return [
    await outcomeOf("in the catalog", () =>
      waitWhileRunning(publisher, "it is listed", () => catalog.endpoints("user.rpc")[0]?.address === "10.0.0.7:8080"),
    ),
    await outcomeOf("in the Consul API", () =>
      waitFor("it is listed", async () => (await entries())[0]?.Service.Port === 8080),
    ),
    await outcomeOf("in DNS", async () => {
      assert.deepEqual(await resolver.resolve4("user.rpc.service.quorate"), ["10.0.0.7"]);
      assert.equal((await resolver.resolveSrv("user.rpc.service.quorate"))[0]?.port, 8080);
    }),
    await outcomeOf("removed after SIGTERM", async () => {
      await publisher.stop();
      await waitFor("it is removed", async () => (await entries()).length === 0);
      await assert.rejects(resolver.resolve4("user.rpc.service.quorate"), { code: "ENOTFOUND" });
    }),
  ];
}
