// Serializes the state that must be identical on members that applied the same log: keys at every readable revision,
// leases and their keys, members, alarms, configuration and indexes. Storage layout that may legitimately differ is
// omitted.
import { createHash } from "node:crypto";
import type { KeyVersion } from "../../../server/core/state/mvcc/record.ts";
import type { StateMachine } from "../../../server/core/state/state-machine.ts";
import type { Backend } from "../../../server/core/storage/backend.ts";
import { tableNames } from "../../../server/core/storage/tables.ts";
import { eventsOf, finish } from "../../server/core/state/finish.ts";

/** The newest version of every key. */
export function allVersions({ mvcc }: StateMachine): readonly KeyVersion[] {
  const range = { kind: "interval", from: "\0", to: undefined } as const;
  return finish((pace) => mvcc.versionsIn(range, mvcc.currentRevision, pace));
}

/** Lines that describe the state of a machine. */
export function describeState(machine: StateMachine): readonly string[] {
  const { mvcc, leases, members, alarms } = machine;
  const lines = [`applied ${machine.appliedIndex} of term ${machine.appliedTerm}`];
  lines.push(`revision ${mvcc.currentRevision} compacted ${mvcc.compactRevision}`);
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
  for (const version of allVersions(machine)) lines.push(`key ${hex(mvcc.keyValueOf(version))}`);
  for (const { revision, events } of mvcc.readEvents(
    Math.max(1, mvcc.compactRevision),
    Number.MAX_SAFE_INTEGER,
    Number.MAX_SAFE_INTEGER,
  )) {
    // Physical compaction keeps only the live versions of the compact revision.
    if (revision <= mvcc.compactRevision) continue;
    lines.push(`metadata ${revision} ${JSON.stringify(machine.revisionLog.get(revision))}`);
    for (const event of eventsOf(mvcc, { revision, events })) {
      const before = mvcc.previousKeyValueOf(event, revision);
      lines.push(`event ${event.kind} ${hex(event.keyValue)} before ${before === undefined ? "none" : hex(before)}`);
    }
  }
  for (const { id, ttlSeconds, remainingTtlSeconds, owner } of [...leases.list()].sort((a, b) =>
    a.id < b.id ? -1 : 1,
  ))
    lines.push(
      `lease ${id} ${ttlSeconds} ${remainingTtlSeconds} ${owner} ${finish((pace) => leases.keysOf(id, pace)).join()}`,
    );
  for (const member of members.list())
    lines.push(`member ${member.id} ${member.name} ${member.isLearner} ${member.peerUrls.join()}`);
  lines.push(`removed ${[...members.removedIds()].sort().join()}`);
  for (const { memberId, type } of alarms.list()) lines.push(`alarm ${memberId} ${type}`);
  for (const [name, value] of machine.settings.list("")) lines.push(`setting ${name} ${value}`);
  for (const quota of machine.quotas.list()) lines.push(`quota ${JSON.stringify(quota)}`);
  const { auth } = machine;
  lines.push(`accounts ${auth.isEnabled} at ${auth.revision}`);
  for (const name of auth.userNames()) lines.push(`user ${inOrder(auth.user(name))}`);
  for (const name of auth.roleNames()) lines.push(`role ${inOrder(auth.role(name))}`);
  lines.push(`configuration ${hex(machine.configuration ?? new Uint8Array(0))}`);
  return lines;
}

/** Serializes with sorted fields, because a record decoded from the store may have a different field order. */
const inOrder = (record: object | undefined): string => JSON.stringify(Object.entries(record ?? {}).sort());

/** Counts the rows of each table. The counts match on all members once physical compaction has finished. */
export function countRows(backend: Backend): string {
  return tableNames
    .filter((name) => name !== "meta" && !name.startsWith("prefix"))
    .map((name) => `${name} ${[...backend.scan(name, "", undefined)].length}`)
    .join(", ");
}

export function hashLines(lines: readonly string[]): string {
  return createHash("sha1").update(lines.join("\n")).digest("hex");
}
