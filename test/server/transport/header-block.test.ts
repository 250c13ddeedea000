// The same bytes name another token once the dynamic table has changed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeaderBlockReader } from "../../../server/transport/hpack/header-block.ts";
import type { RequestHead } from "../../../server/transport/hpack/request-head.ts";
import { defaultLimits } from "../../../server/transport/limits.ts";

const insertToken = (value: string): number[] => [
  0x40,
  5,
  ...Buffer.from("token"),
  value.length,
  ...Buffer.from(value),
];
const newestEntry = 0xbe;
const clearTable = 0x20;

/** Reads `POST http /` followed by `fields`. */
function read(reader: HeaderBlockReader, fields: number[]): RequestHead {
  const block = Buffer.from([0x83, 0x86, 0x84, ...fields]);
  return reader.readRequest(block, 0, block.length) as RequestHead;
}

test("a repeated header block is decoded once, unless its headers are large", () => {
  const reader = new HeaderBlockReader(defaultLimits);
  read(reader, insertToken("alice"));
  assert.equal(read(reader, [newestEntry]), read(reader, [newestEntry]));
  const many = Array(200).fill(newestEntry);
  assert.notEqual(read(reader, many), read(reader, many));
});

test("a header block is decoded again after any change of the dynamic table", () => {
  const reader = new HeaderBlockReader(defaultLimits);
  const tokenAt = (entry: number) => read(reader, [entry]).fields[0]?.value;
  const readTrailers = (block: number[]) => reader.readTrailers(Buffer.from(block), 0, block.length);
  read(reader, insertToken("alice"));
  assert.equal(tokenAt(newestEntry), "alice");
  read(reader, insertToken("bob"));
  assert.equal(tokenAt(newestEntry), "bob");
  readTrailers(insertToken("carol"));
  assert.equal(tokenAt(newestEntry), "carol");
  assert.equal(tokenAt(newestEntry + 1), "bob");
  readTrailers([clearTable]);
  assert.throws(() => tokenAt(newestEntry + 1), /invalid table index/);
});
