// API routes for listing, inspecting and revoking leases.
import { type Client, ClientError, formatLeaseId } from "../../../sdk/index.ts";
import { listKeyLeases } from "../../diagnostics/key-leases.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route, Visit } from "../http/routes.ts";
import { LeaseReader } from "../leases/lease-reader.ts";
import type { LeasePage, LeaseView } from "../shared/leases.ts";

const pageSize = 50;
const keysInList = 3;
const keysInDetail = 200;
/** Maximum number of keys that a prefix search scans. */
const keysSearchedMax = 1_000;
const findLengthMax = 1_000;

export const leaseRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/leases",
    async answer(visit): Promise<LeasePage> {
      const reader = readerOf(visit);
      const find = visit.query.get("find") ?? "";
      if (find.length > findLengthMax) throw new ApiError("INVALID", `invalid find: expected at most ${findLengthMax} characters, got ${find.length}`);
      const all = await listIfAllowed(reader);
      if (all === undefined && find === "") {
        const way = "search by key prefix instead";
        throw new ApiError("FORBIDDEN", `permission denied: listing leases requires read access to all leased keys; ${way}`);
      }
      const { ids, keySearch } =
        find === "" ? ({ ids: all!, keySearch: "whole" } as const) : await search(visit, all ?? [], find);
      const wanted = Number(visit.query.get("page") ?? 0);
      if (!Number.isSafeInteger(wanted) || wanted < 0) throw new ApiError("INVALID", `invalid page: expected a non-negative integer, got ${wanted}`);
      const page = Math.min(wanted, Math.max(0, Math.ceil(ids.length / pageSize) - 1));
      const shown = ids.slice(page * pageSize, (page + 1) * pageSize);
      const leases = await Promise.all(shown.map((id) => reader.read(id, keysInList)));
      return {
        total: all?.length ?? ids.length,
        found: ids.length,
        page,
        pageSize,
        leases: leases.filter((lease) => lease !== undefined),
        keySearch,
      };
    },
  },
  {
    method: "GET",
    path: "/leases/:id",
    async answer(visit): Promise<LeaseView> {
      const lease = await readerOf(visit).readAnew(idOf(visit), keysInDetail);
      if (lease === undefined) throw gone(visit);
      return lease;
    },
  },
  {
    method: "POST",
    path: "/leases/:id/revoke",
    async change(visit): Promise<Record<string, never>> {
      const id = idOf(visit);
      try {
        await visit.client.lease.revoke(id, { signal: visit.signal });
      } catch (error) {
        if (error instanceof ClientError && error.code === "LEASE_NOT_FOUND") throw gone(visit);
        throw error;
      } finally {
        readerOf(visit).forget(id);
      }
      return {};
    },
  },
];

/** One reader per client, so that requests with the same permissions share a cache. */
const readers = new WeakMap<Client, LeaseReader>();

function readerOf({ client, clock }: Visit): LeaseReader {
  const reader = readers.get(client) ?? new LeaseReader(client, clock);
  readers.set(client, reader);
  return reader;
}

function idOf({ params }: Visit): bigint {
  const text = params["id"] ?? "";
  if (!/^[0-9a-f]{1,16}$/i.test(text)) {
    throw new ApiError("INVALID", "a lease id is up to 16 hexadecimal digits, as quorate lease list shows them");
  }
  return BigInt.asIntN(64, BigInt(`0x${text}`));
}

const gone = ({ params }: Visit): ApiError =>
  new ApiError("NOT_FOUND", `lease ${params["id"]} not found: it expired or was revoked`);

async function listIfAllowed(reader: LeaseReader): Promise<readonly bigint[] | undefined> {
  try {
    return await reader.ids();
  } catch (error) {
    if (isDenied(error)) return undefined;
    throw error;
  }
}

const isDenied = (error: unknown): boolean => error instanceof ClientError && error.code === "PERMISSION_DENIED";

/** Finds leases by a substring of the lease ID or by a prefix of an attached key. */
async function search(
  { client, signal }: Visit,
  all: readonly bigint[],
  find: string,
): Promise<{ readonly ids: readonly bigint[]; readonly keySearch: LeasePage["keySearch"] }> {
  const part = find.trim().toLowerCase();
  const found = new Set(part === "" ? [] : all.filter((id) => formatLeaseId(id).includes(part)));
  let keySearch: LeasePage["keySearch"] = "whole";
  try {
    const { keys, next } = await listKeyLeases(client, { prefix: find }, { limit: keysSearchedMax, signal });
    for (const { leaseId } of keys) if (leaseId !== 0n) found.add(leaseId);
    if (next !== undefined) keySearch = "partial";
  } catch (error) {
    if (!isDenied(error)) throw error;
    keySearch = "denied";
  }
  return { ids: [...found].sort((a, b) => (a < b ? -1 : 1)), keySearch };
}
