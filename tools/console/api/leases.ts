// API routes for listing, inspecting and revoking leases.

import { z } from "zod";
import { leaseId as paddedLeaseId } from "../../../lib/text/go-text.ts";
import { checkLeaseNamespace, listKeyLeases } from "../../../recipes/for-tools.ts";
import { ignoreDenial, isDenied } from "../../../sdk/for-recipes.ts";
import { type Client, QuorateError } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { leaseIdSchema, validate } from "../http/validate.ts";
import { LeaseReader } from "../leases/lease-reader.ts";
import type { LeasePage, LeaseView } from "../shared/leases.ts";

const pageSize = 50;
const keysInList = 3;
const keysInDetail = 200;
/** Maximum number of keys that a prefix search scans. */
const maxKeysSearched = 1_000;
const maxFindLength = 1_000;

export const leaseRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/leases",
    async read(context): Promise<LeasePage> {
      const reader = readerOf(context);
      const find = context.query.get("find") ?? "";
      if (find.length > maxFindLength)
        throw new ApiError("INVALID", `invalid find: expected at most ${maxFindLength} characters, got ${find.length}`);
      const all = await reader.ids().catch(ignoreDenial);
      if (all === undefined && find === "") {
        const remedy = "search by lease ID or key prefix instead";
        throw new ApiError(
          "FORBIDDEN",
          `permission denied: listing leases requires read access to all leased keys; ${remedy}`,
        );
      }
      const { ids, keySearch } =
        find === "" ? ({ ids: all!, keySearch: "whole" } as const) : await search(context, all ?? [], find);
      const requested = Number(context.query.get("page") ?? 0);
      if (!Number.isSafeInteger(requested) || requested < 0)
        throw new ApiError("INVALID", `invalid page: expected a non-negative integer, got ${requested}`);
      const page = Math.min(requested, Math.max(0, Math.ceil(ids.length / pageSize) - 1));
      const pageIds = ids.slice(page * pageSize, (page + 1) * pageSize);
      const leases = await Promise.all(pageIds.map((id) => reader.read(id, keysInList)));
      return {
        total: all?.length,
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
    async read(context): Promise<LeaseView> {
      const lease = await readerOf(context).readUncached(idOf(context), keysInDetail);
      if (lease === undefined) throw notFound(context);
      return lease;
    },
  },
  {
    method: "POST",
    path: "/leases/:id/revoke",
    async write(context): Promise<Record<string, never>> {
      const id = idOf(context);
      try {
        await checkLeaseNamespace(context.client, id, context.signal);
        await context.client.lease.revoke(id, { signal: context.signal });
      } catch (error) {
        if (error instanceof QuorateError && error.code === "LEASE_NOT_FOUND") throw notFound(context);
        throw error;
      } finally {
        readerOf(context).forget(id);
      }
      return {};
    },
    async findOutcome(context): Promise<object | undefined> {
      return (await readerOf(context).readUncached(idOf(context), 0)) === undefined ? {} : undefined;
    },
  },
];

/** One reader per client, so that requests with the same permissions share a cache. */
const readers = new WeakMap<Client, LeaseReader>();

function readerOf({ client, clock }: RequestContext): LeaseReader {
  return readers.getOrInsertComputed(client, () => new LeaseReader(client, clock));
}

const idOf = ({ params }: RequestContext): bigint => validate(z.object({ id: leaseIdSchema }), params).id;

const notFound = ({ params }: RequestContext): ApiError =>
  new ApiError("NOT_FOUND", `lease ${params["id"]} not found: it expired or was revoked`);

/** The IDs that `text` spells: in hex, or in decimal as in the JSON output of the command line. */
function idsIn(text: string): readonly bigint[] {
  const decimal = /^-?\d{1,19}$/.test(text) ? BigInt(text) : 0n;
  const hex = leaseIdSchema.safeParse(text.replace(/^0x/, "")).data ?? 0n;
  return [hex, decimal].filter((id) => id !== 0n && id === BigInt.asIntN(64, id));
}

/** Finds leases by their ID, by a part of it or by a prefix of an attached key. */
async function search(
  context: RequestContext,
  all: readonly bigint[],
  find: string,
): Promise<{ readonly ids: readonly bigint[]; readonly keySearch: LeasePage["keySearch"] }> {
  const { client, signal } = context;
  const part = find.trim().toLowerCase();
  const found = new Set(part === "" ? [] : all.filter((id) => paddedLeaseId(id).includes(part)));
  // A user who may not list the leases may still read one.
  for (const id of idsIn(part)) if ((await readerOf(context).read(id, 0)) !== undefined) found.add(id);
  let keySearch: LeasePage["keySearch"] = "whole";
  try {
    const { keys, next } = await listKeyLeases(client, { prefix: find }, { limit: maxKeysSearched, signal });
    for (const { leaseId } of keys) if (leaseId !== 0n) found.add(leaseId);
    if (next !== undefined) keySearch = "partial";
  } catch (error) {
    if (!isDenied(error)) throw error;
    keySearch = "denied";
  }
  return { ids: [...found].sort((a, b) => (a < b ? -1 : 1)), keySearch };
}
