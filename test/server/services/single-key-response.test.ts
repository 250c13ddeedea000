import assert from "node:assert/strict";
import { test } from "node:test";
import { Header } from "../../../server/services/grpc/header.ts";
import { toRangeResponse } from "../../../server/services/grpc/response-encoder.ts";

const header = new Header({ clusterId: 1n, memberId: 2n, raftTerm: () => 3, revision: () => 4 });

test("a get references its KeyValue unless that retains a large block, and has the same bytes either way", () => {
  const own = Buffer.alloc(1000, 7);
  const view = Buffer.alloc(64 * 1024, 7).subarray(0, 1000);
  for (const count of [1, 2]) {
    for (const hasMore of [false, true]) {
      const encode = (keyValue: Buffer) =>
        toRangeResponse(header, { keyValues: [keyValue], count, hasMore, revision: 9 });
      assert.deepEqual(encode(own).toBytes(), encode(view).toBytes());
      assert.equal(encode(own).chunks.includes(own), count === 1 && !hasMore);
      assert(!encode(view).chunks.includes(view));
    }
  }
});
