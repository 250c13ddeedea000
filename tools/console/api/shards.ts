// API route that lists the shards of one name. Each request reads the keys with the user's permissions.
import { z } from "zod";
import { parseHolder, shardStatusOf, watchShards } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import type { Route } from "../http/routes.ts";
import { validate } from "../http/validate.ts";
import type { ShardList, ShardRow } from "../shared/coordination.ts";

const pageSize = 50;
const byNumberOrText = new Intl.Collator("en", { numeric: true }).compare;

const querySchema = z.object({
  page: z.coerce.number().int().min(0).default(0),
  show: z.enum(["all", "unhealthy"]).default("all"),
  /** Finds one shard, regardless of `show`. A string such as `7` can be an ID and a key, so `by` says which it is. */
  find: z.string().default(""),
  by: z.enum(["id", "key"]).default("id"),
});

export const shardRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/coordination/shards/:name{.+}",
    async read({ client, clock, signal, params, query }): Promise<ShardList> {
      const { page: requested, show, find, by } = validate(querySchema, Object.fromEntries(query));
      await using map = await watchShards(client, params["name"]!, { signal, timeout: "10s" });
      const { count, ids, owners } = map.keys;
      const nowMs = clock.wallMs();
      const all = [...new Set([...ids, ...owners.keys()])]
        .sort(byNumberOrText)
        .map((id) => ({ id, status: shardStatusOf(map.keys, id, nowMs), entry: owners.get(id) }) as const);
      const unhealthy = all.filter(({ status }) => status !== "owned");
      const wantedId = find !== "" && by === "key" ? map.shardOf(find) : find;
      const found = find !== "" ? all.filter(({ id }) => id === wantedId) : show === "all" ? all : unhealthy;
      const pages = Math.max(1, Math.ceil(found.length / pageSize));
      const page = Math.min(requested, pages - 1);
      const listed = found.slice(page * pageSize, (page + 1) * pageSize);
      const shards = listed.map(({ id, status, entry }): ShardRow => {
        if (entry === undefined) return { id, status };
        const { leaseId, address, failures, modRevision, value } = entry;
        const info = parseHolder(value);
        const owner = {
          leaseId: formatLeaseId(leaseId),
          ...(info && { host: info.host, processId: info.pid, service: info.service }),
        };
        return { id, status, owner, address, failures, token: modRevision.toString() };
      });
      return { total: all.length, unhealthy: unhealthy.length, hasFixedCount: Number(count) > 0, page, pages, shards };
    },
  },
];
