// The stored form of a persistent instance.
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeState, readPersistent } from "../../../../recipes/registry/records/state-record.ts";

test("a check that is stored in the annotation replaces its placeholder, and survives a rewrite", () => {
  const probe = { id: "web", tcp: "127.0.0.1:80", runOn: "10.0.0.1" };
  const stored = encodeState({
    instanceId: "a",
    address: "10.0.0.1:80",
    since: "2030-01-02T03:04:05.000Z",
    generation: 1,
    annotations: { team: "shop", "quorate.checks": JSON.stringify([probe]) },
    checks: [{ check: { id: "web", ttl: 30_000 } }],
  });
  const record = readPersistent(Buffer.from(stored));
  const check = record?.checks[0]?.check;
  assert.deepEqual([check?.tcp, check?.runOn, check?.ttl], [probe.tcp, probe.runOn, undefined]);
  assert.deepEqual(record?.annotations, { team: "shop" });
  assert.deepEqual(readPersistent(Buffer.from(encodeState(record))), record);
});
