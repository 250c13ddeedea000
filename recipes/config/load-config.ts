// The entry point of the configuration recipe.
import { InvalidArgumentError, type SchemaOutput, type StandardSchema } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { Config } from "./config.ts";
import type { ConfigOptions } from "./config-options.ts";
import type { ConfigSource } from "./config-sources.ts";

/**
 * Loads a configuration and keeps it up to date.
 *
 * If the stable release is invalid, the last valid release before it is used. Otherwise, if the cluster does not
 * respond in time or its values are invalid, the `lastGood` file is used until the cluster delivers a valid state.
 * Without that file, an unresponsive cluster is skipped if the other sources satisfy the schema. All fallbacks log a
 * warning and are visible in {@link Config.origin}.
 *
 * @throws {ConfigError} `CONFIG_INVALID` if there is no valid configuration to start with. `CONFIG_UNAVAILABLE` if a
 *   source cannot be read, if the cluster rejects the credentials or denies access, or if the cluster is needed and did
 *   not respond within `timeout`.
 *
 * @example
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
export async function loadConfig<S extends StandardSchema>(
  options: ConfigOptions<S>,
): Promise<Config<SchemaOutput<S>>> {
  checkOptions(
    options,
    ["schema", "sources", "lastGood", "secrets", "restartRequired", "apply", "logger", "signal", "timeout"],
    "loadConfig",
  );
  checkOverlap(options.sources);
  const config = new Config<SchemaOutput<S>>(options);
  try {
    await config.start(options);
  } catch (error) {
    await config.close();
    throw error;
  }
  return config;
}

/** A prefix source that covers the keys of releases would read them, and every instance's report, as settings. */
function checkOverlap(sources: readonly ConfigSource[]): void {
  const live = sources.filter((source) => source.kind === "live");
  for (const { reserved, name } of live) {
    const plain = live.find(({ location }) => {
      const { prefix } = Object(location?.range) as { readonly prefix?: string };
      return prefix !== undefined && location?.client === reserved?.client && reserved?.prefix.startsWith(prefix);
    });
    if (plain === undefined) continue;
    throw new InvalidArgumentError(`invalid sources: ${plain.name} covers the keys of ${name}; use another name`);
  }
}
