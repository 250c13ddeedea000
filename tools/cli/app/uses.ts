// What an application can declare, as a field of a file or as a flag.
import type { UseField } from "../../../recipes/for-tools.ts";
import type { RolePermission } from "../../../sdk/index.ts";

export type Access = RolePermission["type"];

/** A permission that is written out. Its keys are within the namespace, unless it is `absolute`. */
export type Range = { readonly access: Access; readonly absolute?: true } & (
  | { readonly key: string }
  | { readonly prefix: string }
  | { readonly from: string; readonly to?: string }
);

interface Kind {
  readonly help: string;
  /** Kinds of one family refer to the same object by the same name. Default: the kind is its own family. */
  readonly family?: "service" | "shards" | "config" | "lock" | "queue";
  /** Its names are the starts of service names, followed by `*`. */
  readonly takesPatterns?: true;
  /** Its names are key prefixes, which code writes with a final slash. */
  readonly takesPrefixes?: true;
}

export type KindName = UseField;

export const kinds: { readonly [name in KindName]: Kind } = {
  calls: { help: "Services that it resolves or calls", family: "service" },
  registers: { help: "Other services whose instances it registers, drains or weights", family: "service" },
  catalog: {
    help: "Services that it reads with openCatalog: * for all, or the start of their names followed by *",
    family: "service",
    takesPatterns: true,
  },
  "health-checker": {
    help: "Services that its health checker probes: * for all, or the start of their names followed by *",
    family: "service",
    takesPatterns: true,
  },
  config: { help: "Configurations whose releases it loads with releaseSource", family: "config" },
  "config-releases": { help: "Configurations that it publishes", family: "config" },
  "plain-config": { help: "Configuration keys or prefixes that clusterSource reads", takesPrefixes: true },
  keys: { help: "Prefixes of the keys that it reads and writes", takesPrefixes: true },
  locks: { help: "Mutexes and read-write locks that it uses", family: "lock" },
  semaphores: { help: "Semaphores that it uses", family: "lock" },
  elections: { help: "Elections that it takes part in" },
  singletons: { help: "Singletons that it runs" },
  schedules: { help: "Schedules that it runs" },
  "run-once": { help: "Jobs that it runs with runOnce" },
  queues: { help: "Queues that it uses", family: "queue" },
  "go-queues": { help: "Queues that it uses in the go key layout", family: "queue" },
  topics: { help: "Topics that it publishes to or reads" },
  shards: { help: "Shards that it runs with startShards", family: "shards" },
  "calls-shards": { help: "Shards whose owners it finds or calls with watchShards, read-only", family: "shards" },
  "edits-shards": { help: "Shards that it also adds or removes with watchShards", family: "shards" },
  barriers: { help: "Barriers that it uses" },
  "double-barriers": { help: "Double barriers that it uses" },
  counters: { help: "Counters that it uses" },
  values: { help: "Shared values that it uses" },
};
export const kindNames = Object.keys(kinds) as readonly KindName[];

/** What an application uses. No list is empty, and the names are sorted, so that equal declarations compare equal. */
export type Declaration = { readonly [kind in KindName]?: readonly string[] } & { readonly ranges?: readonly Range[] };

export function declarationOf(
  namesOf: (kind: KindName) => readonly string[],
  ranges: readonly Range[] = [],
): Declaration {
  const lists = kindNames.map((kind) => [kind, [...new Set(namesOf(kind))].sort()] as const);
  return Object.fromEntries([...lists, ["ranges", ranges] as const].filter(([, list]) => list.length > 0));
}

/** Returns a name as declarations have it: a prefix lacks its final slash. */
export const normalName = (name: string, kind?: KindName): string =>
  kind !== undefined && kinds[kind].takesPrefixes ? name.replace(/(?<=[^/])\/$/, "") : name;

/** Returns what is wrong with the name of an application, or with a name of the given kind. */
export function nameProblem(name: string, kind?: KindName): string | undefined {
  const invalid = `invalid name ${JSON.stringify(name)}`;
  if (kind !== undefined && kinds[kind].takesPatterns) {
    if (/^[^\p{Cc}\p{Cs}*]*\*$/u.test(name)) return undefined;
    return `${invalid}: expected "*", or the start of service names followed by *`;
  }
  // A trailing slash would grant `name//`, which no recipe uses.
  if (name === "" || /^\/|\/$|[\p{Cc}\p{Cs}]/u.test(name))
    return `${invalid}: expected a name that neither starts nor ends with a slash`;
  if (kind !== undefined && name.endsWith("*"))
    return `${invalid}: * is not a wildcard here; a name covers the names that are nested under it`;
  return undefined;
}
