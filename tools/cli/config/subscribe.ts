// Follows a configuration on behalf of a program, for `config render`, `config exec` and `run`.
import {
  alwaysRequired,
  type Config,
  ConfigError,
  type ConfigSource,
  type ConfigTree,
  clusterSource,
  type HealthCheck,
  loadConfigWithBackoff,
  type ReleaseSourceOptions,
  releaseSource,
  withoutSurvivor,
} from "../../../recipes/for-tools.ts";
import type { Client, Logger, StandardSchema } from "../../../sdk/index.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { escapeControls } from "../printers/report.ts";
import type { Supervisor } from "../process/supervisor.ts";
import { readLabels } from "./arguments.ts";

export const sourceFlag = flag.string(
  "source",
  "What the configuration's name is: release (published by config publish), prefix (one key per value) or key (one document)",
  "release",
);

/** Identify an instance that takes part in rollouts. */
export const reportFlags = [
  flag.string("instance", "Instance ID in config status and --canary-instances; by default host-pid"),
  flag.list("labels", "Labels for --canary-labels, as name=value"),
];

export const cacheFileFlag = flag.string(
  "cache-file",
  "File that keeps the last values, to start from while the cluster is unavailable",
);

export interface SourceOptions extends Pick<ReleaseSourceOptions, "report" | "check" | "allowEarlierRelease"> {
  /** Read before signals are handled: the read is synchronous, and `--encryption-keys-file` may be a pipe that blocks. */
  readonly encryptionKeys: readonly string[];
}

/** Validates {@link sourceFlag} and {@link reportFlags}, and returns a function that creates the source. */
export function readSource(
  context: CommandContext,
  name: string,
  options: SourceOptions,
): (client: Client) => ConfigSource {
  const kind = context.flags.string("source");
  if (kind === "key") return (client) => clusterSource(client, { key: name });
  if (kind === "prefix") return (client) => clusterSource(client, { prefix: name });
  if (kind !== "release") throw badArguments(`invalid --source: expected release, prefix or key, got ${kind}`);
  if (name.endsWith("/")) throw badArguments(`invalid configuration name ${name}: for plain keys, add --source prefix`);
  const identity = { instance: context.flags.string("instance") || undefined, labels: readLabels(context, "labels") };
  return (client) => releaseSource(client, name, { ...options, ...identity });
}

/** Returns a check that passes while the program may still be starting, so that a start fails no rollout. */
export const afterStart = (check: HealthCheck, supervisor: Supervisor): HealthCheck => ({
  ...check,
  run: (options) => supervisor.isStarting || check.run(options),
});

export interface Delivery {
  readonly source: ConfigSource;
  /** Whether to wait for the cluster without a time limit. */
  readonly isLongRunning: boolean;
  readonly cacheFile?: string;
  /** Whether the program has values already. They may be newer than those of a member without a leader. */
  readonly hasValues?: boolean;
  readonly signal: AbortSignal;
  /** Puts the values into effect, or throws to reject them. The error's message is stored in the cluster. */
  apply(values: ConfigTree): Promise<void>;
}

/** Applies the current values and then each change, until the result is closed. */
export async function subscribe(context: CommandContext, delivery: Delivery): Promise<Config<unknown>> {
  const { isLongRunning, cacheFile = "", signal } = delivery;
  const warn = (_: object, message: string): void => context.warn(escapeControls(message));
  const logger: Logger = { debug() {}, info() {}, warn, error: warn };
  const source = alwaysRequired(delivery.source);
  let failure: unknown;
  // Each retry reloads or restarts a program that works with the previous values, so retries are rare.
  const backoff = { initialMs: 20_000, maxMs: 3_600_000 };
  const config = await loadConfigWithBackoff(backoff, {
    schema: anyValues,
    sources: [delivery.hasValues ? withoutSurvivor(source) : source],
    apply: (values) =>
      delivery.apply(values as ConfigTree).catch((error: unknown) => {
        failure = error;
        throw new ConfigError("CONFIG_APPLY_FAILED", (error as Error).message, [], { cause: error });
      }),
    logger,
    signal,
    ...(cacheFile === "" ? {} : { lastGood: cacheFile }),
    ...(isLongRunning ? {} : context.callOptions),
  }).catch((error: unknown) => {
    // The error of `apply` has the more specific exit status.
    throw failure instanceof CommandError ? failure : error;
  });
  config.on("recovered", () => context.warn("the configuration is valid again"));
  return config;
}

const anyValues: StandardSchema = { "~standard": { version: 1, vendor: "quorate", validate: (value) => ({ value }) } };
