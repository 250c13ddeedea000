// API routes for locks, elections, semaphores and queues: listing holders and waiters, and forced release.
import { type Client, compare, formatLeaseId, op } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route, Visit } from "../http/routes.ts";
import type { Contender, Owned } from "../live/lock-scan.ts";
import { type OwnedView, takeOwnedView } from "../live/owned-view.ts";
import type { Coordination, OwnedDetail, OwnedRow, Party, ReleaseRequest } from "../shared/coordination.ts";

const rowsMax = 2_000;
/** Maximum number of holders included in a list row. */
const holdersMax = 3;
const longWaitMs = 60_000;
const partiesMax = 300;

export const coordinationRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/coordination",
    answer: (visit): Promise<Coordination> =>
      withView(visit, async (view) => {
        const [look, { queues, isCut }] = await Promise.all([view.all.get(), view.queues.get()]);
        const owned = look.owned.map((one) => toRow(view, one, visit.clock));
        return {
          owned: owned.sort(byUrgency).slice(0, rowsMax),
          queues,
          isCut: look.isCut || look.owned.length > rowsMax || isCut,
          isHidden: look.isHidden,
        };
      }),
  },
  {
    method: "GET",
    path: "/coordination/names/*name",
    answer: (visit): Promise<OwnedDetail> =>
      withView(visit, async (view) => {
        const { clock, signal } = visit;
        const name = visit.params["name"]!;
        const lines = await view.lookAt(name, signal);
        const party = (contender: Contender): Party => toParty(view, name, contender, clock);
        return {
          lines: lines.map(({ kind, permits, holders, waiters }) => ({
            kind,
            ...(permits === undefined ? {} : { permits }),
            holders: holders.slice(0, partiesMax).map(party),
            waiters: waiters.slice(0, partiesMax).map(party),
            leftOut: Math.max(0, holders.length - partiesMax) + Math.max(0, waiters.length - partiesMax),
          })),
          earlier: view.earlierOf(name).map(({ contender, goneAtMs }) => ({
            party: party(contender),
            goneMs: clock.nowMs() - goneAtMs,
          })),
          watchedMs: clock.nowMs() - view.sinceMs,
        };
      }),
  },
  {
    method: "POST",
    path: "/coordination/release",
    async change({ client, body }): Promise<object> {
      await release(client, readRelease(body));
      return {};
    },
  },
];

/** Sorts entries with a long-blocked waiter first, because they may be stuck, and the rest by name. */
const byUrgency = (a: OwnedRow, b: OwnedRow): number => stuckMs(b) - stuckMs(a) || (a.name < b.name ? -1 : 1);

const stuckMs = ({ longestWaitMs = 0 }: OwnedRow): number => (longestWaitMs < longWaitMs ? 0 : longestWaitMs);

async function withView<T>({ client, user, clock }: Visit, work: (view: OwnedView) => Promise<T>): Promise<T> {
  const { shared, release } = await takeOwnedView(client, user, clock);
  try {
    return await work(shared);
  } finally {
    release();
  }
}

function toRow(view: OwnedView, owned: Owned, clock: Clock): OwnedRow {
  const { kind, name, permits, holders, waiters } = owned;
  const party = (contender: Contender): Party => toParty(view, name, contender, clock);
  const [next] = waiters;
  return {
    kind,
    name,
    ...(permits === undefined ? {} : { permits }),
    holders: holders.slice(0, holdersMax).map(party),
    held: holders.length,
    waiting: waiters.length,
    ...(next === undefined ? {} : { longestWaitMs: party(next).ageMs }),
  };
}

function toParty(view: OwnedView, name: string, contender: Contender, clock: Clock): Party {
  const { key, leaseId, token, since, host, processId, label, value, wants, remainingMs, ttlMs } = contender;
  const sighting = view.sightingOf(name, contender);
  const nowMs = clock.nowMs();
  return {
    key,
    leaseId: formatLeaseId(leaseId),
    token: token.toString(),
    ...(host === undefined ? {} : { host }),
    ...(processId === undefined ? {} : { processId }),
    ...(label === undefined ? {} : { label }),
    ...(value === undefined ? {} : { value }),
    ...(wants === undefined ? {} : { wants }),
    ageMs: since === undefined ? nowMs - (sighting?.firstMs ?? nowMs) : Math.max(0, clock.wallMs() - since.getTime()),
    isAgeSeen: since === undefined,
    ...(sighting?.heldSinceMs === undefined ? {} : { heldMs: nowMs - sighting.heldSinceMs }),
    remainingMs,
    ttlMs,
  };
}

/** Releases only if the key still has the create revision that the client saw, so a newer holder is not evicted. */
async function release(client: Client, { key, token, leaseId, scope }: ReleaseRequest): Promise<void> {
  const isStillHere = client.txn().if(compare(key).createRevision("==", BigInt(token)));
  const { succeeded } = await (scope === "key" ? isStillHere.then(op.delete(key)) : isStillHere).commit();
  if (!succeeded) throw new ApiError("CHANGED", "failed to release: the holder has already released the key");
  if (scope === "lease") await client.lease.revoke(readLeaseId(leaseId));
}

function readRelease(body: unknown): ReleaseRequest {
  const { key, token, leaseId, scope } = (body ?? {}) as { readonly [field: string]: unknown };
  const isWhole = typeof key === "string" && key !== "" && typeof token === "string" && /^\d{1,19}$/.test(token);
  if (!isWhole || typeof leaseId !== "string" || (scope !== "key" && scope !== "lease")) {
    throw new ApiError("INVALID", "a release needs a key, its token, its lease, and what to end: `key` or `lease`");
  }
  return { key, token, leaseId, scope };
}

function readLeaseId(text: string): bigint {
  if (!/^[0-9a-f]{1,16}$/.test(text)) {
    throw new ApiError("INVALID", "a lease is named by up to 16 hexadecimal digits");
  }
  return BigInt.asIntN(64, BigInt(`0x${text}`));
}
