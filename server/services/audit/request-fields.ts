// Selects the fields of a request that may be logged. It is an allowlist by field name, so that a new RPC is audited
// without further code and a new secret is not.

import { describeCommand, hex, loggedText, maxLoggedBytes } from "../../core/replica/describe-command.ts";
import type { Operation } from "../../core/state/command.ts";
import { byteStringFrom } from "../../lib/byte-string.ts";
import type { LogFields } from "../../lib/logger.ts";
import type { WireRequest } from "../grpc/definitions.ts";

/** Fields that hold a member or lease ID. */
const idFields = new Set(["ID", "memberID", "targetID", "lease"]);

const loggedFields: ReadonlySet<string> = new Set([
  ...idFields,
  ...["name", "user", "role", "perm", "permType", "options", "noPassword", "key", "rangeEnd", "leader", "TTL"],
  ...["peerURLs", "isLearner", "size", "action", "alarm", "version", "revision"],
  ...["id", "ttlSeconds", "ttlMs", "description", "commonName", "serialNumber", "expiresMs", "isRenewable"],
  ...["keyId", "overlapMs"],
  ...["prefix", "quota", "maxBytes", "maxKeys", "rateLimit", "requestsPerSecond", "writeBytesPerSecond"],
]);

/** The values of enum fields, by number. */
const enumNames: { readonly [field: string]: readonly string[] } = {
  permType: ["read", "write", "readwrite"],
  alarmAction: ["GET", "ACTIVATE", "DEACTIVATE"],
  alarm: ["NONE", "NOSPACE", "CORRUPT"],
};

const maxListItems = 8;

/** Returns the operation of a KV request, which is decoded into a command; undefined for any other request. */
export const wireRequestOf = (request: unknown): WireRequest<Operation> | undefined =>
  typeof request === "object" && request !== null && "operation" in request && "bytes" in request
    ? (request as WireRequest<Operation>)
    : undefined;

/** Returns the loggable fields of a decoded request. */
export function requestFieldsOf(request: unknown): LogFields {
  if (typeof request !== "object" || request === null) return {};
  const operation = wireRequestOf(request)?.operation;
  if (operation !== undefined) return describeCommand(operation);
  const entries = Object.entries(request).filter(([name]) => loggedFields.has(name));
  const nameOf = (name: string): string => (name === "action" && "alarm" in request ? "alarmAction" : name);
  return Object.fromEntries(entries.map(([name, value]) => [name, loggedValue(nameOf(name), value)]));
}

function loggedValue(name: string, value: unknown): unknown {
  if (typeof value === "string") return value.length > maxLoggedBytes ? `${value.slice(0, maxLoggedBytes)}…` : value;
  if (typeof value === "bigint") return idFields.has(name) ? hex(value) : value.toString();
  if (typeof value === "number") return enumNames[name]?.[value] ?? value;
  if (value instanceof Uint8Array) return loggedText(byteStringFrom(value.subarray(0, maxLoggedBytes + 1)));
  if (Array.isArray(value)) return value.slice(0, maxListItems).map((item) => loggedValue(name, item));
  return typeof value === "object" ? requestFieldsOf(value) : value;
}
