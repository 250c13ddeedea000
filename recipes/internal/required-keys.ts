// The keys that each use of a recipe needs, by the field that declares it in an application's file. The source is
// docs/guide/permissions.md.

export type RequiredKeys = { readonly access: "read" | "readwrite" } & (
  | { readonly key: string }
  | { readonly prefix: string }
);

export interface Use {
  readonly needs: (name: string) => readonly RequiredKeys[];
  /** The keys are relative to the service prefix, and not only to the namespace. */
  readonly isOfServices?: true;
}

type Needs = Use["needs"];

/** The prefix of the state of a set of shards, which can be granted by itself. */
export const shardsPrefix = (name: string): string => `${name}//shards/`;

const below = (access: RequiredKeys["access"], name: string): RequiredKeys => ({ access, prefix: `${name}/` });
const prefixOnly: Needs = (name) => [below("readwrite", name)];
const keyAndPrefix: Needs = (name) => [{ access: "readwrite", key: name }, below("readwrite", name)];
/** A pattern is the start of service names, followed by `*`. */
const matching =
  (access: RequiredKeys["access"]): Needs =>
  (pattern) => [{ access, prefix: pattern.slice(0, -1) }];

/** A use precedes those that it includes, such as the election of a schedule. */
const table = {
  "health-checker": { isOfServices: true, needs: matching("readwrite") },
  registers: { isOfServices: true, needs: prefixOnly },
  calls: { isOfServices: true, needs: (name) => [below("read", name)] },
  catalog: { isOfServices: true, needs: matching("read") },
  "config-releases": { needs: prefixOnly },
  config: { needs: (name) => [{ access: "read", key: `${name}/current` }, below("readwrite", `${name}/reports`)] },
  "plain-config": { needs: (name) => [{ access: "read", key: name }, below("read", name)] },
  schedules: { needs: keyAndPrefix },
  "run-once": { needs: keyAndPrefix },
  singletons: { needs: prefixOnly },
  shards: { needs: prefixOnly },
  // Neither gets all of `<name>/`, where the tasks may store their data.
  "edits-shards": { needs: (name) => [{ access: "readwrite", prefix: shardsPrefix(name) }] },
  "calls-shards": { needs: (name) => [{ access: "read", prefix: shardsPrefix(name) }] },
  "go-queues": { needs: (name) => [below("readwrite", name), below("readwrite", `__${name}`)] },
  queues: { needs: prefixOnly },
  topics: { needs: prefixOnly },
  counters: { needs: keyAndPrefix },
  values: { needs: keyAndPrefix },
  barriers: { needs: (name) => [{ access: "readwrite", key: name }] },
  "double-barriers": { needs: prefixOnly },
  elections: { needs: prefixOnly },
  semaphores: { needs: prefixOnly },
  locks: { needs: prefixOnly },
  keys: { needs: prefixOnly },
} satisfies { readonly [field: string]: Use };

export type UseField = keyof typeof table;
export const recipeUses: { readonly [field in UseField]: Use } = table;
