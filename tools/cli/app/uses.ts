// What an application can declare, as a field of a file or as a flag, and the keys that each kind needs. The source is
// docs/guide/permissions.md.
import { shardsPrefix } from "../../../recipes/for-tools.ts";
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
  /** The keys are relative to the service prefix for the family `service`, and otherwise to the namespace. */
  readonly needs: (name: string) => readonly Range[];
  /** Kinds of one family refer to the same object by the same name. Default: the kind is its own family. */
  readonly family?: "service" | "shards" | "config" | "lock" | "queue";
  /** Its names are the starts of service names, followed by `*`. */
  readonly takesPatterns?: true;
  /** Its names are key prefixes, which code writes with a final slash. */
  readonly takesPrefixes?: true;
}

const below = (access: Access, name: string): Range => ({ access, prefix: `${name}/` });
const prefixOnly = (name: string): readonly Range[] => [below("readwrite", name)];
const keyAndPrefix = (name: string): readonly Range[] => [{ access: "readwrite", key: name }, below("readwrite", name)];

const table = {
  calls: { help: "Services that it resolves or calls", family: "service", needs: (name) => [below("read", name)] },
  registers: {
    help: "Other services whose instances it registers, drains or weights",
    family: "service",
    needs: prefixOnly,
  },
  catalog: {
    help: "Services that it reads with openCatalog: * for all, or the start of their names followed by *",
    family: "service",
    takesPatterns: true,
    needs: (pattern) => [{ access: "read", prefix: pattern.slice(0, -1) }],
  },
  "health-checker": {
    help: "Services that its health checker probes: * for all, or the start of their names followed by *",
    family: "service",
    takesPatterns: true,
    needs: (pattern) => [{ access: "readwrite", prefix: pattern.slice(0, -1) }],
  },
  config: {
    help: "Configurations whose releases it loads with releaseSource",
    family: "config",
    needs: (name) => [{ access: "read", key: `${name}/current` }, below("readwrite", `${name}/reports`)],
  },
  "config-releases": { help: "Configurations that it publishes", family: "config", needs: prefixOnly },
  "plain-config": {
    help: "Configuration keys or prefixes that clusterSource reads",
    takesPrefixes: true,
    needs: (name) => [{ access: "read", key: name }, below("read", name)],
  },
  keys: { help: "Prefixes of the keys that it reads and writes", takesPrefixes: true, needs: prefixOnly },
  locks: { help: "Mutexes and read-write locks that it uses", family: "lock", needs: prefixOnly },
  semaphores: { help: "Semaphores that it uses", family: "lock", needs: prefixOnly },
  elections: { help: "Elections that it takes part in", needs: prefixOnly },
  singletons: { help: "Singletons that it runs", needs: prefixOnly },
  schedules: { help: "Schedules that it runs", needs: keyAndPrefix },
  "run-once": { help: "Jobs that it runs with runOnce", needs: keyAndPrefix },
  queues: { help: "Queues that it uses", family: "queue", needs: prefixOnly },
  "go-queues": {
    help: "Queues that it uses in the go key layout",
    family: "queue",
    needs: (name) => [below("readwrite", name), below("readwrite", `__${name}`)],
  },
  topics: { help: "Topics that it publishes to or reads", needs: prefixOnly },
  shards: { help: "Shards that it runs with startShards", family: "shards", needs: prefixOnly },
  // Neither gets all of `<name>/`, where the tasks may store their data.
  "calls-shards": {
    help: "Shards whose owners it finds or calls with watchShards, read-only",
    family: "shards",
    needs: (name) => [{ access: "read", prefix: shardsPrefix(name) }],
  },
  "edits-shards": {
    help: "Shards that it also adds or removes with watchShards",
    family: "shards",
    needs: (name) => [{ access: "readwrite", prefix: shardsPrefix(name) }],
  },
  barriers: { help: "Barriers that it uses", needs: (name) => [{ access: "readwrite", key: name }] },
  "double-barriers": { help: "Double barriers that it uses", needs: prefixOnly },
  counters: { help: "Counters that it uses", needs: keyAndPrefix },
  values: { help: "Shared values that it uses", needs: keyAndPrefix },
} satisfies { readonly [name: string]: Kind };

export type KindName = keyof typeof table;
export const kinds: { readonly [name in KindName]: Kind } = table;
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
