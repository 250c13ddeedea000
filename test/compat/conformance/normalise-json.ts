// Normalizes JSON gateway responses, as normalise.ts does for gRPC. Server-specific values are removed or made
// relative; the rest keeps its original form.
import type { HttpResult } from "./http-client.ts";
import { type Context, headerText, idText, type Json, portless, relative, statusText } from "./normalise.ts";
import { normaliseV2, relativeIndex, shapeOf } from "./v2-store.ts";

const revisionFields = new Set(["create_revision", "mod_revision", "compact_revision", "hash_revision", "rev"]);
const idFields = new Set(["ID", "lease", "memberID"]);
/** Fields whose values are server-specific. */
const ownNumbers = new Set([
  "dbSize",
  "dbSizeInUse",
  "raftIndex",
  "raftAppliedIndex",
  "raftTerm",
  "hash",
  "remaining_bytes",
  "blob",
]);

type JsonObject = { readonly [key: string]: Json };

function normalise(value: Json, field: string, context: Context): Json {
  if (Array.isArray(value)) {
    const list = value.map((item: Json) => normalise(item, field, context));
    // etcd returns a lease's keys in arbitrary order.
    return field === "keys" ? list.sort() : list;
  }
  if (typeof value === "object" && value !== null) {
    if (field === "header") return normaliseHeader(value as JsonObject, context);
    return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, normalise(item, name, context)]));
  }
  if (ownNumbers.has(field)) return `a ${typeof value}`;
  if (field === "TTL") return "some seconds";
  if (typeof value !== "string") return value;
  if (value === String(context.memberId)) return "self";
  if (/version$|^etcd(server|cluster)$/i.test(field) && /^3\.\d+\.\d+/.test(value)) return "3.x.y";
  if (revisionFields.has(field)) return relative(BigInt(value), context);
  if (idFields.has(field)) return idText(BigInt(value), context);
  return field.endsWith("URLs") ? portless(value) : value;
}

function normaliseHeader(header: JsonObject, context: Context): Json {
  const number = (name: string): bigint => {
    const text = header[name] ?? "0";
    if (typeof text !== "string") throw new Error(`${name} is no text: ${JSON.stringify(header)}`);
    return BigInt(text);
  };
  const [clusterId, memberId] = [number("cluster_id"), number("member_id")];
  return headerText({ clusterId, memberId, revision: number("revision"), raftTerm: number("raft_term") }, context);
}

/** Normalizes one line of a body. Errors are reduced to their code and message. */
function bodyOf(line: string, context: Context): Json {
  const body = JSON.parse(line) as JsonObject;
  const { code, message } = body;
  if (typeof code !== "number" || typeof message !== "string") return normalise(body, "", context);
  return { error: statusText({ code, message }) };
}

/**
 * @param path Some endpoints need their values masked or their lines sorted.
 * @param shown The headers to compare.
 */
export function normaliseHttp(path: string, answer: HttpResult, context: Context, shown: readonly string[] = []): Json {
  const { status, body } = answer;
  if (status === 0) return "silence";
  const headers = Object.fromEntries(
    shown.map((name) => {
      const value = answer.headers[name];
      return [
        name,
        name === "x-etcd-index" && value !== undefined
          ? relativeIndex(Number(value), context)
          : ((value ?? null) as Json),
      ];
    }),
  );
  const head = { status, ...(shown.length === 0 ? {} : { headers }) };
  const lines = body.split("\n").filter((line) => line !== "");
  if (path.includes("verbose") || /^\[[+-]\]/.test(body)) return { ...head, checks: lines.sort() };
  if (!/^\s*[{[]/.test(body)) return { ...head, text: body.replace(/127\.0\.0\.1:\d+/g, "HOST") };
  if (/^\/v2\/(stats|members)/.test(path)) return { ...head, body: shapeOf(JSON.parse(body) as Json) };
  if (path.startsWith("/v2/keys"))
    return {
      ...head,
      lines: lines.map((line) => normaliseV2(JSON.parse(line) as Json, "", path.includes("sorted=true"), context)),
    };
  return {
    ...head,
    ...(lines.length === 1
      ? { body: bodyOf(lines[0]!, context) }
      : { lines: lines.map((line) => bodyOf(line, context)) }),
  };
}
