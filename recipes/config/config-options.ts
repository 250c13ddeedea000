// Options and events of `loadConfig`.
import type { CallOptions, Duration, Logger, SchemaOutput, StandardSchema } from "../../sdk/index.ts";
import type { ConfigError } from "./config-error.ts";
import type { ConfigSource } from "./config-sources.ts";
import type { DeepReadonly } from "./config-tree.ts";

/** Options of {@link loadConfig}. */
export interface ConfigOptions<S extends StandardSchema> extends CallOptions {
  /** Any Standard Schema (zod, valibot, arktype, ...), synchronous or asynchronous. Its output becomes `current`. */
  readonly schema: S;
  /** Sources in ascending precedence: {@link defaultsSource}, {@link fileSource}, {@link envSource}, {@link clusterSource}, {@link releaseSource}. */
  readonly sources: readonly ConfigSource[];
  /**
   * Path of a file that caches the last valid values from the cluster, used to start during an outage or while the
   * values in the cluster are invalid. Default: none.
   */
  readonly lastGood?: string | undefined;
  /**
   * Paths whose values are masked in logs, events and JSON, such as `db.password` or `services.*.token`.
   * Encrypted values of a release are always masked.
   */
  readonly secrets?: readonly string[] | undefined;
  /**
   * Paths that take effect only after a restart. {@link Config.pendingRestart} lists those that have changed.
   */
  readonly restartRequired?: readonly string[] | undefined;
  /**
   * Puts valid values into effect before they become `current`, at startup and whenever they differ from those that it
   * last accepted. If it throws or rejects, it must leave the previous values in effect. The update is then rejected with
   * `CONFIG_APPLY_FAILED`, and retried with a backoff of 100 ms to 5 s until it succeeds or a newer one arrives. At startup,
   * it is not retried. Calls do not overlap, and the next one gets the newest values; after 30 s, the configuration emits
   * `warning`. Default: none.
   */
  apply?(next: DeepReadonly<SchemaOutput<S>>): void | Promise<void>;
  /**
   * How long to wait for the cluster at startup. After that, `loadConfig` falls back to `lastGood`, or skips the
   * sources that have `required: false`, and rejects if that yields no valid configuration. Default: fall back after 5 s, and keep waiting
   * indefinitely if there is no valid fallback.
   */
  readonly timeout?: Duration | undefined;
  /** Receives change and warning messages. Default: the logger of the sources' client. */
  readonly logger?: Logger | undefined;
}

/** One changed value. */
export interface ConfigDifference {
  /** Path of the value, such as `db.port` or `limits."a.example.com"`. */
  readonly path: string;
  /** The old value, with secrets masked. */
  readonly before: unknown;
  /** The new value, with secrets masked. */
  readonly after: unknown;
}

/** Details of an applied configuration update. */
export interface ConfigChange {
  /** Store revision of the change; `0n` if it came from a static source. */
  readonly revision: bigint;
  /** Name of the source. */
  readonly source: string;
  /** The changed values. */
  readonly differences: readonly ConfigDifference[];
}

/** An update that the schema or `apply` has rejected. */
export interface ConfigRejection {
  /** Store revision of the update; `0n` if it came from a static source. */
  readonly revision: bigint;
  /** Name of the source. */
  readonly source: string;
  /** Why it was rejected. */
  readonly error: ConfigError;
}
