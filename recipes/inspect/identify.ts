// Infers which object a key belongs to, from its layout and its value.

import { bytesCodec, type Client } from "../../sdk/index.ts";
import { isContender, lenientText } from "../ownership/contenders.ts";
import type { KeyWithLease } from "../ownership/waiter-spec.ts";
import { isRegistration, toEntry } from "../registry/records/registry-entry.ts";
import { classifyKey } from "./key-classifier.ts";
import { useOfValue } from "./lock-line.ts";

export interface Known {
  readonly kind: "lock" | "election" | "queue" | "shards" | "service" | "key";
  readonly name: string;
}

/**
 * A classification from the key alone. The kind `unknown` needs the value to distinguish locks, elections and services.
 */
export interface Guess {
  readonly name: string;
  readonly kind: "lock" | "queue" | "shards" | "key" | "unknown";
  readonly info: KeyWithLease;
}

export function guessFromKey(info: KeyWithLease): Guess {
  const { key, leaseId } = info;
  const found = classifyKey(key, leaseId);
  if (found?.kind === "shards") return { name: found.name, kind: "shards", info };
  if (found?.kind === "queue" || found?.kind === "readyItem") return { name: found.name, kind: "queue", info };
  if (found?.kind === "readWriteLock" || found?.kind === "semaphore") return { name: found.name, kind: "lock", info };
  if (leaseId === 0n) return { name: key, kind: "key", info };
  const slash = key.lastIndexOf("/");
  return slash <= 0 ? { name: key, kind: "key", info } : { name: key.slice(0, slash), kind: "unknown", info };
}

export async function resolveKind(
  client: Client,
  { name, kind, info }: Guess,
  signal: AbortSignal | undefined,
): Promise<Known> {
  if (kind !== "unknown") return { kind, name };
  const value = (await client.kv.get(info.keyBytes, { codec: bytesCodec, signal }))?.value ?? new Uint8Array(0);
  if (isContender(name, info)) {
    return { kind: useOfValue(lenientText.decode(value)) === "lock" ? "lock" : "election", name };
  }
  const entry = toEntry(client, { ...info, value });
  const isService = entry?.type === "endpoint" && isRegistration(client, entry);
  return isService ? { kind: "service", name: entry.service } : { kind: "key", name: info.key };
}

/** Returns the kind and name of the object that a key belongs to, or `undefined` if the key does not exist. */
export async function identify(client: Client, key: string, signal?: AbortSignal): Promise<Known | undefined> {
  const info = await client.kv.get(key, { codec: bytesCodec, signal });
  return info && resolveKind(client, guessFromKey(info), signal);
}
