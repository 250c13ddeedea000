// Sends requests through the SDK, whose outcome classification is trusted and thereby tested, or through plain gRPC,
// where only known rejections count as not applied.

import { rpcMethods } from "../../../../sdk/for-recipes.ts";
import { type Client, QuorateError } from "../../../../sdk/index.ts";
import type { WireClient } from "../../../compat/conformance/wire-client.ts";
import type { Refusal, Request } from "../../linearizability/operation.ts";
import type { Answer } from "./recorder.ts";
import { fromWire, toWire, type WireRequest } from "./wire.ts";

const refusals: readonly { readonly text: string; readonly reason: Refusal }[] = [
  { text: "requested lease not found", reason: "lease-not-found" },
  { text: "lease already exists", reason: "lease-exists" },
  { text: "required revision has been compacted", reason: "compacted" },
  { text: "required revision is a future revision", reason: "future-revision" },
];

/** Errors that a member returns before proposing the request. */
const definite: readonly string[] = [
  "too many requests",
  "database space exceeded",
  "etcdserver: no leader",
  "storage has stalled",
];

const sdkMethods = {
  "KV/Put": rpcMethods.kv.put,
  "KV/Range": rpcMethods.kv.range,
  "KV/DeleteRange": rpcMethods.kv.deleteRange,
  "KV/Txn": rpcMethods.kv.txn,
  "KV/Compact": rpcMethods.kv.compact,
  "Lease/LeaseGrant": rpcMethods.lease.grant,
  "Lease/LeaseRevoke": rpcMethods.lease.revoke,
} as const satisfies Record<WireRequest["method"], unknown>;

export async function askSdk(client: Client, request: Request, deadlineMs: number): Promise<Answer> {
  const { method, message } = toWire(request);
  try {
    const response = await client.raw.call(sdkMethods[method] as never, message as never, { timeout: deadlineMs });
    return { kind: "returned", result: fromWire(request, response as object) };
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    const refused = refusals.find(({ text }) => error.message.includes(text));
    if (refused !== undefined) return { kind: "returned", result: { kind: "refused", reason: refused.reason } };
    return { kind: error.outcome === "notApplied" ? "failed" : "unknown" };
  }
}

export async function askWire(client: WireClient, request: Request, deadlineMs: number): Promise<Answer> {
  const { method, message } = toWire(request);
  const answer = await client.call(method, message, { deadlineMs });
  if ("response" in answer) return { kind: "returned", result: fromWire(request, answer.response) };
  const { message: text } = answer.status;
  const refused = refusals.find((refusal) => text.includes(refusal.text));
  if (refused !== undefined) return { kind: "returned", result: { kind: "refused", reason: refused.reason } };
  return { kind: definite.some((known) => text.includes(known)) ? "failed" : "unknown" };
}
