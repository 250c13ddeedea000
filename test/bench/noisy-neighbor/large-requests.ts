// The rows of the noisy-neighbor benchmark: each large request and its setup.
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  MemberAddRequest,
  MemberAddResponse,
  MemberPromoteRequest,
  MemberPromoteResponse,
  RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  SnapshotRequest,
  TxnRequest,
  TxnResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep } from "../../support/wait.ts";
import { formatCount } from "../lib/text-table.ts";
import { keyPrefix, keyPrefixEnd, keyText, valueBytes } from "../load/messages.ts";
import { fill } from "../measure.ts";
import { fillDifferingWork } from "../rows.ts";
import type { RunningTarget } from "../target.ts";
import { type GrpcClient, GrpcError } from "./grpc-client.ts";

/** A running, populated server and the client for the large request. */
export interface Stage {
  readonly running: RunningTarget;
  readonly client: GrpcClient;
  /** The number of keys under the prefix. */
  readonly keys: number;
}

export interface NeighbourRow {
  readonly name: string;
  readonly description: string;
  /** Sends the large request and waits for its response. Undefined for baseline rows. */
  readonly request: ((stage: Stage) => Promise<void>) | undefined;
  /** Setup, which is not measured. */
  readonly prepare?: (stage: Stage) => Promise<void>;
  /** The number of leases that the background load renews. */
  readonly leases: number;
}

const leases = 50;
const leasedKeys = 25_000;
const listsAtOnce = 6;
/** The size limit of each list in rows with several, so that a million keys stress the CPU rather than memory. */
const maxListBytes = 70_000_000;
/** Both servers are configured to allow this many. The request stays below 1.5 MiB. */
const txnPuts = 4_000;
export const maxTxnOps = 10_000;

const prefix = { key: Buffer.from(keyPrefix), rangeEnd: Buffer.from(keyPrefixEnd) };
/** A lower bound for the key, value and metadata. */
const answerBytesPerKey = valueBytes + keyText(0).length + 8;
const listLimit = Math.floor(maxListBytes / answerBytesPerKey);

function expect(isRight: boolean, what: string): void {
  if (!isRight) throw new Error(`unexpected response: ${what}`);
}

async function deletePrefix({ client, keys }: Stage): Promise<void> {
  const { deleted } = await client.call("KV/DeleteRange", DeleteRangeRequest, prefix, DeleteRangeResponse);
  expect(Number(deleted) === keys, `${deleted} of ${keys} keys deleted`);
}

/** Small enough that no server times out on one deletion. */
const deletionKeysMax = 50_000;

async function deleteInParts({ client, keys }: Stage): Promise<void> {
  for (let from = 0; from < keys; from += deletionKeysMax) {
    const range = { key: Buffer.from(keyText(from)), rangeEnd: Buffer.from(keyText(from + deletionKeysMax)) };
    await client.call("KV/DeleteRange", DeleteRangeRequest, range, DeleteRangeResponse);
  }
}

/** Compacts physically, so that the call returns only when the work is done. */
async function compact({ client }: Stage): Promise<void> {
  const { header } = await client.call("KV/Txn", TxnRequest, {}, TxnResponse);
  const request = { revision: header?.revision ?? 0n, physical: true };
  await client.call("KV/Compact", CompactionRequest, request, CompactionResponse);
}

async function list({ client, keys }: Stage, limit = 0): Promise<void> {
  const bytes = await client.count("KV/Range", RangeRequest, { ...prefix, limit: BigInt(limit) });
  const listed = limit === 0 ? keys : Math.min(keys, limit);
  expect(bytes >= listed * answerBytesPerKey, `${bytes} bytes for ${listed} keys`);
}

async function listAtOnce(stage: Stage): Promise<void> {
  const lists = Array.from({ length: listsAtOnce }, () => list(stage, listLimit));
  const reasons = (await Promise.allSettled(lists)).flatMap((result) =>
    result.status === "rejected" ? [result.reason as Error] : [],
  );
  const [first] = reasons;
  if (first === undefined) return;
  if (!(first instanceof GrpcError)) throw first;
  throw new GrpcError(first.code, `${reasons.length} of ${listsAtOnce} refused: ${first.message}`, reasons.length);
}

/** Sorts whole ranges by value. `limit` reduces the response, not the work. */
const sortInTxn =
  (ranges: number, limit: number) =>
  async ({ client, keys }: Stage): Promise<void> => {
    const range = {
      ...prefix,
      limit: BigInt(limit),
      sortOrder: RangeRequest_SortOrder.ASCEND,
      sortTarget: RangeRequest_SortTarget.VALUE,
    };
    const operation = { request: { $case: "requestRange" as const, value: range } };
    const success = Array.from({ length: ranges }, () => operation);
    const bytes = await client.count("KV/Txn", TxnRequest, { success });
    const listed = ranges * Math.min(keys, limit);
    expect(bytes >= listed * answerBytesPerKey, `${bytes} bytes for ${listed} keys`);
  };

