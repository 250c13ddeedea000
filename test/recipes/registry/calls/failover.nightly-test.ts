// Calls a service by name with default options and RBAC while one of its three processes is stopped, killed or frozen.
// No idempotent call may fail, and no other call may be executed twice.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import * as grpc from "@grpc/grpc-js";
import type { RequestDiagnostics } from "../../../../recipes/diagnostics.ts";
import { Registry } from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import type { World } from "../../../sdk/harness.ts";
import { iterations } from "../../../support/iterations.ts";
import { launchNode } from "../../../support/process.ts";
import { eachTarget } from "../../support.ts";
import { callUnary, ledgerDefinition } from "../backends.ts";
import { readTimeoutMs, sendLoad, writeTimeoutMs } from "./failover-load.ts";

const program = fileURLToPath(new URL("./ledger-service.ts", import.meta.url));
/** For each of the four kinds of call. */
const callCount = iterations(150, 5000);

/** Enables auth and returns a client that may only read the services. */
async function connectCaller(world: World): Promise<Client> {
  const { auth } = await world.connect();
  for (const [name, permission] of [["root"], ["instance", "readwrite"], ["caller", "read"]] as const) {
    await auth.users.add(name, "secret");
    if (permission !== undefined) {
      await auth.roles.add(name);
      await auth.roles.grantPermission(name, permission, { prefix: "services/app/" });
    }
    await auth.users.grantRole(name, name);
  }
  await auth.enable();
  return world.connect({ credentials: { username: "caller", password: "secret" } });
}

async function runLoad(t: TestContext, world: World, client: Client, signal: NodeJS.Signals): Promise<void> {
  const host = signal.toLowerCase();
  const service = `app/${host}`;
  const instances = [0, 1, 2].map(() => launchNode([program, world.server.endpoint, service, "instance", "secret"]));
  t.after(() => Promise.all(instances.map((instance) => instance.kill())));
  await Promise.all(instances.map((instance) => instance.waitForOutput("ready", 120_000)));
  const victim = instances[0]!;

  const registry = new Registry(client);
  await using fetch = registry.createFetch({ namePrefix: "app/" });
  const channel = registry.createGrpcChannel(grpc, service, { definition: ledgerDefinition });
  t.after(() => channel.close());
  const ledger = new grpc.Client(service, grpc.credentials.createInsecure(), { channelOverride: channel });
  const kinds = {
    GET: async (id: string) =>
      (await fetch(`http://${host}/${id}`, { signal: AbortSignal.timeout(readTimeoutMs) })).text(),
    POST: async (id: string) =>
      (
        await fetch(`http://${host}/`, { method: "POST", body: id, signal: AbortSignal.timeout(writeTimeoutMs) })
      ).text(),
    Get: (id: string) => callUnary(ledger, "get", id, { deadline: Date.now() + readTimeoutMs }),
    Charge: (id: string) => callUnary(ledger, "charge", id, { deadline: Date.now() + writeTimeoutMs }),
  };
  const retries = { http: 0, grpc: 0 };
  const onRequest = (message: unknown): void => {
    const request = message as RequestDiagnostics;
    if (request.service === service) retries[request.protocol] += request.attempts - 1;
  };
  subscribe("quorate:request", onRequest);
  t.after(() => unsubscribe("quorate:request", onRequest));

  const echoing = (call: (id: string) => Promise<string>) => async (id: string) => assert.equal(await call(id), id);
  const calls = Object.fromEntries(Object.entries(kinds).map(([kind, call]) => [kind, echoing(call)]));
  const stats = await sendLoad({ calls, count: callCount, victim, signal });
  const succeeded = stats.flatMap((result) => result.succeeded);

  // A frozen instance executes the requests in its socket buffers when it resumes.
  await Promise.all(instances.map((instance) => instance.stop()));
  await Promise.all(instances.map((instance) => instance.closed));
  const executed = instances.flatMap(({ stdout }) => [...stdout.matchAll(/^executed (.*)$/gm)].map(([, id]) => id));
  const unique = new Set(executed);
  const counts = stats.map(({ kind, sent, failures }) => `${kind}: ${failures.length} of ${sent} failed`);
  t.diagnostic(`${signal}: ${counts.join(", ")}; retries: ${JSON.stringify(retries)}`);
  for (const message of new Set(stats.flatMap(({ failures }) => failures))) t.diagnostic(message);
  assert.equal(executed.length - unique.size, 0, "calls that were executed twice");
  assert.deepEqual(
    succeeded.filter((id) => /^(POST|Charge)/.test(id) && !unique.has(id)),
    [],
    "the checker sees every execution",
  );
  const [gets, posts, grpcGets, charges] = stats.map(({ failures }) => failures);
  assert.deepEqual([...gets!, ...grpcGets!], []);
  if (signal === "SIGTERM") assert.deepEqual(await victim.exited, [0, null]);
  else assert(retries.http + posts!.length > 0 && retries.grpc + charges!.length > 0, "the fault hit both protocols");
}

eachTarget((world) => {
  let caller: Promise<Client> | undefined;
  for (const signal of ["SIGTERM", "SIGKILL", "SIGSTOP"] as const) {
    test(`no idempotent call fails and no other runs twice while an instance gets ${signal}`, async (t) => {
      caller ??= connectCaller(world);
      await runLoad(t, world, await caller, signal);
    });
  }
});
