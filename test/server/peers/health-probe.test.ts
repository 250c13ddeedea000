// The health probe must be a request that builds without it can decode.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerRequest } from "../../../server/core/replica/transport.ts";
import { ByteReader, ByteWriter } from "../../../server/peers/byte-buffer.ts";
import { readRequest, writeRequest } from "../../../server/peers/message-codec.ts";

function encode(request: PeerRequest): Buffer {
  const writer = new ByteWriter();
  writeRequest(writer, request);
  return Buffer.from(writer.take());
}

test("a health probe is encoded as a snapshot offer from member 0", () => {
  assert.deepEqual(encode({ kind: "health" }), encode({ kind: "snapshot-offer", id: 0n }));
  for (const request of [{ kind: "health" }, { kind: "snapshot-offer", id: 1n }] as const)
    assert.deepEqual(readRequest(new ByteReader(encode(request))), request);
});
