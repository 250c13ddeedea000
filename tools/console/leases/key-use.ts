// Infers the purpose of a leased key from its layout and its value, for display only.

import { type JsonFields, parseFields } from "../../../lib/text/json-fields.ts";
import { classifyKey, type RegistryScope, serviceOf, useOfValue } from "../../../recipes/for-tools.ts";
import { keyName, textToKey } from "../keys/key-id.ts";
import type { LeasedKey } from "../shared/leases.ts";

type Guess = Pick<LeasedKey, "use" | "name" | "owner">;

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
  const record = parseFields(value);
  const byValue = instanceOf(scope, key, record);
  const found = classifyKey(key, leaseId);
  if (found === undefined || found.kind === "job") return byValue ?? { use: "key", name: key };
  const { kind, name } = found;
  const owner = holderOf(record);
  const use = kind === "lock" ? useOfValue(value) : "lock";
  if (use !== "lock") return { use, name, owner: use === "election" ? value : owner };
  if (kind === "queue" || kind === "readyItem") return { use: "item", name, owner };
  if (kind === "shards") return { use: kind, name, owner };
  // An instance can have an ID such as `read-1`, whereas a message can have any value.
  if (byValue !== undefined && kind !== "message") return byValue;
  return { use: kind === "flatLock" ? "lock" : kind, name, owner };
}

function holderOf({ host, pid, label, service }: JsonFields): string | undefined {
  if (typeof host !== "string" || typeof pid !== "number") return undefined;
  const process = typeof service === "string" ? `${service}, ${host}, ${pid}` : `${host}, ${pid}`;
  return typeof label === "string" ? `${label} (${process})` : process;
}

function instanceOf(scope: RegistryScope, key: string, { Addr: address }: JsonFields): Guess | undefined {
  const name = serviceOf(scope, key);
  return typeof address !== "string" || name === undefined ? undefined : { use: "instance", name, owner: address };
}

/** Names are truncated to this length for display. */
const maxLength = 300;

const shown = (text: string): string =>
  keyName(textToKey(text.length > maxLength ? `${text.slice(0, maxLength)}…` : text));
