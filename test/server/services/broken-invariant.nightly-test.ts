// A broken invariant stops the member, even where a catch block handles the error as an ordinary failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { assert as assertInvariant, InvariantError } from "../../../lib/assert.ts";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { type OpenMember, startMemberOn } from "../../../server/server.ts";
import { memberConfigOf } from "../../../server/testing/member-config.ts";
import { WireClient } from "../../compat/conformance/wire-client.ts";
import { tempDir } from "../../support/temp-dir.ts";

const broken = (): never => {
  assertInvariant(false, "one is not two");
  throw new Error("unreachable");
};
const key = Buffer.from("k");

const cases: { readonly [name: string]: (member: OpenMember, wire: WireClient) => Promise<unknown> } = {
  "a gRPC request": ({ replica }, wire) => {
    replica.readBarrier = broken;
    return wire.call("KV/Range", { key });
  },
  "a JSON gateway request": ({ replica, clientUrls }) => {
    replica.readBarrier = broken;
    return fetch(`${clientUrls[0]}/v3/kv/range`, { method: "POST", body: '{"key":"aw=="}' });
  },
  "a health check": ({ replica, clientUrls }) => {
    replica.machine.mvcc.current = broken;
    return fetch(`${clientUrls[0]}/livez`);
  },
  "a peer's hash request": ({ replica }) => {
    replica.maintenance.keyHashes.prepare = broken;
    return replica.peerHandler.onRequest({ kind: "key-hash", revision: 1 });
  },
};

for (const [name, provoke] of Object.entries(cases)) {
  test(`a broken invariant in ${name} stops the member`, async (t) => {
    const dataDir = tempDir(t);
    const failures: unknown[] = [];
    const config = { ...memberConfigOf("http://127.0.0.1:0", {}), dataDir };
    await using member = await startMemberOn(systemEnv, config, {
      logger: silentLogger,
      onFailed: (error) => failures.push(error),
    });
    const wire = new WireClient(new URL(member.clientUrls[0]!).host);
    try {
      await provoke(member, wire);
    } finally {
      wire.close();
    }
    assert.deepEqual(failures, [new InvariantError("one is not two")]);
    assert.throws(() => member.replica.localBarrier(), { code: "stopped" });
  });
}
