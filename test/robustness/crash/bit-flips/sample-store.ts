// A store with rows of every kind, and the queries whose answers must not depend on its damage.
import { join } from "node:path";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import type { Command, RangeOperation } from "../../../../server/core/state/command.ts";
import type { KeyRange } from "../../../../server/core/state/key-range.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { systemEnv } from "../../../../server/lifecycle/system-env.ts";
import { finish, readAll } from "../../../server/core/state/finish.ts";

const keyCount = 600;
const leaseIds = [1n, 2n, 3n];
const keyOf = (number: number): string =>
  `/app/${number % 7}/${number % 100 === 0 ? "long".repeat(300) : "key"}-${number}`;

export async function openBackend(dir: string): Promise<BufferedBackend> {
  return new BufferedBackend(await systemEnv.openStore(dir, noMetrics, silentLogger));
}

function apply(machine: StateMachine, command: Command): void {
  const { result } = machine.apply(machine.appliedIndex + 1, 1, command, "");
  if (result.kind === "rejected") throw result.error;
}

function put(machine: StateMachine, number: number, round: number): void {
  const value = Buffer.alloc(number % 150 === 1 ? 6000 : 20, `${number}.${round} `);
  const lease = number % 5 === 0 ? leaseIds[number % 3]! : 0n;
  const flags = { wantsPrevious: false, ignoresValue: false, ignoresLease: false };
  apply(machine, { kind: "put", key: keyOf(number), value, lease, ...flags });
}

const remove = (machine: StateMachine, number: number): void =>
  apply(machine, { kind: "delete-range", range: { kind: "key", key: keyOf(number) }, wantsPrevious: false });

/** Writes the store in several flushes, so that its file has free pages with older rows. */
export async function createSampleStore(dir: string): Promise<void> {
  const backend = new BufferedBackend(
    new LmdbStore({ dir: join(dir, "store"), clock: systemClock, metrics: noMetrics }),
  );
  const machine = new StateMachine(backend);
  const flush = () => backend.flush(() => machine.recordPosition());
  const member = { name: "m", peerUrls: ["http://m:2380"], clientUrls: [], isLearner: false, directoryId: 0n };
  machine.bootstrap([{ ...member, id: 1n }], 1, 1);
  machine.setConfiguration(Buffer.from("configuration"));
  machine.historyId = 9n;
  apply(machine, { kind: "feature-version", version: 4 });
  apply(machine, { kind: "setting", name: "sample", value: "setting" });
  for (const id of leaseIds) apply(machine, { kind: "lease-grant", id, ttlSeconds: 100 });
  for (let round = 1; round <= 3; round++) {
    for (let number = 0; number < keyCount; number += round) put(machine, number, round);
    await flush();
  }
  for (let number = 0; number < keyCount; number += 11) remove(machine, number);
  apply(machine, { kind: "compact", revision: keyCount, isPhysical: false });
  while (!machine.mvcc.sweep(100));
  apply(machine, { kind: "user-add", name: "root", passwordHash: "hash", hasNoPassword: false });
  apply(machine, { kind: "role-add", name: "root" });
  apply(machine, { kind: "user-grant-role", name: "root", role: "root" });
  apply(machine, { kind: "auth-enable" });
  await flush();
  await backend.close();
}

/** Creates, changes and deletes keys all over the store, and flushes them onto its pages. */
export async function writeMore(machine: StateMachine, backend: BufferedBackend): Promise<void> {
  for (let number = 3; number < keyCount + 50; number += 37) put(machine, number, 4);
  for (let number = 5; number < keyCount; number += 41) remove(machine, number);
  await backend.flush(() => machine.recordPosition());
}

const rangeDefaults = {
  kind: "range",
  limit: 0,
  revision: 0,
  sortOrder: "none",
  sortTarget: "key",
  isSerializable: false,
  isKeysOnly: false,
  isCountOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
} as const;

/** Yields the name and the function of each query. */
export function* queriesOf(machine: StateMachine): Generator<[string, () => unknown]> {
  const { auth, leases, members, mvcc, settings } = machine;
  const read = (range: KeyRange, more: Partial<RangeOperation>) => () =>
    readAll(machine.readRange({ ...rangeDefaults, range, ...more }));
  yield ["position", () => [machine.appliedIndex, mvcc.position, machine.historyId, machine.configuration]];
  yield ["auth", () => [auth.isEnabled, auth.revision, auth.user("root"), auth.userNames(), auth.roleNames()]];
  yield ["cluster", () => [members.list(), settings.list(""), machine.featureVersion, machine.alarms.list()]];
  yield ["leases", () => [...leases.list()]];
  for (const id of leaseIds) yield [`lease ${id}`, () => finish((budget) => leases.keysOf(id, budget))];
  for (const revision of [0, keyCount + 100]) {
    for (let number = 0; number < keyCount + 50; number++)
      yield [`key ${number} at ${revision}`, read({ kind: "key", key: keyOf(number) }, { revision })];
    for (let group = 0; group < 8; group++) {
      const range = { kind: "interval", from: `/app/${group}/`, to: `/app/${group}0` } as const;
      for (const more of [{}, { isCountOnly: true }, { isKeysOnly: true }, { limit: 1 }])
        yield [`group ${group} at ${revision} ${JSON.stringify(more)}`, read(range, { ...more, revision })];
    }
    yield [
      `count at ${revision}`,
      read({ kind: "interval", from: "\0", to: undefined }, { revision, isCountOnly: true }),
    ];
  }
  for (let from = keyCount + 1; from < 2 * keyCount; from += 50)
    yield [`events from ${from}`, () => mvcc.readEvents(from, 50, 2 ** 30)];
}