let lease = 0n;

async function leaseKeys({ client, running, keys }: Stage): Promise<void> {
  const granted = await client.call("Lease/LeaseGrant", LeaseGrantRequest, { TTL: 3600n }, LeaseGrantResponse);
  lease = granted.ID;
  await fill(running, Math.min(keys, leasedKeys), undefined, fillDifferingWork(Math.min(keys, leasedKeys), lease));
}

async function revoke({ client }: Stage): Promise<void> {
  await client.call("Lease/LeaseRevoke", LeaseRevokeRequest, { ID: lease }, LeaseRevokeResponse);
}

const putOperation = (key: string) => ({
  request: {
    $case: "requestPut" as const,
    value: { key: Buffer.from(key), value: Buffer.alloc(valueBytes, "w") },
  },
});

async function putInTxn({ client }: Stage): Promise<void> {
  const success = Array.from({ length: txnPuts }, (_, key) => putOperation(keyText(key)));
  const { succeeded } = await client.call("KV/Txn", TxnRequest, { success }, TxnResponse);
  expect(succeeded, "a txn without a comparison did not succeed");
}

/** A put guarded by five comparisons, each of which covers and holds for all keys. */
async function compareInTxn({ client }: Stage): Promise<void> {
  const greater = 1;
  const notEqual = 3;
  const compare = [
    { ...prefix, result: greater, target: 0, targetUnion: { $case: "version" as const, value: 0n } },
    { ...prefix, result: greater, target: 1, targetUnion: { $case: "createRevision" as const, value: 0n } },
    { ...prefix, result: greater, target: 2, targetUnion: { $case: "modRevision" as const, value: 0n } },
    { ...prefix, result: notEqual, target: 3, targetUnion: { $case: "value" as const, value: Buffer.from("x") } },
    { ...prefix, result: notEqual, target: 4, targetUnion: { $case: "lease" as const, value: 1n } },
  ] as const;
  const message = { compare: [...compare], success: [putOperation("compared")] };
  const { succeeded } = await client.call("KV/Txn", TxnRequest, message, TxnResponse);
  expect(succeeded, "comparisons that hold did not");
}

async function snapshot({ client, keys }: Stage): Promise<void> {
  const bytes = await client.count("Maintenance/Snapshot", SnapshotRequest, {});
  expect(bytes >= keys * valueBytes, `a snapshot of ${bytes} bytes for ${keys} keys`);
}

const promoteEveryMs = 50;
const promoteWithinMs = 120_000;
/** FAILED_PRECONDITION: the learner has not caught up. UNAVAILABLE: the cluster is not yet considered healthy. */
const notYetCodes: readonly number[] = [9, 14];

/**
 * Adds a second member as a learner and promotes it. As a voter, it would block the quorum until its process started,
 * which would dominate the result.
 */
async function join({ client, running }: Stage): Promise<void> {
  let ID = 0n;
  await running.join(async (peerUrl) => {
    const request = { peerURLs: [peerUrl], isLearner: true };
    const { member } = await client.call("Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
    ID = member?.ID ?? 0n;
  });
  const deadlineMs = performance.now() + promoteWithinMs;
  for (;;) {
    try {
      await client.call("Cluster/MemberPromote", MemberPromoteRequest, { ID }, MemberPromoteResponse);
      return;
    } catch (error) {
      const isNotYet = error instanceof GrpcError && notYetCodes.includes(error.code);
      if (!isNotYet || performance.now() > deadlineMs) throw error;
      await sleep(promoteEveryMs);
    }
  }
}

export const neighbourRows: readonly NeighbourRow[] = [
  { name: "none", description: "none", request: undefined, leases: 0 },
  {
    name: "leases",
    description: `none; ${leases} leases renewed, as in all further rows`,
    request: undefined,
    leases,
  },
  { name: "delete", description: "delete by prefix", request: deletePrefix, leases },
  { name: "compact", description: "compaction after the deletion", prepare: deleteInParts, request: compact, leases },
  { name: "list", description: "list all", request: list, leases },
  { name: "sort", description: "read-only txn, 3 ranges sorted by value", request: sortInTxn(3, listLimit), leases },
  {
    name: "sort-top",
    description: "read-only txn, 5 ranges, the first 1,000 by value",
    request: sortInTxn(5, 1000),
    leases,
  },
  {
    name: "revoke",
    description: `lease of ${formatCount(leasedKeys)} keys revoked`,
    prepare: leaseKeys,
    request: revoke,
    leases,
  },
  { name: "lists", description: `${listsAtOnce} lists at once on one connection`, request: listAtOnce, leases },
  { name: "txn-puts", description: `txn of ${formatCount(txnPuts)} puts`, request: putInTxn, leases },
  { name: "txn-compares", description: "txn of 5 comparisons with all keys", request: compareInTxn, leases },
  { name: "snapshot", description: "snapshot download", request: snapshot, leases },
  { name: "join", description: "a new member joins", request: join, leases },
];
