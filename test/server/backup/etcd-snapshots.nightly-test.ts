// Restores files written by etcd, and compares the state with what etcd reported before saving them.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { copyFileSync, readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { BboltReader } from "../../../server/backup/bbolt/file-reader.ts";
import { keyValueHashOf } from "../../../server/backup/bbolt/hashes.ts";
import { textOfName } from "../../../server/core/state/auth/user-role-codec.ts";
import { rangeEndOf } from "../../../server/core/state/key-range.ts";
import { decodeKeyValue, type KeyValue } from "../../../server/core/state/mvcc/key-value.ts";
import type { StateMachine } from "../../../server/core/state/state-machine.ts";
import { externalPath, withExternalData } from "../../support/external-data.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { fileOf } from "./bbolt/memory-file.ts";
import { exportState, openState, restoreInto } from "./restored.ts";

type ListedBytes = string | { readonly base64: string } | { readonly bytes: number; readonly sha256: string };

interface ListedKey {
  readonly key: ListedBytes;
  readonly create_revision?: number;
  readonly mod_revision: number;
  readonly version?: number;
  readonly lease?: string;
  readonly value?: ListedBytes;
  readonly type?: "PUT" | "DELETE";
}

interface Listing {
  readonly revision: number;
  readonly compact_revision: number;
  readonly keys_now: readonly ListedKey[];
  readonly keys_at_compact_revision?: readonly ListedKey[];
  readonly events_after_compact_revision: readonly ListedKey[];
  readonly leases: readonly { readonly id: string; readonly granted_ttl: number; readonly keys: readonly string[] }[];
  readonly users: readonly { readonly name: string; readonly roles: readonly string[] }[];
  readonly roles: readonly { readonly name: string; readonly permissions: readonly unknown[] }[];
  readonly alarms: readonly unknown[];
  readonly auth_enabled?: boolean;
}

const samples = (): string => externalPath("data/etcd-snapshots");

function matches(listed: ListedBytes = "", bytes: Uint8Array): boolean {
  if (typeof listed === "string") return Buffer.from(listed).equals(bytes);
  if ("base64" in listed) return Buffer.from(listed.base64, "base64").equals(bytes);
  return listed.bytes === bytes.length && listed.sha256 === createHash("sha256").update(bytes).digest("hex");
}

function assertVersion(listed: ListedKey, found: KeyValue): void {
  const { create_revision = 0, mod_revision, version = 0, lease = "0" } = listed;
  assert(matches(listed.key, Buffer.from(found.key, "latin1")), `key ${JSON.stringify(listed.key)}`);
  assert(matches(listed.value, found.value), `value of ${JSON.stringify(listed.key)}`);
  const { createRevision, modRevision } = found;
  assert.deepEqual(
    [createRevision, modRevision, found.version, found.lease],
    [create_revision, mod_revision, version, BigInt(lease)],
  );
}

function assertKeysAt(machine: StateMachine, revision: number, listed: readonly ListedKey[]): void {
  const scan = machine.mvcc.scan({ kind: "interval", from: "", to: undefined }, revision, {
    limit: 0,
    isCounted: false,
  });
  while (!scan.step(1000));
  const found = scan.take().map((version) => decodeKeyValue(machine.mvcc.keyValueOf(version)));
  assert.equal(found.length, listed.length, `keys at revision ${revision}`);
  for (const [at, key] of listed.entries()) assertVersion(key, found[at] as KeyValue);
}

