// Reading the configuration, and rejecting a version of it.
import { z } from "zod";
import { QuorateError } from "../../sdk/index.ts";
import { type Backend, changeQuery, type Route, route } from "./route.ts";
import type { SettingsFeed } from "./settings-feed.ts";

function feedOf({ settings }: Backend): SettingsFeed {
  if (settings !== undefined) return settings;
  throw new QuorateError(
    "NOT_FOUND",
    "failed to get the configuration: there is none; start quorate run with --config",
  );
}

export const configRoutes: readonly Route[] = [
  route({
    id: "getConfig",
    method: "GET",
    path: "/v1/config",
    description: "Returns the settings, with secrets decrypted. Passing a version as `after` accepts it.",
    query: changeQuery,
    response: z.object({ version: z.string(), values: z.record(z.string(), z.unknown()) }),
    handle: (context) => feedOf(context).next(context.query.after, context.query.wait, context.signal),
  }),
  route({
    id: "rejectConfig",
    method: "POST",
    path: "/v1/config/reject",
    description:
      "Rejects a version that is not accepted yet, which fails its rollout. The previous one becomes current again.",
    body: z.strictObject({
      version: z.string(),
      reason: z.string().min(1).describe("It is stored in the cluster, with the release's secrets masked"),
    }),
    response: z.object({}),
    async handle(context) {
      feedOf(context).reject(context.body.version, context.body.reason);
      return {};
    },
  }),
];
