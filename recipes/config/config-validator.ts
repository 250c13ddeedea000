// Validates the merged sources of a configuration. It has no side effects, and its errors contain no secrets.
import { SchemaError, type StandardSchema, validate } from "../../sdk/index.ts";
import { reasonOf } from "../errors.ts";
import { ConfigError, type ConfigIssue } from "./config-error.ts";
import type { ConfigSource, SourceState } from "./config-sources.ts";
import { type ConfigTree, mergeTrees, type Path, type PathPatterns, pathText, valueAt } from "./config-tree.ts";
import type { SavedSource } from "./last-good.ts";

/** A configuration source and its current status. */
export interface Slot {
  readonly source: ConfigSource;
  /** The latest state received; `undefined` before the first. */
  state: SourceState | undefined;
  /** The error that ended its watch; cleared when it delivers a state again. */
  lastError: unknown;
  /**
   * The last revision applied from this source, in this or an earlier run. The same cluster must not report an older
   * one.
   */
  applied: Omit<SavedSource, "tree"> | undefined;
}

export class ConfigValidator<T> {
  readonly #schema: StandardSchema;
  readonly #secrets: PathPatterns;

  constructor(schema: StandardSchema, secrets: PathPatterns) {
    this.#schema = schema;
    this.#secrets = secrets;
  }

  /** Merges the states, later ones winning, and returns the schema's output or the reason for rejecting them. */
  async judge(
    slots: readonly Slot[],
    states: readonly (SourceState | undefined)[],
  ): Promise<{ readonly value: T } | ConfigError> {
    const trees = states.map((state) => state?.tree ?? {});
    const sourceOf = (path: Path): string | undefined =>
      path.length === 0
        ? undefined
        : slots[trees.findLastIndex((tree) => valueAt(tree, path) !== undefined)]?.source.name;
    return this.#problemOf(slots, states) ?? this.#validate(mergeTrees(trees), sourceOf);
  }

  #problemOf(slots: readonly Slot[], states: readonly (SourceState | undefined)[]): ConfigError | undefined {
    const silent = slots.filter((_, index) => states[index] === undefined).map(describeUnavailable);
    if (silent.length > 0) return new ConfigError("CONFIG_UNAVAILABLE", `no response from ${silent.join(", ")}`, []);
    for (const [index, slot] of slots.entries()) {
      const state = states[index]!;
      if (state.problems.length > 0) {
        return ConfigError.of(
          state.problems.map((issue) => this.#hidden(issue)),
          slot.source.name,
        );
      }
      const older = olderThanApplied(slot, state);
      if (older !== undefined) return older;
    }
    return undefined;
  }

  async #validate(
    merged: ConfigTree,
    sourceOf: (path: Path) => string | undefined,
  ): Promise<{ readonly value: T } | ConfigError> {
    try {
      return { value: (await validate(this.#schema, merged)) as T };
    } catch (error) {
      if (!(error instanceof SchemaError)) {
        // The schema threw instead of reporting issues. Its message may contain a secret, so only the error name is
        // used.
        const text = `failed to validate configuration: the schema threw ${error instanceof Error ? error.name : typeof error}`;
        return new ConfigError("CONFIG_INVALID", text, []);
      }
      const issues = error.issues.map(({ path = [], message }) => ({
        path: path.map((step) => String(typeof step === "object" ? step.key : step)),
        message,
      }));
      return ConfigError.of(issues.map((issue) => ({ ...this.#hidden(issue), source: sourceOf(issue.path) })));
    }
  }

  /** Replaces the message of an issue about a secret, because it may quote the value. */
  #hidden({ path, message }: { readonly path: readonly string[]; readonly message: string }): ConfigIssue {
    return {
      path: pathText(path),
      message: this.#secrets.touches(path) && path.length > 0 ? "invalid value" : message,
    };
  }
}

function describeUnavailable({ source, lastError }: Slot): string {
  const cause = lastError ?? (source.kind === "live" ? source.lastError?.() : undefined);
  return cause === undefined ? source.name : `${source.name} (${reasonOf(cause)})`;
}

/** Rejects a state older than the one already applied from the same cluster: the store has lost data. */
function olderThanApplied({ source, applied }: Slot, { revision }: SourceState): ConfigError | undefined {
  if (source.kind !== "live" || applied === undefined) return undefined;
  const clusterId = source.clusterId() ?? applied.clusterId;
  if (clusterId !== applied.clusterId || revision >= applied.revision) return undefined;
  const text = `${source.name} is at revision ${revision}, but revision ${applied.revision} was already applied`;
  return new ConfigError("CONFIG_INVALID", text, []);
}