function assertState(machine: StateMachine, listing: Listing): void {
  const { mvcc, leases, auth } = machine;
  assert.equal(mvcc.currentRevision, listing.revision);
  assert.equal(mvcc.compactRevision, listing.compact_revision);
  assertKeysAt(machine, listing.revision, listing.keys_now);
  const before = listing.keys_at_compact_revision;
  if (before !== undefined) assertKeysAt(machine, listing.compact_revision, before);
  const events = mvcc
    .readEvents(listing.compact_revision + 1, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY)
    .flatMap((batch) => batch.events ?? []);
  assert.equal(events.length, listing.events_after_compact_revision.length);
  for (const [at, event] of listing.events_after_compact_revision.entries()) {
    assert.equal(events[at]?.kind, event.type === "DELETE" ? "delete" : "put");
    assertVersion(event, decodeKeyValue(events[at]?.keyValue as Uint8Array));
  }
  assert.deepEqual(
    [...leases.list()].map(({ id, ttlSeconds }) => ({
      id: String(id),
      granted_ttl: ttlSeconds,
      keys: leases.tryKeysOf(id, 1000),
    })),
    listing.leases,
  );
  const userNames = auth.userNames();
  assert.deepEqual(
    userNames.map((name) => ({ name: textOfName(name), roles: auth.user(name)?.roles.map(textOfName) })),
    listing.users,
  );
  assert.deepEqual(
    auth.roleNames().map((name) => ({
      name: textOfName(name),
      permissions: auth.role(name)?.permissions.map(({ type, range }) => ({
        type: type.replace("-", "").toUpperCase(),
        key: range.kind === "key" ? range.key : range.from,
        range_end: listedEnd(rangeEndOf(range)),
      })),
    })),
    // Newer etcd versions report implicit permissions for the root role, which are not stored in the file.
    listing.roles.map((role) => (role.name === "root" ? { ...role, permissions: [] } : role)),
  );
  assert.equal(auth.isEnabled, listing.auth_enabled ?? false);
}

const listedEnd = (end: string): ListedBytes => (end === "\0" ? { base64: "AA==" } : end);

const hashOf = (path: string) => keyValueHashOf(new BboltReader(fileOf(readFileSync(path))));

test("etcd's snapshots and database copies restore to the state that etcd had", withExternalData, async (t) => {
  const dir = tempDir(t);
  for (const name of readdirSync(samples()).filter((file) => file.endsWith(".snap"))) {
    const listing = JSON.parse(readFileSync(join(samples(), name.replace(/snap$/, "json")), "utf8")) as Listing;
    const dataDir = join(dir, name);
    const { alarmCount } = await restoreInto(dataDir, join(samples(), name));
    assert.equal(alarmCount, listing.alarms.length);
    const machine = openState(t, dataDir);
    assertState(machine, listing);
    // Finishing physical compaction must not change the visible state.
    while (!machine.mvcc.sweep(100));
    assertState(machine, listing);

    // Exporting the restored store must give an equivalent snapshot.
    await restoreInto(`${dataDir}-unused`, join(samples(), name));
    const own = join(dir, `${name}.own`);
    writeFileSync(own, await exportState(`${dataDir}-unused`));
    assert.deepEqual(hashOf(own), hashOf(join(samples(), name)));
    await restoreInto(`${dataDir}-again`, own);
    assertState(openState(t, `${dataDir}-again`), listing);

    if (listing.alarms.length > 0) continue;
    // A database copied from a data directory has no digest, and has free space after its last page.
    const copy = join(dir, `${name}.db`);
    copyFileSync(join(samples(), name), copy);
    truncateSync(copy, readFileSync(copy).length - 32);
    truncateSync(copy, 1024 * 1024);
    await assert.rejects(restoreInto(`${dataDir}-copy`, copy), /missing hash but --skip-hash-check=false/);
    await restoreInto(`${dataDir}-copy`, copy, { skipsHashCheck: true });
    assertState(openState(t, `${dataDir}-copy`), listing);
  }
});

test(
  "users, passwords and permissions from an etcd snapshot are enforced after a restore",
  withExternalData,
  async (t) => {
    const dataDir = tempDir(t);
    await restoreInto(dataDir, join(samples(), "etcd-3.5.30-mixed.snap"));
    await using member = await startLocalMember(dataDir);
    const url = member.clientUrls[0] as string;
    await using stranger = await connect(url);
    await assert.rejects(stranger.kv.get("a"), /user name is empty/);
    await using alice = await connect({ endpoints: [url], credentials: { username: "alice", password: "alice-pw" } });
    assert.equal((await alice.kv.get("a"))?.value, "again");
    await assert.rejects(alice.kv.get("b"), /permission denied/);
    const saving = async (client: Client): Promise<number> => {
      let bytes = 0;
      for await (const { blob } of client.maintenance.snapshot()) bytes += blob.length;
      return bytes;
    };
    // A snapshot contains all keys, so it requires the root role.
    await assert.rejects(saving(alice), /permission denied/);
    await using root = await connect({ endpoints: [url], credentials: { username: "root", password: "root-pw" } });
    assert((await saving(root)) > 0);
  },
);
