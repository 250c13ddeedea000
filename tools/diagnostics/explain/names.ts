// Infers which recipe a key belongs to, and suggests similar names for a name that does not exist.

import { classifyKey } from "../../../recipes/internal.ts";
import { isContender, jobOf, parseHolder } from "../../../recipes/ownership/contenders.ts";
import type { KeyWithLease } from "../../../recipes/ownership/waiter-spec.ts";
import { isRegistration, toEntry } from "../../../recipes/registry/records/registry-entry.ts";
import { bytesCodec, type Client, type KeyRange } from "../../../sdk/index.ts";
import { editDistance } from "../../../server/lib/edit-distance.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { ignoreCodes } from "../client-errors.ts";
import { type Finding, finding } from "../finding.ts";
import { listKeyLeases } from "../../../recipes/inspect/key-leases.ts";
import { type ExplainContext, type Kind, textOf } from "./explanation.ts";

export { type RegistryScope, serviceOf } from "../../../recipes/registry/records/endpoint-record.ts";

export interface Known {
  readonly kind: Exclude<Kind, "lease"> | "key";
  readonly name: string;
}

/**
 * A classification from the key alone. The kind `unknown` needs the value to distinguish locks, elections and services.
 */
interface Guess {
  readonly name: string;
  readonly kind: "lock" | "queue" | "shards" | "key" | "unknown";
  readonly info: KeyWithLease;
}

function guess(info: KeyWithLease): Guess {
  const { key, leaseId } = info;
  const found = classifyKey(key, leaseId);
  if (found?.kind === "shards") return { name: found.name, kind: "shards", info };
  if (found?.kind === "queue" || found?.kind === "readyItem") return { name: found.name, kind: "queue", info };
  if (found?.kind === "readWriteLock" || found?.kind === "semaphore") return { name: found.name, kind: "lock", info };
  if (leaseId === 0n) return { name: key, kind: "key", info };
  const slash = key.lastIndexOf("/");
  return slash <= 0 ? { name: key, kind: "key", info } : { name: key.slice(0, slash), kind: "unknown", info };
}

/** Locks have the key layout of elections, but their value is empty or a holder record that is not a job's. */
export const isLockValue = (value: string): boolean =>
  value === "" || (parseHolder(value) !== undefined && jobOf(value) === undefined);

async function resolveKind(
  client: Client,
  { name, kind, info }: Guess,
  signal: AbortSignal | undefined,
): Promise<Known> {
  if (kind !== "unknown") return { kind, name };
  const value = (await client.kv.get(info.keyBytes, { codec: bytesCodec, signal }))?.value ?? new Uint8Array(0);
  if (isContender(name, info)) {
    return { kind: isLockValue(textOf(value)) ? "lock" : "election", name };
  }
  const entry = toEntry(client, { ...info, value });
  const isService = entry?.type === "endpoint" && isRegistration(client, entry);
  return isService ? { kind: "service", name: entry.service } : { kind: "key", name: info.key };
}

/** Returns the kind and name of the object that a key belongs to, or `undefined` if the key does not exist. */
export async function identify(client: Client, key: string, signal?: AbortSignal): Promise<Known | undefined> {
  const info = await client.kv.get(key, { codec: bytesCodec, signal });
  return info && resolveKind(client, guess(info), signal);
}

/** Maximum number of keys scanned in each range when searching for similar names. */
const maxKeys = 2000;
const maxNear = 3;

/** Suggests similar names: the same name with another kind, a misspelling, or a parent or child path. */
export async function findNear({ client, name, signal }: ExplainContext, kind: Kind): Promise<readonly Finding[]> {
  const found = new Map<string, { readonly guess: Guess; readonly distance: number }>();
  const root = kind === "service" ? client.servicePrefix : "";
  for (const range of rangesNear(root + name)) {
    // Do not suggest keys that the user cannot read.
    const page = await listKeyLeases(client, range, { limit: maxKeys, signal }).catch(ignoreCodes("PERMISSION_DENIED"));
    for (const info of page?.keys ?? []) {
      const candidate = guess(info);
      const distance = distanceOf(candidate.name, root + name) ?? distanceOf(candidate.name, name);
      const id = `${candidate.kind} ${candidate.name}`;
      if (distance !== undefined && !found.has(id)) found.set(id, { guess: candidate, distance });
    }
    if (found.size > 0) break;
  }
  const nearest = [...found.values()].sort((a, b) => a.distance - b.distance).slice(0, 2 * maxNear);
  const known = new Map<string, Known>();
  for (const candidate of nearest) {
    const one = await resolveKind(client, candidate.guess, signal);
    if (one.kind !== kind || one.name !== name) known.set(`${one.kind} ${one.name}`, one);
  }
  if (known.size === 0) return [finding("note", "near.nothing", {}, 'quorate get "" --prefix --keys-only --limit=20')];
  return [...known.values()].slice(0, maxNear).map(near);
}

const near = (known: Known): Finding => finding("note", `near.${known.kind}`, { name: known.name }, commandFor(known));

/** Returns the command that describes an object. */
export const commandFor = ({ kind, name }: Known): string =>
  `quorate ${kind === "key" ? "history" : `explain ${kind}`} ${shellQuotePositional(name)}`;

/** Returns the ranges to search, from the narrowest prefix to the whole keyspace. */
function rangesNear(name: string): readonly KeyRange[] {
  const prefixes = [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index + 1)).reverse();
  return [{ prefix: name }, { prefix: `__${name}` }, ...prefixes.map((prefix) => ({ prefix })), { prefix: "" }];
}

/** Returns 0 for equal names, and `undefined` for names that are too different to be confused. */
function distanceOf(candidate: string, name: string): number | undefined {
  const [a, b] = [candidate.toLowerCase(), name.toLowerCase()];
  if (a === b) return candidate === name ? 0 : 1;
  if (a.endsWith(`/${b}`) || a.startsWith(`${b}/`) || b.endsWith(`/${a}`)) return 1;
  const most = Math.max(1, Math.floor(b.length / 4));
  if (Math.abs(a.length - b.length) > most) return undefined;
  const edits = editDistance(a, b);
  return edits <= most ? edits : undefined;
}
