// Modes of the stress test, and the messages between its checker and workers.

/**
 * Stress test modes.
 * - `outside`: critical sections write to an external store that checks fencing tokens.
 * - `outside-unfenced`: the same without fencing; expected to lose updates.
 * - `inside`: critical sections write to the cluster, guarded by the lock.
 * - `inside-unguarded`: the same with plain puts; expected to lose updates.
 * - `election`: leaders append to a log, guarded by their leadership.
 * - `shelf`: all other recipes at once, each checked against its guarantees.
 * - `shelf-unguarded`: the same without ownership checks.
 */
export const modes = [
  ...(["outside", "outside-unfenced", "inside", "inside-unguarded", "election"] as const),
  ...(["shelf", "shelf-unguarded"] as const),
] as const;
export type Mode = (typeof modes)[number];

export const isShelf = (mode: Mode): boolean => mode === "shelf" || mode === "shelf-unguarded";

/** Modes that must lose updates, which validates the checker. */
export const isExpectedToFail = (mode: Mode): boolean => mode === "outside-unfenced" || mode.endsWith("-unguarded");

/** The recipes of the `shelf` modes. */
export const shelfRecipes = [
  ...(["semaphore", "rwlock", "locks", "counter", "queue"] as const),
  ...(["once", "barrier", "topic", "singleton", "schedule"] as const),
] as const;
export type ShelfRecipe = (typeof shelfRecipes)[number];

/** The recipes whose guarantees unguarded use can break. */
export const breakable: readonly ShelfRecipe[] = [
  ...(["semaphore", "rwlock", "locks", "counter", "queue", "once", "singleton"] as const),
];

/** Permits of the semaphores. */
export const permits = 2;

/** Name that a recipe is used under. */
export const shelfName = (recipe: ShelfRecipe, index: number): string => `shelf/${recipe}/${index}`;

/** Returns the key of a marker that workers write. */
export const shelfKey = (recipe: ShelfRecipe, name: string): string => `shelf-data/${recipe}/${name}`;

/** An operation that a recipe reported as successful. */
export interface Confirmed {
  readonly recipe: "queue" | "counter" | "topic";
  readonly value: string;
}

/** Progress of a counter addition. It stays `begun` if the worker is killed. */
export type AdditionStep = "begun" | "settled";

export interface WorkerOrder {
  readonly mode: Mode;
  readonly endpoint: string;
  readonly name: string;
  readonly names: readonly string[];
  readonly ttlSeconds: number;
  readonly electionTimeoutMs: number;
  readonly loops: number;
  readonly seed: number;
}

export type ToWorker =
  | { readonly kind: "answer"; readonly id: number; readonly accepted: boolean; readonly version: number }
  /** Keep the event loop busy. */
  | { readonly kind: "stall"; readonly ms: number }
  /** Move the wall clock. */
  | { readonly kind: "jump"; readonly ms: number }
  | { readonly kind: "end" };

/** The outcome of a critical section, as seen by the worker. */
export type SectionOutcome = "done" | "refused" | "unknown" | "lost";

export type FromWorker =
  | { readonly kind: "read"; readonly id: number; readonly name: string; readonly token: string }
  | {
      readonly kind: "write";
      readonly id: number;
      readonly name: string;
      readonly token: string;
      /** The version that was read, and that the new value is made from. */
      readonly basedOn: number;
    }
  | ({ readonly kind: "confirmed" } & Confirmed)
  | { readonly kind: "addition"; readonly step: AdditionStep }
  /** A section begins. */
  | { readonly kind: "enter"; readonly name: string }
  | { readonly kind: "section"; readonly name: string; readonly outcome: SectionOutcome }
  | { readonly kind: "ended" };

/** Keys that `inside` and `election` write, by the name of the lock or election. */
export const targetKey = (name: string): string => `campaign-data/${name}`;
