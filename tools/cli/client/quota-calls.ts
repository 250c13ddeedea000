// The methods of the Quota service, which `quota`, `rate-limit` and `top` call.

import { fromBytes } from "../../../lib/text/lossless-utf8.ts";
import { QuotaDefinition } from "../../../proto/gen/quoratepb/quota.ts";
import { method } from "../../../sdk/call/methods.ts";

const { methods } = QuotaDefinition;
export const quotaMethods = {
  quotaSet: method(QuotaDefinition, methods.quotaSet, "write"),
  rateLimitSet: method(QuotaDefinition, methods.rateLimitSet, "write"),
  quotaList: method(QuotaDefinition, methods.quotaList, "read"),
  topPrefixes: method(QuotaDefinition, methods.topPrefixes, "read"),
  topClients: method(QuotaDefinition, methods.topClients, "read"),
} as const;

/** Decodes a prefix for output. `toBytes` restores bytes that are not UTF-8. */
export const prefixText = (prefix: Uint8Array): string => fromBytes(Buffer.from(prefix));
