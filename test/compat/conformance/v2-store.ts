// Resets and normalizes the v2 store, which etcd keeps separate from v3. Indexes are made relative to the start of the
// case.
import { sendHttp } from "./http-client.ts";
import type { Context, Json } from "./normalise.ts";

type JsonObject = { readonly [key: string]: Json };

const timeoutMs = 10_000;
/** The hidden nodes that cases use. Listings omit names that start with an underscore. */
const hidden = ["/_hidden", "/_dir"];

/** Removes all nodes and returns the store index. */
export async function emptyV2(endpoint: string): Promise<number> {
  const ask = (method: string, key: string) =>
    sendHttp(endpoint, { method, path: `/v2/keys${encodeURI(key)}?recursive=true`, body: "" }, timeoutMs);
  const { body } = await ask("GET", "/");
  const { node } = JSON.parse(body) as { readonly node: { readonly nodes?: readonly { readonly key: string }[] } };
  for (const key of [...(node.nodes ?? []).map((found) => found.key), ...hidden]) await ask("DELETE", key);
  const { headers } = await ask("GET", "/");
  return Number(headers["x-etcd-index"]);
}

/** All nodes that are not hidden. */
export async function v2State(endpoint: string, context: Context): Promise<Json> {
  const path = "/v2/keys/?recursive=true&sorted=true";
  const { body } = await sendHttp(endpoint, { method: "GET", path, body: "" }, timeoutMs);
  return normaliseV2(JSON.parse(body) as Json, "", true, context);
}

/** Resolves relative indexes such as `prevIndex=+2` and `waitIndex=+2`. */
export const fromHere = (text: string, { v2Base = 0 }: Context): string =>
  text.replace(/(Index=)\+(\d+)/g, (_, name: string, offset: string) => `${name}${v2Base + Number(offset)}`);

export const relativeIndex = (index: number, { v2Base = 0 }: Context): string =>
  index === 0 ? "0" : `+${index - v2Base}`;

const keyOf = (node: Json): string => String((node as JsonObject)["key"]);

/** @param isSorted Whether the request asked for sorted nodes. Otherwise their order is ignored. */
export function normaliseV2(value: Json, field: string, isSorted: boolean, context: Context): Json {
  if (Array.isArray(value)) {
    const list = value.map((item: Json) => normaliseV2(item, "", isSorted, context));
    return isSorted ? list : list.sort((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1));
  }
  if (typeof value === "object" && value !== null)
    return Object.fromEntries(
      Object.entries(value).map(([name, item]) => [name, normaliseV2(item, name, isSorted, context)]),
    );
  // Overwriting a node keeps its createdIndex in Quorate but not in etcd.
  if (field === "createdIndex") return `a ${typeof value}`;
  if (field === "modifiedIndex" || field === "index") return relativeIndex(Number(value), context);
  if (field === "expiration") return Number.isNaN(Date.parse(String(value))) ? value : "a time";
  // Some seconds may have passed.
  if (field === "ttl") return Math.ceil(Number(value) / 10) * 10;
  if (typeof value !== "string") return value;
  return value
    .replace(/\/(0{5}\d{15})/g, (_, digits: string) => `/in order ${relativeIndex(Number(digits), context)}`)
    .replace(/(\d+) != (\d+)(?=\])/g, (_, asked: string, found: string) =>
      [asked, found].map((index) => relativeIndex(Number(index), context)).join(" != "),
    );
}

/** Reduces a value to its structure, for the counters and times of `/v2/stats`. */
export function shapeOf(value: Json): Json {
  if (typeof value !== "object" || value === null) return `a ${typeof value}`;
  if (Array.isArray(value)) return value.map(shapeOf);
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, shapeOf(item)]));
}
