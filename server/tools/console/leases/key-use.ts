// Infers the purpose of a leased key from the key layouts of the recipes and of etcd's clients. This is a heuristic for
// display only: any application can use the same layouts.
import { formatLeaseId } from "../../../../sdk/internal.ts";
import { fieldsOf, type JsonFields, parseFields } from "../../../lib/json-fields.ts";
import { type RegistryScope, serviceOf } from "../../diagnostics/explain/names.ts";
import { keyName, textToKey } from "../keys/key-id.ts";
import type { KeyUse, LeasedKey } from "../shared/leases.ts";

type Guess = Pick<LeasedKey, "use" | "name" | "owner">;

/**
 * Patterns that identify a key by its name alone; `LEASE` is replaced with the lease ID. Keys are untrusted and can be
 * as long as a request, so the patterns must not backtrack excessively.
 */
const forms: readonly (readonly [KeyUse, string])[] = [
  ["readWriteLock", "(.+)/(?:read|write)/(?:read|write)-LEASE-.+"],
  ["semaphore", "(.+)/holders/LEASE-.+"],
  ["barrier", "(.+)/waiters/LEASE-.+"],
  ["message", "(.+)/messages/n-LEASE-.+"],
  ["item", "(?:__)?(.+)//claims/.+"],
  ["receipt", "_*([^_].*?)(?://writers)?/LEASE-.+"],
];

export function useOf(scope: RegistryScope, key: string, leaseId: bigint, value: string): LeasedKey {
  const { use, name, owner } = guess(scope, key, leaseId, value);
  const isExact = name.length <= maxLength && !name.includes("\ufffd");
  return {
    key: shown(key),
    use,
    name: shown(name),
    exactName: isExact ? name : undefined,
    owner: owner && shown(owner),
  };
}

function guess(scope: RegistryScope, key: string, leaseId: bigint, value: string): Guess {
  const lease = formatLeaseId(leaseId);
  const record = parseFields(value);
  for (const [use, form] of forms) {
    const name = new RegExp(`^${form.replace("LEASE", lease)}$`, "s").exec(key)?.[1];
    if (name !== undefined) return { use, name, owner: holderOf(record) };
  }
  for (const ending of [`/${lease}`, `/${leaseId}`]) {
    if (!key.endsWith(ending) || key === ending) continue;
    const name = key.slice(0, -ending.length);
    const owner = holderOf(record);
    // A lock's value is holder metadata or empty. Any other value is an election candidate's.
    return owner !== undefined || value === "" ? { use: "lock", name, owner } : { use: "election", name, owner: value };
  }
  return instanceOf(scope, key, record) ?? memberOf(key, record) ?? { use: "key", name: key };
}

function holderOf({ host, pid, label }: JsonFields): string | undefined {
  if (typeof host !== "string" || typeof pid !== "number") return undefined;
  return typeof label === "string" ? `${label} (${host}, ${pid})` : `${host}, ${pid}`;
}

function instanceOf(scope: RegistryScope, key: string, { Addr: address }: JsonFields): Guess | undefined {
  const name = serviceOf(scope, key);
  return typeof address !== "string" || name === undefined ? undefined : { use: "instance", name, owner: address };
}

function memberOf(key: string, { member }: JsonFields): Guess | undefined {
  const slash = key.lastIndexOf("/");
  const { id, epoch } = fieldsOf(member);
  if (slash <= 0 || typeof id !== "string" || typeof epoch !== "number") return undefined;
  return { use: "member", name: key.slice(0, slash), owner: key.slice(slash + 1) };
}

/** Names are truncated to this length for display. */
const maxLength = 300;

const shown = (text: string): string =>
  keyName(textToKey(text.length > maxLength ? `${text.slice(0, maxLength)}…` : text));
