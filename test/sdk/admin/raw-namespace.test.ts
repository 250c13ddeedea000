// The namespace of a client also applies to its raw calls.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connectService } from "../../../recipes/index.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";

test("raw calls stay inside the namespace, even for a range without an end", async () => {
  await using server = await startTestServer();
  await using root = await connect(server.clientOptions);
  await using service = await connectService({ connection: { ...server.clientOptions, namespace: "prod/" } });
  const { id } = await root.lease.grant({ ttl: "60s" });
  for (const key of ["prod/a", "production/a"]) await root.kv.put(key, "", { leaseId: id });
  const { keys, outsideKeyCount } = (await service.client.lease.timeToLive(id, { keys: true }))!;
  assert.deepEqual([keys, outsideKeyCount], [["a"], 1]);
  const all = { key: new Uint8Array(1), rangeEnd: new Uint8Array(1), prevKv: true };
  const { prevKvs } = await service.client.raw.call(rpcMethods.kv.deleteRange, all);
  assert.deepEqual(
    prevKvs.map(({ key }) => Buffer.from(key).toString()),
    ["a"],
  );
  assert.equal(await root.kv.count({ prefix: "" }), 1);
});
