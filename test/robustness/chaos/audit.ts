// The final check of a run, after all faults are removed: every member must have the same data, and it must match the
// observed history.
import type { MemberListResponse, RangeResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { WatchCreateRequest, type WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep } from "../../support/wait.ts";
import { formatKeyValue } from "../linearizability/format.ts";
import type { KeyValue } from "../linearizability/operation.ts";
import { isSameKeyValue } from "../linearizability/same-result.ts";
import type { Cluster, ClusterMember } from "./cluster/cluster.ts";
import type { Oracle } from "./workload/oracle.ts";
import { takeSome } from "./workload/take-some.ts";
import { toKeyValue, toWatchedChange } from "./workload/wire.ts";

const deadlineMs = 10_000;
const exact = { ignoresRevisions: false };

/** The data of one member. */
interface Holding {
  readonly revision: number;
  readonly keyValues: readonly KeyValue[];
  readonly leases: readonly string[];
  readonly members: string;
  /** Every version since the last compaction. */
  readonly history: readonly string[];
}

/** Returns the inconsistencies found. There must be no concurrent writes. */
export async function audit(cluster: Cluster, truth: Oracle, compactRevision: number): Promise<readonly string[]> {
  const problems: string[] = [];
  await untilConverged(cluster);
  const holdings = new Map<string, Holding>();
  for (const member of cluster.members) holdings.set(member.name, await holdingOf(member, compactRevision));
  const [first, ...others] = [...holdings];
  for (const [name, holding] of others) {
    for (const part of ["revision", "keyValues", "leases", "members", "history"] as const) {
      const [expected, found] = [first![1][part], holding[part]].map((value) => JSON.stringify(value, withBigints));
      if (expected !== found)
        problems.push(`${part} of ${first![0]} and ${name} differ: ${firstDifference(expected!, found!)}`);
    }
  }
  problems.push(...againstTruth(first![1], truth));
  return problems;
}

const withBigints = (_: string, value: unknown): unknown => (typeof value === "bigint" ? value.toString() : value);

function firstDifference(a: string, b: string): string {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  const from = Math.max(0, at - 60);
  return `...${a.slice(from, at + 60)}... and ...${b.slice(from, at + 60)}...`;
}

/** Waits until all members have the same applied index. */
async function untilConverged(cluster: Cluster): Promise<void> {
  const endMs = performance.now() + 30_000;
  for (;;) {
    const statuses = await Promise.all(cluster.members.map((member) => cluster.statusOf(member)));
    const applied = new Set(statuses.map((status) => status?.appliedIndex));
    if (applied.size === 1 && !applied.has(undefined)) return;
    if (performance.now() > endMs) throw new Error(`applied indexes did not converge: ${[...applied].join(", ")}`);
    await sleep(100);
  }
}

async function call(member: ClusterMember, method: string, request: object): Promise<object> {
  const answer = await member.wire.call(method, request, { deadlineMs });
  if ("response" in answer) return answer.response;
  throw new Error(`${method} failed on ${member.name}: ${answer.status.message}`);
}

/** Reads a member's data with serializable requests, so that no other member is involved. */
async function holdingOf(member: ClusterMember, compactRevision: number): Promise<Holding> {
  const range = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), serializable: true };
  const { header, kvs } = (await call(member, "KV/Range", range)) as RangeResponse;
  const listed = (await call(member, "Lease/LeaseLeases", {})) as {
    readonly leases: readonly { readonly ID: bigint }[];
  };
  const leases: string[] = [];
  for (const { ID } of [...listed.leases].sort((a, b) => (a.ID < b.ID ? -1 : 1))) {
    const info = (await call(member, "Lease/LeaseTimeToLive", { ID, keys: true })) as LeaseInfo;
    leases.push(`${ID} of ${info.grantedTTL}: ${info.keys.map((key) => Buffer.from(key).toString("latin1")).join()}`);
  }
  const list = (await call(member, "Cluster/MemberList", { linearizable: false })) as MemberListResponse;
  const members = list.members
    .map((m) => `${m.ID} ${m.name} ${m.peerURLs} ${m.clientURLs} ${m.isLearner}`)
    .sort()
    .join();
  const revision = Number(header?.revision ?? 0n);
  const history = await historyOf(member, compactRevision + 1, revision);
  return { revision, keyValues: kvs.map(toKeyValue), leases, members, history };
}

interface LeaseInfo {
  readonly grantedTTL: bigint;
  readonly keys: readonly Uint8Array[];
}

/** Reads the events between two revisions from one member. */
async function historyOf(member: ClusterMember, from: number, to: number): Promise<readonly string[]> {
  const history: string[] = [];
  if (from > to) return history;
  const stream = member.wire.open("Watch/Watch");
  const range = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), startRevision: BigInt(from) };
  stream.send({ requestUnion: { $case: "createRequest", value: WatchCreateRequest.fromPartial(range) } });
  for (let seen = 0; seen < to;) {
    const responses = await takeSome<WatchResponse>(stream, deadlineMs);
    if (responses.length === 0) throw new Error(`${member.name} returned events only up to revision ${seen} of ${to}`);
    for (const { canceled, cancelReason, events } of responses) {
      if (canceled) throw new Error(`failed to watch ${member.name} from revision ${from}: ${cancelReason}`);
      for (const event of events) {
        const { kind, keyValue } = toWatchedChange(event);
        history.push(`${kind} ${formatKeyValue(keyValue)}`);
        seen = keyValue.modRevision;
      }
    }
  }
  stream.cancel();
  return history;
}

/** Compares a member's keys with the expected ones. */
function againstTruth({ revision, keyValues }: Holding, truth: Oracle): readonly string[] {
  const problems: string[] = [];
  const known = truth.completeTo;
  if (known !== revision) problems.push(`watches reached revision ${known}, but the store is at ${revision}`);
  const expected = new Map<string, KeyValue>();
  for (let at = 2; at <= known; at++) {
    for (const { kind, keyValue } of truth.changes.get(at)?.changes ?? []) {
      if (kind === "put") expected.set(keyValue.key, keyValue);
      else expected.delete(keyValue.key);
    }
  }
  for (const found of keyValues) {
    const wanted = expected.get(found.key);
    expected.delete(found.key);
    if (!isSameKeyValue(found, wanted, exact))
      problems.push(
        `the store has ${formatKeyValue(found)}, expected ${wanted === undefined ? "nothing" : formatKeyValue(wanted)}`,
      );
  }
  for (const missing of expected.values()) problems.push(`the store has lost ${formatKeyValue(missing)}`);
  return problems;
}
