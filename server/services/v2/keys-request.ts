// Parses and validates `/v2/keys` requests. Parameters come from the query string or a form body.

import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import { maxLeaseTtlSeconds } from "../../core/state/lease/lease-store.ts";
import { type HttpRequest, readBody } from "../../transport/http/http-handler.ts";
import { V2Error, type V2ErrorCode } from "./errors.ts";
import { cleanPath, type NodePath } from "./layout.ts";

export interface KeysRequest {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly path: NodePath;
  readonly value: string;
  /** Undefined if the node does not expire. */
  readonly ttlSeconds: number | undefined;
  readonly isDirectory: boolean;
  readonly isRecursive: boolean;
  readonly isRefresh: boolean;
  readonly previous: Previous;
  readonly waits: boolean;
  readonly isStream: boolean;
  /** The first index to report, or 0 to wait for the next change. */
  readonly waitIndex: bigint;
}

/** The preconditions of a write: `prevExist`, `prevValue` and `prevIndex`. */
export interface Previous {
  readonly exists: boolean | undefined;
  readonly value: string | undefined;
  readonly index: bigint | undefined;
}

/** A larger body could not fit in a request anyway. */
const maxBodyBytes = 4 * 1024 * 1024;
const maxFields = 1000;

/** @throws V2Error if a parameter is invalid, or HttpError if the body is too large. */
export async function readKeysRequest(
  request: HttpRequest,
  pathname: string,
  pool: MemoryBudget,
): Promise<KeysRequest> {
  const fields = await readFields(request, pool);
  const flag = (name: string, text = `"${name}"`): boolean | undefined => {
    const value = fields.get(name);
    if (value === undefined) return undefined;
    if (["true", "TRUE", "True", "t", "T", "1"].includes(value)) return true;
    if (["false", "FALSE", "False", "f", "F", "0"].includes(value)) return false;
    throw new V2Error(209, `invalid value for ${text}`);
  };
  const number = (name: string, code: V2ErrorCode): bigint | undefined => {
    const value = fields.get(name);
    // An empty `ttl` means no TTL.
    if (value === undefined || (value === "" && name === "ttl")) return undefined;
    if (!/^[0-9]{1,18}$/.test(value)) throw new V2Error(code, `invalid value for "${name}"`);
    return BigInt(value);
  };
  const path = cleanPath(decode(pathname));
  if (path === undefined) throw new V2Error(209, "key path is nested too deeply");
  const previousIndex = number("prevIndex", 203);
  const waitIndex = number("waitIndex", 203);
  const [isRecursive, , waits, isDirectory, , isStream] = [
    "recursive",
    "sorted",
    "wait",
    "dir",
    "quorum",
    "stream",
  ].map((name) => flag(name) === true) as [boolean, boolean, boolean, boolean, boolean, boolean];
  if (waits && request.method !== "GET" && request.method !== "HEAD")
    throw new V2Error(209, '"wait" can only be used with GET requests');
  const previousValue = fields.get("prevValue");
  if (previousValue === "") throw new V2Error(201, '"prevValue" cannot be empty');
  const ttl = number("ttl", 202);
  if (ttl !== undefined && ttl > maxLeaseTtlSeconds)
    throw new V2Error(202, `"ttl" must not exceed ${maxLeaseTtlSeconds}`);
  const exists = flag("prevExist", "prevExist");
  const isRefresh = flag("refresh", "refresh") === true;
  const value = fields.get("value");
  if (isRefresh && value !== undefined && value !== "") throw new V2Error(211, "A value was provided on a refresh");
  if (isRefresh && ttl === undefined) throw new V2Error(212, "No TTL value set");
  return {
    method: request.method === "HEAD" ? "GET" : (request.method as KeysRequest["method"]),
    path,
    value: value ?? "",
    ttlSeconds: ttl === undefined ? undefined : Number(ttl),
    isDirectory,
    isRecursive,
    isRefresh,
    previous: { exists, value: previousValue, index: previousIndex === 0n ? undefined : previousIndex },
    waits,
    isStream,
    waitIndex: waitIndex ?? 0n,
  };
}

function decode(pathname: string): string {
  try {
    return decodeURIComponent(pathname);
  } catch {
    throw new V2Error(209, "invalid percent-encoding in key path");
  }
}

/** Returns the first value of each parameter. The form body takes precedence over the query string. */
async function readFields(request: HttpRequest, pool: MemoryBudget): Promise<ReadonlyMap<string, string>> {
  const { method, headers, target } = request;
  const body = await readBody(request, maxBodyBytes, pool);
  const fields = new Map<string, string>();
  const add = (text: string): void => {
    if (text.split("&", maxFields + 1).length > maxFields) throw new V2Error(210, `more than ${maxFields} fields`);
    const fault = /%(?![0-9a-f]{2}).{0,2}/i.exec(text)?.[0];
    if (fault !== undefined) throw new V2Error(210, `invalid URL escape "${fault}"`);
    for (const [name, value] of new URLSearchParams(text)) if (!fields.has(name)) fields.set(name, value);
  };
  const type = headers.get("content-type")?.split(";", 1)[0]?.trim().toLowerCase();
  if ((method === "PUT" || method === "POST") && type === "application/x-www-form-urlencoded") add(body.toString());
  const query = target.indexOf("?");
  if (query >= 0) add(target.slice(query + 1));
  return fields;
}
