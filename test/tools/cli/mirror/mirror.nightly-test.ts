// make-mirror converges despite disconnects and compactions, and does not touch keys outside its prefix.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type Client, connect } from "../../../../sdk/index.ts";
import { Mirror, type MirrorOptions } from "../../../../tools/cli/mirror/mirror.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";

const quick = { liveness: { probeAfter: 200, deadAfter: 1_000 }, requestTimeout: 2_000, connectTimeout: 500 } as const;

interface Side {
  readonly proxy: TcpProxy;
  /** Connects to the member directly. */
  readonly client: Client;
  /** Connects through the fault proxy. */
  readonly mirrorClient: Client;
}

async function startSide(t: TestContext): Promise<Side> {
  const member = await startLocalMember(tempDir(t));
  const proxy = await TcpProxy.start(member.clientUrls[0]!);
  const client = await connect(member.clientUrls[0]!);
  const mirrorClient = await connect({ endpoints: proxy.endpoint, ...quick, lazy: true });
  await mirrorClient.waitForReady({ timeout: "30s" });
  t.after(async () => {
    await Promise.all([client.close(), mirrorClient.close()]);
    await proxy.close();
    await member.close();
  });
  return { proxy, client, mirrorClient };
}

const text = (value: string): Buffer => Buffer.from(value);

async function contentOf(client: Client, prefix = ""): Promise<string> {
  const { items } = await client.kv.list({ prefix });
  return items.map(({ key, value }) => `${key.slice(prefix.length)}=${value}`).join(" ");
}

test("make-mirror copies keys and changes despite disconnects and compactions", async (t) => {
  const [source, destination] = [await startSide(t), await startSide(t)];
  for (const key of ["a1", "a2", "a3", "b"]) await source.client.kv.put(key, "first");
  await destination.client.kv.put("m/2", "first");
  await destination.client.kv.put("m/other", "foreign");
  await destination.client.kv.put("zz", "foreign");

  const said: string[] = [];
  const stop = new AbortController();
  const options: MirrorOptions = {
    source: source.mirrorClient,
    destination: destination.mirrorClient,
    prefix: text("a"),
    destinationPrefix: text("m/"),
    startRevision: 0n,
    maxOperations: 2,
    deletesOthers: false,
    signal: stop.signal,
    log: (line) => said.push(line),
  };
  const mirror = new Mirror(options);
  const running = mirror.run();
  await waitFor("the initial copy is complete", () => mirror.revision !== undefined);
  assert.equal(await contentOf(destination.client, "m/"), "1=first 2=first 3=first other=foreign");
  assert.equal(mirror.written, 2, "what is there already is not written again");

  await t.test("transactions, deletes and frequent updates are mirrored", async () => {
    await source.client.kv.delete("a1");
    for (let version = 0; version < 50; version++) await source.client.kv.put("a2", String(version));
    await waitFor(
      "the changes are copied",
      async () => (await contentOf(destination.client, "m/")) === "2=49 3=first other=foreign",
    );
  });

  await t.test("writes are retried while the destination is unavailable", async () => {
    await destination.proxy.refuse();
    await source.client.kv.put("a4", "while away");
    await waitFor("the outage is reported", async () =>
      said.some((line) => line.startsWith("destination is unavailable")),
    );
    await source.client.kv.delete("a3");
    await destination.proxy.accept();
    await waitFor(
      "the mirror catches up",
      async () => (await contentOf(destination.client, "m/")) === "2=49 4=while away other=foreign",
    );
  });

  await t.test("a compaction during a source outage triggers a resync, including deletes", async () => {
    await source.proxy.refuse();
    await source.client.kv.delete("a4");
    const { revision } = await source.client.kv.put("a5", "new");
    await source.client.kv.compact(revision);
    await source.proxy.accept();
    await waitFor(
      "the mirror resyncs",
      async () => (await contentOf(destination.client, "m/")) === "2=49 5=new other=foreign",
    );
  });

  const warningsIn = (lines: readonly string[]) => lines.filter((line) => line.includes("drops leases")).length;
  await t.test("leased keys cause one warning, in a change or in the initial copy", async () => {
    assert.equal(warningsIn(said), 0);
    const { id: leaseId } = await source.client.lease.grant({ ttl: "1h" });
    for (const key of ["a6", "a7"]) await source.client.kv.put(key, "leased", { leaseId });
    await waitFor("the keys are copied", async () => (await destination.client.kv.get("m/7")) !== undefined);
    assert.equal(warningsIn(said), 1);
    const [lines, again] = [[] as string[], new AbortController()];
    const copying = new Mirror({ ...options, signal: again.signal, log: (line) => lines.push(line) });
    const ended = assert.rejects(copying.run());
    await waitFor("the initial copy is complete", () => copying.revision !== undefined);
    again.abort();
    await ended;
    assert.equal(warningsIn(lines), 1);
    const { revision } = (await source.client.kv.delete({ from: "a6", to: "a8" })).header;
    await waitFor("the deletes are copied", () => mirror.revision === revision);
  });
  stop.abort();
  await assert.rejects(running);
  assert.equal(await contentOf(destination.client, "zz"), "=foreign");

  await t.test("--rev resumes from a revision, including deletes", async () => {
    await source.client.kv.delete("a5");
    const again = new AbortController();
    const next = new Mirror({ ...options, startRevision: mirror.revision! + 1n, signal: again.signal });
    const following = next.run();
    await waitFor(
      "the deletion is copied",
      async () => (await contentOf(destination.client, "m/")) === "2=49 other=foreign",
    );
    again.abort();
    await assert.rejects(following);
  });

  await t.test("--delete removes keys that exist only in the destination", async () => {
    const again = new AbortController();
    const cleaning = new Mirror({ ...options, deletesOthers: true, signal: again.signal }).run();
    await waitFor(
      "the whole keyspace matches",
      async () => (await contentOf(destination.client, "")) === "m/2=49 zz=foreign",
    );
    again.abort();
    await assert.rejects(cleaning);
  });

  await t.test("a compacted start revision is rejected with a hint", async () => {
    const late = new Mirror({ ...options, startRevision: 2n, signal: new AbortController().signal }).run();
    await assert.rejects(late, /omit --rev to copy all keys again/);
  });
});
