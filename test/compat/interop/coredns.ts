// CoreDNS serves records from the cluster and reflects changes, also while members are killed.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Client, connect, IndeterminateError } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { startBackground } from "./background-program.ts";
import { whileEachIsDown } from "./dying-members.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const waitTimeoutMs = 60_000;

export async function tryCoreDns(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  const endpoints = members.map(({ endpoint }) => endpoint);
  const [port] = await freePorts(1);
  using folder = scopedTempDir();
  const configFile = join(folder.path, "Corefile");
  writeFileSync(
    configFile,
    `skydns.local:${port} {\n  bind 127.0.0.1\n  errors\n  etcd {\n    endpoint ${endpoints.join(" ")}\n  }\n}\n`,
  );
  await using client = await connect(endpoints);
  await using server = startBackground({ program, args: ["-conf", configFile] });
  const resolver = new Resolver({ timeout: 5_000, tries: 3 });
  resolver.setServers([`127.0.0.1:${port}`]);
  await client.kv.put("/skydns/local/skydns/ready/1", JSON.stringify({ host: "127.0.0.1" }));
  await waitFor(
    `CoreDNS answers\n${server.output}`,
    async () => {
      if (!server.isRunning) throw new Error(`CoreDNS ended: ${server.output}`);
      return (await answerOf(() => resolver.resolve4("ready.skydns.local"))).length > 0;
    },
    waitTimeoutMs,
  );
  return [
    await outcomeOf("addresses", () => addresses(client, resolver)),
    await outcomeOf("services", () => services(client, resolver)),
    await outcomeOf("each member dies in turn", () => membersDie(client, resolver, members)),
  ];
}

/** Returns an empty list if the lookup fails. */
async function answerOf<Answer>(ask: () => Promise<readonly Answer[]>): Promise<readonly Answer[]> {
  try {
    return await ask();
  } catch {
    return [];
  }
}

async function addresses(client: Client, resolver: Resolver): Promise<void> {
  const find = async (): Promise<readonly string[]> => [...(await resolver.resolve4("web.skydns.local"))].sort();
  await client.kv.put("/skydns/local/skydns/web/a", JSON.stringify({ host: "10.0.0.1", ttl: 60 }));
  await client.kv.put("/skydns/local/skydns/web/b", JSON.stringify({ host: "10.0.0.2" }));
  assert.deepEqual(await find(), ["10.0.0.1", "10.0.0.2"]);
  await client.kv.put("/skydns/local/skydns/web/b", JSON.stringify({ host: "10.0.0.3" }));
  assert.deepEqual(await find(), ["10.0.0.1", "10.0.0.3"]);
  await client.kv.delete("/skydns/local/skydns/web/a");
  assert.deepEqual(await find(), ["10.0.0.3"]);
  await client.kv.delete("/skydns/local/skydns/web/b");
  await assert.rejects(find, { code: "ENOTFOUND" });
}

async function services(client: Client, resolver: Resolver): Promise<void> {
  await client.kv.put("/skydns/local/skydns/api/1", JSON.stringify({ host: "10.0.0.9", port: 8080, priority: 20 }));
  const [service] = await resolver.resolveSrv("api.skydns.local");
  assert.deepEqual([service?.name, service?.port, service?.priority], ["1.api.skydns.local", 8080, 20]);
  await client.kv.put("/skydns/local/skydns/note/1", JSON.stringify({ text: "hello" }));
  assert.deepEqual(await resolver.resolveTxt("note.skydns.local"), [["hello"]]);
}

async function membersDie(client: Client, resolver: Resolver, members: readonly ServerUnderTest[]): Promise<void> {
  let written = 0;
  await whileEachIsDown(members, async () => {
    const host = `10.0.1.${++written}`;
    await waitFor(
      "a record written while a member is down resolves",
      async () => {
        // The put is idempotent, so it can be retried.
        if (!(await isWritten(client.kv.put("/skydns/local/skydns/after/1", JSON.stringify({ host }))))) return false;
        return (await answerOf(() => resolver.resolve4("after.skydns.local")))[0] === host;
      },
      waitTimeoutMs,
    );
  });
}

/** Returns false if the member died before it responded. */
async function isWritten(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (error instanceof IndeterminateError) return false;
    throw error;
  }
}
