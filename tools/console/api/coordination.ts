// API routes for locks, elections, semaphores, queues and shards: listing holders and waiters, and forced release.
import { z } from "zod";
import type { Clock } from "../../../lib/time/clock.ts";
import { checkLeaseNamespace, readLease } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type Client, compare, op } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import { leaseIdSchema, nonEmptyString, validate } from "../http/validate.ts";
import type { Contender, LockState } from "../live/lock-scan.ts";
import { acquireLockView, type LockView } from "../live/lock-view.ts";
import type { ContenderInfo, Coordination, LockDetail, LockRow } from "../shared/coordination.ts";

const maxRows = 2_000;
/** Maximum number of holders included in a list row. */
const maxHolders = 3;
const longWaitMs = 60_000;
/** The waiters of these are standbys, for which a long wait is normal. */
const standbyKinds: readonly LockRow["kind"][] = ["election", "singleton", "schedule"];
const maxContenders = 300;
const maxValueLength = 1_000;

const releaseSchema = z.object({
  key: nonEmptyString,
  token: z.string().regex(/^\d{1,19}$/, "expected a create revision"),
  leaseId: leaseIdSchema,
  scope: z.enum(["key", "lease"]),
});

export const coordinationRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/coordination",
    async read({ client, user, clock }): Promise<Coordination> {
      using pooled = await acquireLockView(client, user, clock);
      const { view } = pooled;
      const [scan, { queues, shards, isTruncated }] = await Promise.all([view.all.get(), view.queues.get()]);
      const locks = scan.locks.map((one) => toRow(view, one, clock));
      return {
        locks: locks.sort(byUrgency).slice(0, maxRows),
        queues,
        shards,
        isTruncated: scan.isTruncated || scan.locks.length > maxRows || isTruncated,
        isHidden: scan.isHidden,
      };
    },
  },
  {
    method: "GET",
    path: "/coordination/names/:name{.+}",
    async read({ client, user, clock, signal, params }): Promise<LockDetail> {
      using pooled = await acquireLockView(client, user, clock);
      const { view } = pooled;
      const name = params["name"]!;
      const lines = await view.scan(name, signal);
      const describe = (contender: Contender): ContenderInfo => toContenderInfo(view, name, contender, clock);
      const { earlier, omitted } = view.previousHoldersOf(name);
      return {
        lines: lines.map(({ use, permits, holders, waiters }) => ({
          kind: use,
          ...(permits === undefined ? {} : { permits }),
          holders: holders.slice(0, maxContenders).map(describe),
          waiters: waiters.slice(0, maxContenders).map(describe),
          omitted: Math.max(0, holders.length - maxContenders) + Math.max(0, waiters.length - maxContenders),
        })),
        earlier: earlier.map(({ contender, goneAtMs }) => ({
          contender: describe(contender),
          goneMs: clock.nowMs() - goneAtMs,
        })),
        omittedEarlier: omitted,
        watchedMs: clock.nowMs() - view.sinceMs,
      };
    },
  },
  {
    method: "POST",
    path: "/coordination/release",
    async write({ client, body, signal }): Promise<object> {
      await release(client, validate(releaseSchema, body), signal);
      return {};
    },
    async findOutcome({ client, body, signal }): Promise<object | undefined> {
      const { key, token, leaseId, scope } = validate(releaseSchema, body);
      const isReleased =
        scope === "lease"
          ? (await readLease(client, leaseId, signal)) === undefined
          : (await client.kv.get(key, { codec: bytesCodec, signal }))?.createRevision !== BigInt(token);
      return isReleased ? {} : undefined;
    },
  },
];

/** Sorts the locks that block a waiter first: by their wait once it is long, so that busy locks keep their order. */
const byUrgency = (a: LockRow, b: LockRow): number => urgencyOf(b) - urgencyOf(a) || (a.name < b.name ? -1 : 1);

function urgencyOf({ kind, longestWaitMs }: LockRow): number {
  if (longestWaitMs === undefined || standbyKinds.includes(kind)) return 0;
  return longestWaitMs < longWaitMs ? 1 : longestWaitMs;
}

function toRow(view: LockView, locks: LockState, clock: Clock): LockRow {
  const { use: kind, name, permits, holders, waiters } = locks;
  const describe = (contender: Contender): ContenderInfo => toContenderInfo(view, name, contender, clock);
  const [next] = waiters;
  return {
    kind,
    name,
    ...(permits === undefined ? {} : { permits }),
    holders: holders.slice(0, maxHolders).map(describe),
    held: holders.length,
    waiting: waiters.length,
    ...(next === undefined ? {} : { longestWaitMs: describe(next).ageMs }),
  };
}

function toContenderInfo(view: LockView, name: string, contender: Contender, clock: Clock): ContenderInfo {
  const { key, leaseId, token, info, use, kind, value, service, lease } = contender;
  // By the clock of the contender.
  const since = info?.requestedAt;
  const observation = view.observationOf(name, contender);
  const nowMs = clock.nowMs();
  return {
    key,
    leaseId: formatLeaseId(leaseId),
    token: token.toString(),
    ...(info && { host: info.host, processId: info.pid, label: info.label }),
    ...(service === undefined ? {} : { service }),
    ...(use === "election" ? { value: value.slice(0, maxValueLength) } : {}),
    ...(kind === "read" || kind === "write" ? { wants: kind } : {}),
    ageMs:
      since === undefined ? nowMs - (observation?.firstMs ?? nowMs) : Math.max(0, clock.wallMs() - since.getTime()),
    isAgeObserved: since === undefined,
    ...(observation?.heldSinceMs === undefined ? {} : { heldMs: nowMs - observation.heldSinceMs }),
    ...(lease && { remainingMs: lease.remainingMs, ttlMs: lease.grantedTtlMs }),
  };
}

/** Releases only if the key still has the create revision that the client saw, so a newer holder is not evicted. */
async function release(
  client: Client,
  { key, token, leaseId, scope }: z.output<typeof releaseSchema>,
  signal: AbortSignal,
): Promise<void> {
  const stillExists = client.txn().if(compare(key).createRevision("==", BigInt(token)));
  const { succeeded } = await (scope === "key" ? stillExists.then(op.delete(key)) : stillExists).commit({ signal });
  if (!succeeded) throw new ApiError("CONFLICT", "failed to release: the holder has already released the key");
  if (scope !== "lease") return;
  await checkLeaseNamespace(client, leaseId, signal);
  await client.lease.revoke(leaseId, { signal });
}
