import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesCodec, connect, op } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import type { ImportResponse, TransferFormat } from "../../../tools/console/shared/transfer.ts";
import { readEntries, writeEnd, writeEntry } from "../../../tools/console/transfer/entries.ts";
import { fc } from "../../support/fast-check.ts";
import { callApi, textOf } from "./api-client.ts";
import { startConsole } from "./console.ts";

const formats: readonly TransferFormat[] = ["jsonl", "yaml"];

test("arbitrary keys and values round-trip through both file formats", async () => {
  const part = fc.oneof(
    fc.string({ unit: "binary" }).map((text) => Buffer.from(text, "utf8")),
    fc
      .constantFrom("true", "1.10", " x ", "a\r\nb\n", "- a: b", "# x", "|\n  a", "\u2028", "~", "")
      .map((text) => Buffer.from(text)),
    fc.uint8Array({ maxLength: 20 }).map((array) => Buffer.from(array)),
  );
  const entry = fc.record({ key: part.filter(({ length }) => length > 0), value: part, isLeased: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(entry, { maxLength: 5 }), fc.constantFrom(...formats), (some, format) => {
      const given = new Map(some.map((one) => [one.key.toString("latin1"), one]));
      const entries = [...given].map(([key, { value, isLeased }]) => ({ key, value, isLeased }));
      const text = entries.map((one) => writeEntry(one, format)).join("") + writeEnd(entries.length, format);
      const read = readEntries(text, format);
      assert.equal(read.end, entries.length);
      assert.deepEqual(
        read.entries.map((one) => ({ ...one, value: Buffer.from(one.value) })),
        entries,
      );
    }),
    { numRuns: 30 },
  );
});

test("exports a prefix, previews the import, and skips keys modified after the preview", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const names = Array.from({ length: 150 }, (_, index) => `a/${index}`);
  for (const some of [names.slice(0, 100), names.slice(100)]) {
    await client
      .txn()
      .then(...some.map((name) => op.put(name, `value of ${name}`)))
      .commit();
  }
  await client.kv.put("a/bytes", Uint8Array.of(255, 0), { codec: bytesCodec });
  await client.kv.put("b", "elsewhere");
  const lease = await client.lease.grant({ ttl: "60s" });
  await client.kv.put("a/leased", "mine", { leaseId: lease.id });
  for (const format of formats) {
    const text = await textOf(server, `/keys/export?prefix=a/&format=${format}`);
    await client.kv.delete("a/7");
    await client.kv.delete("a/bytes");
    await client.kv.put("a/8", "other");
    await client.kv.put("a/9", "other");
    const request = { format, text, withLeased: false };
    const preview = (await callApi(server, "/keys/import-preview", { body: request })).body as ImportResponse;
    assert.deepEqual(preview.counts, { new: 2, different: 2, same: 147, leased: 1, newer: 0 });
    assert.equal(preview.end, 152);
    await client.kv.put("a/9", "meanwhile");
    const { revision } = preview;
    const done = (await callApi(server, "/keys/import", { body: { ...request, revision } })).body as ImportResponse;
    assert.deepEqual(done.counts, { new: 2, different: 1, same: 147, leased: 1, newer: 1 });
    const values = async (name: string) => [...((await client.kv.get(name, { codec: bytesCodec }))?.value ?? [])];
    assert.deepEqual(await values("a/bytes"), [255, 0]);
    assert.equal((await client.kv.get("a/8"))?.value, "value of a/8");
    assert.equal((await client.kv.get("a/9"))?.value, "meanwhile");
    await client.kv.put("a/9", "value of a/9");
  }
});

test("rejects a malformed import file", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const wrong: readonly (readonly [TransferFormat, string])[] = [
    ["jsonl", '{"key":"a"'],
    ["jsonl", "[]"],
    ["jsonl", '{"key":"a","value":1}'],
    ["jsonl", '{"key":"","value":""}'],
    ["yaml", "a: b"],
    ["yaml", "- key: a\n  value: {a: b}"],
    ["yaml", "- key: &a x\n  value: *a"],
    ["yaml", "- key: [a"],
    ["yaml", "- key: a\n  key: b\n  value: c"],
  ];
  for (const [format, text] of wrong) {
    const { status } = await callApi(server, "/keys/import-preview", { body: { format, text, withLeased: false } });
    assert.equal(status, 400, text);
  }
});
