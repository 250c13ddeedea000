// The codec and the block writer reuse the previous entry's user and address, which must never replace different ones.
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeEnvelope, principalOf, stampOf } from "../../../../server/core/state/command-codec.ts";
import { decodeRevisionBlock, RevisionBlockWriter } from "../../../../server/core/state/mvcc/revision-block.ts";

const texts = ["a:1", "a:1", "a:2", "b:2", "b:22", "b:2", "", "\xff:2"];

test("every log entry has its own user and address", () => {
  for (const text of texts) {
    const stamp = { timeMs: 1, address: text };
    const entry = encodeEnvelope({ proposer: 1, sequence: 1 }, text, "put", Buffer.alloc(0), stamp);
    assert.deepEqual([principalOf(entry), stampOf(entry)], [text, stamp]);
  }
});

test("every record of a block has its own address", () => {
  const writer = new RevisionBlockWriter(1);
  for (const text of texts) writer.add(1, "request", "", text);
  assert.deepEqual(
    decodeRevisionBlock(writer.bytes).records.map(({ address }) => address),
    texts,
  );
});
