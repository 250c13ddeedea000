// Tests key history: versions, deletions, compaction and limits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesCodec } from "../../../sdk/index.ts";
import { type KeyVersion, readDepartures, readHistory } from "../../../tools/diagnostics/index.ts";
import { eachServer } from "./each-server.ts";

const short = (version: KeyVersion): string => (version.kind === "delete" ? "deleted" : version.value.text);

eachServer((world) => {
  test("history continues across deletions", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}key`;
    const { id } = await client.lease.grant({ ttl: "60s" });
    await client.kv.put(key, "one", { leaseId: id });
    await client.kv.put(key, "two");
    await client.kv.delete(key);
    await client.kv.put(`${key}/other`, "not this one");
    const { header } = await client.kv.put(key, "three");
    const { versions, before } = await readHistory(client, key);
    assert.deepEqual(versions.map(short), ["three", "deleted", "two", "one"]);
    assert.equal(before, "nothing");
    const [newest, , , oldest] = versions;
    const { attribution: _, ...version } = newest!;
    assert.deepEqual(version, {
      kind: "put",
      revision: Number(header.revision),
      version: 1,
      value: { text: "three", encoding: "utf-8", bytes: 5 },
      leaseId: undefined,
    });
    assert.equal(oldest?.kind === "put" && oldest.leaseId, id.toString(16));

    await client.kv.delete(key);
    assert.deepEqual((await readHistory(client, key, { maxVersions: 2 })).versions.map(short), ["deleted", "three"]);
    assert.equal((await readHistory(client, key, { maxVersions: 2 })).before, "more");
    assert.deepEqual((await readHistory(client, key, { maxBytes: 8 })).versions.map(short), [
      "deleted",
      "three",
      "deleted",
      "two",
    ]);
    assert.deepEqual((await readHistory(client, `${key}/never`)).versions, []);
  });

  test("binary values are base64-encoded", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}key`;
    await client.kv.put(key, Uint8Array.of(255, 0), { codec: bytesCodec });
    const [version] = (await readHistory(client, key)).versions;
    assert.deepEqual(version?.kind === "put" && version.value, { text: "/wA=", encoding: "base64", bytes: 2 });
  });

  test("returns the most recent deletions and the first revision covered", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    for (const name of ["a", "b", "c"]) await client.kv.put(prefix + name, name);
    const revisions: bigint[] = [];
    for (const name of ["a", "b", "c"]) revisions.push((await client.kv.delete(prefix + name)).revision);
    const { departures, sinceRevision, isCompactedBefore } = await readDepartures(
      client,
      { prefix },
      { maxDepartures: 2 },
    );
    assert.deepEqual(
      departures.map(({ key, revision, last }) => [key, revision, last && Buffer.from(last.value).toString()]),
      [
        [`${prefix}c`, revisions[2], "c"],
        [`${prefix}b`, revisions[1], "b"],
      ],
    );
    assert.deepEqual([sinceRevision, isCompactedBefore], [revisions[0]! + 1n, false]);
    const earlier = await readDepartures(client, { prefix }, { until: revisions[0]! });
    assert.deepEqual(earlier.departures.length, 1);
  });

  test("reports compacted history", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}key`;
    await client.kv.put(key, "one");
    const { header } = await client.kv.put(key, "two");
    await client.kv.put(key, "three");
    await client.kv.compact(header.revision);
    const present = await readHistory(client, key);
    assert.deepEqual([present.versions.map(short), present.before], [["three", "two"], "compacted"]);
    await client.kv.delete(key);
    const { header: later } = await client.kv.put(`${key}/other`, "something else");
    await client.kv.compact(later.revision);
    const gone = await readHistory(client, key);
    assert.deepEqual([gone.versions, gone.before], [[], "compacted"]);
  });
});
