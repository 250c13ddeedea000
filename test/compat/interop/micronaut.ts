// Micronaut keeps Consul's ModifyIndex in a 32-bit integer, and blocks on the highest one of each prefix. It therefore
// runs on a store with many revisions, and after a restore, whose revision alone exceeds 32 bits.
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Registry } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { bumpOf } from "../../../server/backup/restore-revision.ts";
import { quorate } from "../../robustness/disaster/local-site.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { enableAuth } from "../../tools/discovery/consul-support.ts";
import { startBackground } from "./background-program.ts";
import { addRegistryUser, connectAsRoot, flags } from "./consul-clients.ts";
import { type DiscoveryProcess, startDiscoveryProcess, tryGet, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const oldRevision = 3_000_000;

type Application = Awaited<ReturnType<typeof startApplication>>;

export async function tryMicronaut(jar: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  {
    await using first = await connectAsRoot(members);
    await enableAuth(first, ["orders"]);
    await addRegistryUser(first);
    await first.auth.roles.grantPermission("orders", "read", { prefix: "config/application/" });
  }
  // A bump ages the store faster than writes do.
  await restore(members, oldRevision);
  await using client = await connectAsRoot(members);
  await client.kv.put("config/orders/color", "blue");
  await using discovery = await startDiscoveryProcess(members, flags);
  await using running = await startApplication(jar, discovery);
  const outcomes = await tryApplication("old store", running, client, discovery);

  await restore(members, bumpOf(oldRevision, "auto", Date.now()), async () => {
    await client.kv.put("config/orders/color", "lost");
    await running.waitForBody("/properties/color", "lost");
  });
  outcomes.push(
    await outcomeOf("a running application sees the restore", () => running.waitForBody("/properties/color", "blue")),
  );
  await running.program.stop();
  await using restoredClient = await connectAsRoot(members);
  const { header } = await restoredClient.kv.put("config/orders/color", "blue");
  assert(header.revision > 2n ** 32n);
  await using started = await startApplication(jar, discovery);
  return [...outcomes, ...(await tryApplication("restored", started, restoredClient, discovery))];
}

/** Saves a snapshot, runs `lose`, and restores all members. */
async function restore(members: readonly ServerUnderTest[], bump: number, lose?: () => Promise<void>): Promise<void> {
  using directory = scopedTempDir();
  const snapshot = join(directory.path, "snapshot.db");
  await quorate("snapshot", "save", snapshot, `--endpoints=${members[0]!.endpoint}`, "--user=root:root");
  await lose?.();
  await Promise.all(members.map((member) => member.kill()));
  // No client holds a lock, so the members need not wait for the old sessions to expire.
  const noWait = members[0]!.target === "quorate" ? ["--max-session-ttl=0s"] : [];
  const restoreFlags = [`--bump-revision=${bump}`, "--mark-compacted", ...noWait];
  await Promise.all(members.map((member) => member.restore(snapshot, restoreFlags)));
}

async function startApplication(jar: string, { httpPort }: DiscoveryProcess) {
  const [port] = await freePorts(1);
  const settings = [
    ...["micronaut.server.host=127.0.0.1", `micronaut.server.port=${port}`],
    ...["consul.client.host=127.0.0.1", `consul.client.port=${httpPort}`, "consul.client.asl-token=orders:orders"],
  ];
  const args = ["-XX:TieredStopAtLevel=1", ...settings.map((setting) => `-D${setting}`), "-jar", jar];
  const program = startBackground({ program: "java", args });
  const waitForBody = (path: string, text: string): Promise<void> =>
    waitWhileRunning(
      program,
      `${path} is ${text}`,
      async () => (await tryGet(`http://127.0.0.1:${port}${path}`)) === text,
    );
  return { program, port, waitForBody, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
}

async function tryApplication(
  stage: string,
  { program, port, waitForBody }: Application,
  client: Client,
  discovery: DiscoveryProcess,
): Promise<Outcome[]> {
  const metrics = async (): Promise<string> => (await tryGet(`${discovery.url}/metrics`))!;
  const countReadsFor = async (waitMs: number): Promise<number> => {
    const count = async () => Number(/endpoint="\/v1\/kv\/",code="200"\} (\d+)/.exec(await metrics())![1]);
    const before = await count();
    await sleep(waitMs);
    return (await count()) - before;
  };
  const waitUntilBlocked = (): Promise<void> =>
    waitWhileRunning(program, "its query blocks", async () => (await metrics()).includes("_blocking_queries 1\n"));
  const set = async (name: string, value: string): Promise<void> => {
    await client.kv.put(`config/orders/${name}`, value);
    await waitForBody(`/properties/${name}`, value);
  };
  const step = (name: string, work: () => Promise<unknown>) => outcomeOf(`${stage}: ${name}`, work);
  return [
    await step("starts with its configuration", () => waitForBody("/properties/color", "blue")),
    await step("registers and discovers itself", () => waitForBody("/instances/orders", `["127.0.0.1:${port}"]`)),
    await step("discovers an SDK registration", async () => {
      await using _ = await new Registry(client).register({ service: "billing", address: "10.0.0.7:80" });
      await waitForBody("/instances/billing", '["10.0.0.7:80"]');
    }),
    await step("reloads changed keys", async () => {
      await waitUntilBlocked();
      await set("size", "small");
      await set("color", "green");
      await set("color", "blue");
    }),
    await step("blocks on a prefix with two keys", async () => {
      await waitUntilBlocked();
      assert.equal(await countReadsFor(2000), 0);
    }),
    await step("sees the deletion of the older key", async () => {
      await client.kv.delete("config/orders/size");
      // Micronaut reports the deletion, but keeps the value in its environment.
      await waitForBody("/replaced", "{size=small}");
    }),
    await step("then polls once a second until the next write", async () => {
      assert((await countReadsFor(5000)) <= 16);
      await set("color", "red");
      await set("color", "blue");
      await waitUntilBlocked();
      assert.equal(await countReadsFor(2000), 0);
    }),
  ];
}
