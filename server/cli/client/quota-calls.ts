// Calls to the Quota service, and the formatting of prefixes and sizes that `quota`, `rate-limit` and `top` share.
import { QuotaDefinition } from "../../../proto/gen/quoratepb/quota.ts";
import { ClientError, type Method } from "../../../sdk/index.ts";
import { fromBytes } from "../../lib/lossless-utf8.ts";
import type { Done } from "../printers/printable.ts";
import { CommandError } from "./command-error.ts";
import type { CommandContext } from "./context.ts";

function methodOf<Request, Response>(
  definition: {
    readonly name: string;
    readonly requestType: Method<Request, Response>["request"];
    readonly responseType: Method<Request, Response>["response"];
  },
  kind: "read" | "write",
): Method<Request, Response> {
  const { name, requestType: request, responseType: response } = definition;
  return { path: `/${QuotaDefinition.fullName}/${name}`, kind, request, response };
}

const { methods } = QuotaDefinition;
export const quotaMethods = {
  quotaSet: methodOf(methods.quotaSet, "write"),
  rateLimitSet: methodOf(methods.rateLimitSet, "write"),
  quotaList: methodOf(methods.quotaList, "read"),
  topPrefixes: methodOf(methods.topPrefixes, "read"),
  topClients: methodOf(methods.topClients, "read"),
} as const;

export const isUnimplemented = (error: unknown): boolean =>
  error instanceof ClientError && error.code === "UNIMPLEMENTED";

/** Like {@link CommandContext.call}, with a clear error if the server has no Quota service. */
export async function callQuota<Request, Response extends Done>(
  context: CommandContext,
  method: Method<Request, Response>,
  request: Request,
): Promise<Response> {
  try {
    return await context.call(method, request);
  } catch (error) {
    if (!isUnimplemented(error)) throw error;
    throw new CommandError("quotas and rate limits need Quorate 0.3 or later; this endpoint does not support them");
  }
}

/** Decodes a prefix for output. `toBytes` restores bytes that are not UTF-8. */
export const prefixText = (prefix: Uint8Array): string => fromBytes(Buffer.from(prefix));
