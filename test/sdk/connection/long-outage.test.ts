// An outage may last for hours, so a call that has given up must leave nothing behind while it lasts.
import assert from "node:assert/strict";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");

/** Makes a read that fails, and returns a weak reference to its signal. */
async function failRead(client: Client): Promise<WeakRef<AbortSignal>> {
  const { signal } = new AbortController();
  await assert.rejects(client.kv.get("key", { signal, timeout: 500 }));
  return new WeakRef(signal);
}

async function assertReleasesCalls(client: Client): Promise<void> {
  const signals = await Promise.all(Array.from({ length: 20 }, () => failRead(client)));
  await sleep(10_000);
  collectGarbage();
  assert.equal(signals.filter((signal) => signal.deref() !== undefined).length, 0);
}

simulate("a client without a connection does not retain the calls that have failed", async ({ start }) => {
  const { client, proxy } = await start();
  proxy.refuse();
  await waitFor("the client is suspended", () => client.state === "suspended");
  await assertReleasesCalls(client);
});

simulate("a client without a leader does not retain the calls that have failed", async ({ connect, world }) => {
  const client = await connect();
  for (const from of world.members.keys()) for (const to of world.members.keys()) world.network.cut(from, to);
  await sleep(5000);
  await assert.rejects(client.kv.get("key"), /no leader/);
  await assertReleasesCalls(client);
});
