// No event committed after a revocation is delivered on a stream that was already open.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { applyAuth } from "../../../../server/core/state/auth/apply-auth.ts";
import { WatchHub } from "../../../../server/core/watch/watch-hub.ts";
import { Access } from "../../../../server/services/auth/access.ts";
import { noTokens } from "../../../../server/services/auth/auth-components.ts";
import { AuthenticatedUser } from "../../../../server/services/auth/caller.ts";
import { Interceptor } from "../../../../server/services/grpc/interceptor.ts";
import { streamSnapshot } from "../../../../server/services/grpc/maintenance-service.ts";
import { WatchAuthorizer } from "../../../../server/services/grpc/watch-authorizer.ts";
import type { CallContext } from "../../../../server/transport/call-context.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";
import { StoreBench } from "../../core/state/store-bench.ts";
import { callAuth, connectTo, key, logIn, openWatch, startWithUsers } from "./open-streams.ts";

const denied = "canceled: permission denied";
/** Each applies to the user and the role of its own name. */
const revocations = [
  ["roleRevokePermission", { role: "roleRevokePermission", key, rangeEnd: new Uint8Array(0) }, denied],
  ["userRevokeRole", { name: "userRevokeRole", role: "userRevokeRole" }, denied],
  ["roleDelete", { role: "roleDelete" }, denied],
  ["userDelete", { name: "userDelete" }, denied],
  [
    "userChangePassword",
    { name: "userChangePassword", password: "new", hashedPassword: "" },
    "canceled: invalid auth token",
  ],
] as const;

function jwtFlags(t: TestContext): readonly string[] {
  const secret = join(tempDir(t), "secret");
  writeFileSync(secret, "s".repeat(32));
  return [`--auth-token=jwt,sign-method=HS256,priv-key=${secret},ttl=10m`];
}

for (const tokens of ["simple", "JWT"]) {
  test(`with ${tokens} tokens, a watch is cancelled before the first event after a revocation`, async (t) => {
    const readers = ["bystander", ...revocations.map(([name]) => name)];
    const { server, anonymous } = await startWithUsers(t, readers, tokens === "JWT" ? jwtFlags(t) : []);
    const withoutToken = await openWatch(anonymous, undefined);
    const withInvalidToken = await openWatch(anonymous, "AAAAAAAAAAAAAAAA.999999");
    await callAuth(anonymous, "enable", {});
    const root = await connectTo(t, server.endpoint, "root");
    await root.kv.put("k", "enabled");
    await t.test("auth is enabled", async () => {
      assert.equal(await withoutToken.next(), "canceled: user name is empty");
      assert.equal(await withInvalidToken.next(), "canceled: user name is empty");
    });

    const bystander = await openWatch(anonymous, await logIn(anonymous, "bystander"));
    for (const [method, request, expected] of revocations) {
      await t.test(method, async () => {
        const watch = await openWatch(anonymous, await logIn(anonymous, method));
        await root.kv.put("k", "before");
        assert.equal(await watch.next(), "event before");
        await callAuth(root, method, request);
        await root.kv.put("k", "after");
        assert.deepEqual([await bystander.next(), await bystander.next()], ["event before", "event after"]);
        assert.equal(await watch.next(), expected);
      });
    }
  });
}

/** Auth is enabled, and alice has the root role until `revoke` is called. */
function createAccounts() {
  const state = new StoreBench().machine;
  for (const name of ["root", "alice"]) {
    applyAuth(state.auth, { kind: "user-add", name, passwordHash: "hash", hasNoPassword: false });
    applyAuth(state.auth, { kind: "user-grant-role", name, role: "root" });
  }
  applyAuth(state.auth, { kind: "auth-enable" });
  const change = (kind: "user-revoke-role" | "user-grant-role") => (): void =>
    applyAuth(state.auth, { kind, name: "alice", role: "root" });
  return {
    state,
    alice: new AuthenticatedUser(state, "alice"),
    revoke: change("user-revoke-role"),
    grant: change("user-grant-role"),
  };
}

/** Alice's stream with one watcher. Messages stay queued until `read`, and the clock never advances. */
function createUnreadStream() {
  const { state, alice, revoke, grant } = createAccounts();
  const [bench, clock] = [new StoreBench(), new VirtualClock()];
  const interceptor = new Interceptor({
    access: new Access({ state, tokens: { ...noTokens, callerOf: () => alice }, clock, readBarrier: () => undefined }),
    logger: silentLogger,
    clock,
    hasLeader: () => true,
    isLearner: () => false,
    onCorruption: assert.fail,
    electionTimeoutMs: 1000,
  });
  const hub = new WatchHub(bench.machine.mvcc, () => undefined);
  const stream = hub.openStream(() => undefined);
  const rights = new WatchAuthorizer({ hub, interceptor, logger: silentLogger }, stream, {
    metadata: new Map(Object.entries({ token: "t" })),
    connection: {},
  } as unknown as CallContext);
  const watch = (watchId: bigint): void => {
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: false, wantsProgress: false };
    const range = { kind: "key", key: "k" } as const;
    const create = { range, startRevision: 0, watchId, allowsFragments: false, ...wants };
    assert.equal(rights.denialOf(create), undefined);
    hub.create(stream, create);
  };
  const put = (): void => {
    const flags = { wantsPrevious: false, ignoresValue: false, ignoresLease: false };
    hub.notify(bench.apply({ kind: "put", key: "k", value: key, lease: 0n, ...flags }).events!);
  };
  const read = (): readonly string[] => {
    const message = rights.take();
    return message === undefined ? [] : [`${message.kind} ${message.watchId}`, ...read()];
  };
  watch(1n);
  assert.deepEqual(read(), ["created 1"]);
  return { hub, stream, revoke, grant, watch, put, read };
}

test("a client cannot get queued events by cancelling the watcher after the revocation", () => {
  const { hub, stream, revoke, put, read } = createUnreadStream();
  revoke();
  put();
  hub.cancel(stream, 1n);
  assert.deepEqual(read(), ["canceled 1"]);
});

test("no progress notification covers events that were dropped, and the watch ID can be reused", () => {
  const { hub, stream, revoke, grant, watch, put, read } = createUnreadStream();
  revoke();
  put();
  hub.requestProgress(stream);
  assert.deepEqual(read(), ["canceled 1"]);
  grant();
  watch(1n);
  put();
  hub.requestProgress(stream);
  assert.deepEqual(read(), ["created 1", "events 1", "progress -1"]);
});

test("a snapshot download ends when its user loses the root role", async () => {
  const { alice, revoke } = createAccounts();
  const snapshot = { sizeBytes: 2, chunks: () => [key, key], close: async () => undefined };
  const options = { snapshots: { take: async () => snapshot } as never, apiVersion: "" };
  const chunks = streamSnapshot(options, {} as unknown as CallContext, alice)[Symbol.asyncIterator]();
  assert.equal((await chunks.next()).done, false);
  revoke();
  await assert.rejects(chunks.next(), { code: "permission-denied" });
});
