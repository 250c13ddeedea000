// Kratos and the SDK call each other with HTTP and gRPC, whichever port is registered and whatever other ports are named.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { joinHostPort } from "../../../lib/net/host-port.ts";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { mustRun } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, startDiscoveryProcess, waitWhileRunning } from "./discovery-process.ts";
import { healthService, serving, startHealthServer } from "./health-server.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

interface World {
  readonly program: string;
  readonly env: { readonly CONSUL_HTTP_ADDR: string };
  readonly registry: Registry;
  readonly host: string;
}

/** Nothing listens on these ports. Two names are not valid URL schemes, and one differs from `http` only in case. */
const otherPorts = { metrics: 1, admin_api: 2, "9p": 3, HTTP: 4, https: 5 };

export async function tryKratos(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  await using client = await connect(endpointsOf(members));
  await using discovery = await startDiscoveryProcess(members, [
    "--consul-register",
    "--check-allow=127.0.0.1:*,[::1]:*",
  ]);
  const outcomes: Outcome[] = [];
  const add = async (title: string, work: (service: string) => Promise<void>) =>
    outcomes.push(await outcomeOf(title, () => work(`service-${outcomes.length}`)));
  for (const host of ["127.0.0.1", "::1"]) {
    const world = { program, env: { CONSUL_HTTP_ADDR: discovery.url }, registry: new Registry(client), host };
    for (const registered of ["http", "grpc", "neither"] as const) {
      for (const others of [{}, otherPorts]) {
        const title = `Kratos calls the SDK at ${host}: registered port ${registered}, ${Object.keys(others).length} other ports`;
        await add(title, (service) => callSdk(world, service, registered, others));
      }
    }
    for (const first of ["http", "grpc"]) {
      await add(`the SDK calls Kratos at ${host}: ${first} first`, (service) => callKratos(world, service, first));
    }
  }
  return outcomes;
}

async function callSdk(
  { program, env, registry, host }: World,
  service: string,
  registered: "http" | "grpc" | "neither",
  others: object,
): Promise<void> {
  await using health = await startHealthServer(host);
  await using web = createServer((_, response) => response.end(service)).listen(0, host);
  await once(web, "listening");
  const { [registered]: port = 6, ...named }: Record<string, number> = {
    http: (web.address() as AddressInfo).port,
    grpc: health.port,
  };
  const metadata = { ports: { ...others, ...named } };
  await using _ = await registry.register({ service, address: joinHostPort(host, port), metadata });
  const { stdout } = await mustRun(program, ["kratos-call", service], { env: { ...process.env, ...env } });
  assert.deepEqual(stdout.match(/(?<=^result ).*/gm)?.sort(), ["grpc=SERVING", `http=${service}`]);
}

async function callKratos({ program, env, registry, host }: World, service: string, first: string): Promise<void> {
  await using kratos = startBackground({ program, args: ["kratos-serve", service, host, first], env });
  await using resolver = await registry.resolve(service);
  await waitWhileRunning(kratos, "the instance is listed", () => resolver.endpoints.length === 1);
  await using fetch = registry.createFetch();
  assert.equal(await (await fetch(`http://${service}/`, { signal: AbortSignal.timeout(30_000) })).text(), service);
  const channelOverride = registry.createGrpcChannel(grpc, service, { definition: healthService });
  const Health = grpc.makeGenericClientConstructor(healthService, "Health");
  const health = new Health(service, grpc.credentials.createInsecure(), { channelOverride });
  try {
    const check = promisify(health["check"]!.bind(health));
    assert.deepEqual(await check(Buffer.alloc(0), { deadline: Date.now() + 30_000 }), serving);
  } finally {
    health.close();
  }
}
