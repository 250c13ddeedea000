// Selects the fields of a request that may be logged. It is an allowlist by field name, so that a new RPC is audited
// without further code and a new secret is not.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import type { LogFields } from "../../../lib/log/logger.ts";
import { redactUrl } from "../../../lib/text/redact-url.ts";
import { type Detail, describeCommand, describeKey, hex, maxLoggedBytes } from "../../core/replica/describe-command.ts";
import type { Operation } from "../../core/state/command.ts";
import type { WireRequest } from "../grpc/definitions.ts";

/** Fields that hold a member or lease ID. */
const idFields = new Set(["ID", "memberID", "targetID", "lease"]);

const loggedFields: ReadonlySet<string> = new Set([
  ...idFields,
  "name",
  "user",
  "role",
  "perm",
  "permType",
  "options",
  "noPassword",
  "key",
  "rangeEnd",
  "leader",
  "TTL",
  "peerURLs",
  "isLearner",
  "size",
  "action",
  "alarm",
  "version",
  "revision",
  "id",
  "ttlSeconds",
  "ttlMs",
  "description",
  "commonName",
  "serialNumber",
  "expiresMs",
  "isRenewable",
  "keyId",
  "overlapMs",
  "prefix",
  "quota",
  "maxBytes",
  "maxKeys",
  "rateLimit",
  "requestsPerSecond",
  "writeBytesPerSecond",
]);

/** The values of enum fields, by number. */
const enumNames: { readonly [field: string]: readonly string[] } = {
  permType: ["read", "write", "readwrite"],
  alarmAction: ["GET", "ACTIVATE", "DEACTIVATE"],
  alarm: ["NONE", "NOSPACE", "CORRUPT"],
};

const maxBriefListItems = 8;

/** Returns the operation of a KV request, which is decoded into a command; undefined for any other request. */
export const wireRequestOf = (request: unknown): WireRequest<Operation> | undefined =>
  typeof request === "object" && request !== null && "operation" in request && "bytes" in request
    ? (request as WireRequest<Operation>)
    : undefined;

/** Returns the loggable fields of a decoded request. */
export function requestFieldsOf(request: unknown, detail: Detail = "brief"): LogFields {
  if (typeof request !== "object" || request === null) return {};
  const operation = wireRequestOf(request)?.operation;
  if (operation !== undefined) return describeCommand(operation, detail);
  const entries = Object.entries(request).filter(([name]) => loggedFields.has(name));
  const nameOf = (name: string): string => (name === "action" && "alarm" in request ? "alarmAction" : name);
  const fieldsOf = ([name, value]: [string, unknown]): LogFields =>
    value instanceof Uint8Array
      ? describeKey(
          name,
          byteStringFrom(detail === "brief" ? value.subarray(0, maxLoggedBytes.brief + 1) : value),
          detail,
        )
      : { [name]: loggedValue(nameOf(name), value, detail) };
  return Object.assign({}, ...entries.map(fieldsOf));
}

function loggedValue(name: string, value: unknown, detail: Detail): unknown {
  const isBrief = detail === "brief";
  const maxLength = maxLoggedBytes[detail];
  if (typeof value === "string") {
    // A rejected URL may have a password.
    const text = name === "peerURLs" ? redactUrl(value) : value;
    return text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
  }
  if (typeof value === "bigint") return idFields.has(name) ? hex(value) : value.toString();
  if (typeof value === "number") return enumNames[name]?.[value] ?? value;
  if (Array.isArray(value))
    return (isBrief ? value.slice(0, maxBriefListItems) : value).map((item) => loggedValue(name, item, detail));
  return typeof value === "object" ? requestFieldsOf(value, detail) : value;
}
