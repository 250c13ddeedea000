// The entry point of the configuration recipe.

import type { Backoff } from "../../lib/time/backoff.ts";
import { InvalidArgumentError, type SchemaOutput, type StandardSchema } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { checkSameVersion } from "../../sdk/internal/same-version.ts";
import { checkPaths } from "./check-paths.ts";
import { Config } from "./config.ts";
import type { ConfigOptions } from "./config-options.ts";
import type { ClusterLocation, ConfigSource, ReservedPrefix, SourceImplementation } from "./config-sources.ts";

/**
 * Loads a configuration and keeps it up to date.
 *
 * If the stable release is invalid, the last valid release before it is used. Otherwise, if the cluster does not
 * respond in time or its values are invalid, the `lastGood` file is used until the cluster delivers a valid state.
 * Without that file, an unresponsive source is skipped if it has `required: false` and the others satisfy the schema.
 * All fallbacks log a warning and are visible in {@link Config.fallback}.
 *
 * @throws {InvalidArgumentError} `schema` or `sources` is missing, or an option is invalid.
 * @throws {ConfigError} `CONFIG_INVALID` if there is no valid configuration to start with, as when a required source
 *   is empty. `CONFIG_APPLY_FAILED` if there is one, but `apply` has failed for it. `CONFIG_UNAVAILABLE` if a source
 *   cannot be read, if the cluster rejects the credentials or denies access, or if the cluster is needed and did not
 *   respond within `timeout`.
 *
 * @example
 * await client.kv.put("config/app/http/timeoutMs", "500");
 * const config = await loadConfig({
 *   schema: z.object({ http: z.object({ port: z.number(), timeoutMs: z.number() }) }),
 *   sources: [
 *     defaultsSource({ http: { port: 8080, timeoutMs: 1000 } }),
 *     envSource({ prefix: "APP_" }),
 *     clusterSource(client, { prefix: "config/app/" }),
 *   ],
 *   lastGood: "/var/lib/app/config.json",
 * });
 * config.on("change", (next) => console.log("timeout is now", next.http.timeoutMs));
 */
export function loadConfig<S extends StandardSchema>(options: ConfigOptions<S>): Promise<Config<SchemaOutput<S>>> {
  return loadConfigWithBackoff({ initialMs: 100, maxMs: 5000 }, options);
}

/** Like {@link loadConfig}, with another backoff for the retries of `apply`. */
export async function loadConfigWithBackoff<S extends StandardSchema>(
  applyBackoff: Backoff,
  options: ConfigOptions<S>,
): Promise<Config<SchemaOutput<S>>> {
  checkOptions(
    options,
    ["schema", "sources", "lastGood", "secrets", "restartRequired", "apply", "logger", "signal", "timeout"],
    "loadConfig",
  );
  checkSchema(options?.schema);
  checkPaths(options, ["secrets", "restartRequired"]);
  const sources = implementationsOf(options.sources);
  for (const source of sources) {
    if (source.kind === "live") checkSameVersion((source.location ?? source.reserved)?.client, "source's client");
  }
  checkOverlap(sources);
  const config = new Config<SchemaOutput<S>>(options, sources, applyBackoff);
  try {
    await config.start(options);
  } catch (error) {
    await config.close();
    throw error;
  }
  return config;
}

function checkSchema(schema: StandardSchema | undefined): void {
  const expected = "expected a Standard Schema, such as z.object({ ... }) of zod";
  if (schema === undefined) throw new InvalidArgumentError(`missing loadConfig option "schema": ${expected}`);
  if (typeof schema?.["~standard"]?.validate !== "function")
    throw new InvalidArgumentError(`invalid schema: ${expected}`);
}

function implementationsOf(sources: readonly ConfigSource[] | undefined): readonly SourceImplementation[] {
  const expected = "expected an array of sources, such as [defaultsSource({ ... })]";
  if (sources === undefined) throw new InvalidArgumentError(`missing loadConfig option "sources": ${expected}`);
  if (Array.isArray(sources) && sources.every(isImplementation)) return sources;
  throw new InvalidArgumentError(`invalid sources: ${expected}`);
}

/** Checks the shape and not a class, because the source may come from another copy of this package. */
const isImplementation = (source: ConfigSource | undefined): source is ConfigSource & SourceImplementation =>
  (source?.kind === "static" && "read" in source) || (source?.kind === "live" && "watch" in source);

/** A prefix source that covers the keys of releases would read them, and every instance's report, as settings. */
function checkOverlap(sources: readonly SourceImplementation[]): void {
  const live = sources.filter((source) => source.kind === "live");
  for (const { reserved, name } of live) {
    if (reserved === undefined) continue;
    const covering = live.find(({ location }) => location !== undefined && covers(location, reserved));
    if (covering === undefined) continue;
    throw new InvalidArgumentError(`invalid sources: ${covering.name} covers the keys of ${name}; use another name`);
  }
}

const covers = ({ client, range }: ClusterLocation, reserved: ReservedPrefix): boolean =>
  client === reserved.client && typeof range !== "string" && reserved.prefix.startsWith(range.prefix);
