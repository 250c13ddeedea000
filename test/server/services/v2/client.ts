// Runs a session against a server, and normalizes indexes and times so that responses can be compared.
import type { Line, V2Session } from "./sessions.ts";

export interface Answer {
  readonly line: Line;
  readonly status: number;
  readonly body: unknown;
}

const indexFields = ["modifiedIndex", "createdIndex", "index"];

export async function ask(endpoint: string, { lines }: V2Session): Promise<readonly Answer[]> {
  const keys = `${endpoint}/v2/keys`;
  const first = await fetch(`${keys}/?recursive=true`);
  const { node } = (await first.json()) as { readonly node: { readonly nodes?: readonly { readonly key: string }[] } };
  // Hidden nodes are not listed.
  for (const key of [...(node.nodes ?? []).map((found) => found.key), "/_message", "/_dir"]) {
    await (await fetch(`${keys}${encodeURI(key)}?recursive=true`, { method: "DELETE" })).text();
  }
  const base = Number((await drained(await fetch(`${keys}/`))).headers.get("x-etcd-index"));
  const absolute = (text: string): string =>
    text.replace(/(Index=)\+(\d+)/g, (_, name: string, offset: string) => `${name}${base + Number(offset)}`);
  const answers: Answer[] = [];
  for (const line of lines) {
    const [method = "", target = "", form] = absolute(line).split(" ");
    const response = await fetch(keys + target, {
      method,
      ...(form === undefined ? {} : { body: form, headers: { "content-type": "application/x-www-form-urlencoded" } }),
    });
    const isSorted = target.includes("sorted=true");
    answers.push({ line, status: response.status, body: normalise(await response.json(), { base, isSorted }) });
  }
  return answers;
}

async function drained(response: Response): Promise<Response> {
  await response.text();
  return response;
}

interface Frame {
  readonly base: number;
  /** If false, listings may be in any order. */
  readonly isSorted: boolean;
}

const keyOf = (node: unknown): string => (node as { readonly key: string }).key;

function normalise(value: unknown, frame: Frame, field = ""): unknown {
  const { base, isSorted } = frame;
  if (Array.isArray(value)) {
    const list = isSorted ? value : value.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
    return list.map((item) => normalise(item, frame));
  }
  if (typeof value === "object" && value !== null) {
    return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, normalise(item, frame, name)]));
  }
  if (typeof value === "number" && indexFields.includes(field)) return value === 0 ? 0 : `+${value - base}`;
  if (field === "expiration") return Number.isNaN(Date.parse(String(value))) ? value : "a time";
  // Some seconds may have passed.
  if (field === "ttl") return Math.ceil(Number(value) / 10) * 10;
  if (typeof value !== "string") return value;
  return value
    .replace(/\/(0{5}\d{15})/g, (_, digits: string) => `/in order +${Number(digits) - base}`)
    .replace(/\[(\d+) != (\d+)\]/g, (_, asked: string, found: string) => `[+${+asked - base} != +${+found - base}]`);
}

/** Returns the differences from etcd's response. `createdIndex` may be lower, because `set` preserves it. */
export function differences(etcd: unknown, ours: unknown, aside: readonly string[], at = ""): readonly string[] {
  const field = at.slice(at.lastIndexOf(".") + 1);
  if (aside.includes(field)) return [];
  if (field === "createdIndex" && Number(ours) <= Number(etcd)) return [];
  if (typeof etcd !== "object" || typeof ours !== "object" || etcd === null || ours === null) {
    return etcd === ours ? [] : [`${at}: etcd has ${JSON.stringify(etcd)}, we have ${JSON.stringify(ours)}`];
  }
  const names = new Set([...Object.keys(etcd), ...Object.keys(ours)]);
  const fieldOf = (from: object, name: string): unknown => (from as { readonly [name: string]: unknown })[name];
  return [...names].flatMap((name) => differences(fieldOf(etcd, name), fieldOf(ours, name), aside, `${at}.${name}`));
}
