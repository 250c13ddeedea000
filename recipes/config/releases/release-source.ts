// The source that follows releases.

import { hostname } from "node:os";
import { isDeepStrictEqual } from "node:util";
import { maxJsonDepth } from "../../../lib/text/json-fields.ts";
import { bytesCodec, type Client, InvalidArgumentError, QuorateError } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import type { Config } from "../../config/config.ts";
import {
  asConfigSource,
  type ConfigSource,
  type ConfigSourceOptions,
  type ConfigSourceState,
  type FollowOptions,
  type LiveConfigSource,
  type LiveFeed,
  type StartupCandidate,
} from "../../config/config-sources.ts";
import {
  type ConfigTree,
  exceedsDepth,
  findPaths,
  isTree,
  valueAt,
  withRestoredSecrets,
} from "../../config/config-tree.ts";
import { configChannel } from "../../diagnostics.ts";
import { checkClient } from "../../internal/check-client.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { suggestCommand } from "../../internal/suggest-command.ts";
import { connectionError } from "../../internal/waiting.ts";
import type { HealthCheck } from "../../registry/registration/health-probe.ts";
import { type SessionInit, sessionsOf } from "../../session/session-source.ts";
import { ReleaseFeed } from "./release-feed.ts";
import {
  type Current,
  codecs,
  type EarlierRelease,
  earlierOf,
  emptyCurrent,
  ReleaseKeys,
  releaseFor,
  revocableVersion,
  versionKey,
  withoutFailed,
} from "./release-layout.ts";
import { Reporter } from "./release-reporter.ts";
import { encryptedPaths, isEncrypted, Keyring } from "./release-secrets.ts";

/** Options of {@link releaseSource}. */
export interface ReleaseSourceOptions extends ConfigSourceOptions {
  /** Identifies this instance in the status and in canary selectors. Default: `<hostname>-<pid>`. */
  readonly instance?: string | undefined;
  /**
   * Labels by which canaries can be selected, such as `{ zone: "a" }`. An instance that starts during such a canary
   * receives it too. Default: none.
   */
  readonly labels?: { readonly [name: string]: string } | undefined;
  /**
   * Decrypt the secrets of a release, which is rejected if they cannot. Default: the comma-separated keys in the
   * environment variable `QUORATECTL_ENCRYPTION_KEYS`, or none.
   */
  readonly encryptionKeys?: readonly string[] | undefined;
  /**
   * A periodic health check. A rollout waits until it passes with the new release, and is rolled back if the instance
   * turns unhealthy. The first check runs once the instance has registered. Default: none.
   */
  readonly check?: HealthCheck | undefined;
  /**
   * The JSON Schema (2020-12) that publishers validate releases against. Default: exported from the `schema` of
   * `loadConfig`, if it implements Standard JSON Schema.
   */
  readonly jsonSchema?: object | undefined;
  /**
   * If `false`, the instance writes nothing: publishers do not see it, and it is never a canary. Of `<name>/reports/`, it
   * then only reads `verdicts/`. Default: `true`.
   */
  readonly report?: boolean | undefined;
  /**
   * If the instance rejects the stable release at startup, it starts from the last earlier release that it accepts. With
   * `false`, it fails to start, unless it has a `lastGood` file. Default: `true`.
   */
  readonly allowEarlierRelease?: boolean | undefined;
  /** The session of the instance's report. Default: the client's default session. */
  readonly session?: SessionInit | undefined;
}

/**
 * A source that follows the releases that {@link ConfigReleases} publishes under `name`. It is empty before the first
 * release and after a deletion, which is an error by default; see {@link ConfigSourceOptions.required}. The instance
 * registers its schema, and reports whether it has applied each release.
 *
 * Its role needs read permission on `<name>/current`, and read and write permission on `<name>/reports/`.
 *
 * @throws {InvalidArgumentError} The name or an option is invalid.
 *
 *
 * @example
 * const schema = z.object({ port: z.number() });
 * await new ConfigReleases(client, "releases/shop").publish({ port: 8080 });
 * const config = await loadConfig({ schema, sources: [releaseSource(client, "releases/shop")] });
 */
export function releaseSource(client: Client, name: string, options: ReleaseSourceOptions = {}): ConfigSource {
  checkClient(client);
  noteUse(client, "config", name);
  checkOptions(
    options,
    [
      "instance",
      "labels",
      "encryptionKeys",
      "check",
      "jsonSchema",
      "report",
      "allowEarlierRelease",
      "session",
      "required",
    ],
    "releaseSource",
  );
  const { instance: id = `${hostname()}-${process.pid}`, labels = {}, check, jsonSchema, report = true } = options;
  if (typeof id !== "string" || id === "")
    throw new InvalidArgumentError("invalid instance: expected a non-empty string");
  if (!isTree(labels) || Object.values(labels).some((value) => typeof value !== "string")) {
    throw new InvalidArgumentError("invalid labels: expected an object of strings");
  }
  // The record that holds the schema adds a level.
  if (exceedsDepth(jsonSchema, maxJsonDepth - 1)) {
    throw new InvalidArgumentError(`invalid jsonSchema: expected fewer than ${maxJsonDepth} levels of nesting`);
  }
  const sessions = sessionsOf(client, options.session);
  const keys = new ReleaseKeys(name);
  const keyring = new Keyring(client, name, options.encryptionKeys);

  const decode = async (version: number, values: ConfigTree, revision: bigint): Promise<ConfigSourceState> => {
    const secrets = encryptedPaths(values);
    const state = { tree: values, problems: [], revision, release: { name, version }, cached: { version, values } };
    if (secrets.length === 0) return state;
    const { tree, locked, problems } = await keyring.decrypt(values);
    return { ...state, tree, secrets, problems: [...locked, ...problems] };
  };

  const releaseOf = (current: Current) => (report ? releaseFor(current, id) : current.stable);

  const stateOf = async (current: Current, revision: bigint): Promise<ConfigSourceState> => {
    const stable = await decode(current.stable?.version ?? 0, current.stable?.values ?? {}, revision);
    const own = releaseOf(current);
    const canary = own && own !== current.stable ? await decode(own.version, own.values, revision) : undefined;
    // Running instances have kept the last valid release, so a new instance should start with it too.
    async function* startupCandidates(signal: AbortSignal | undefined): AsyncIterable<StartupCandidate> {
      // No later release repairs a missing key, so an instance that publishers cannot see would stay behind unnoticed.
      if (options.allowEarlierRelease === false || (!report && stable.problems.length > 0)) return;
      for await (const { version, values } of earlierReleases(client, keys, current, signal)) {
        yield toCandidate(source.name, await decode(version, values, revision), (canary ?? stable).tree);
      }
    }
    return canary === undefined ? { ...stable, startupCandidates } : { ...canary, fallback: stable, startupCandidates };
  };

  /** Ignores a canary, because this instance could neither join it nor learn that it has failed. */
  const readSurvivor = async (signal: AbortSignal): Promise<ConfigSourceState | undefined> => {
    const batch = await client.survivorSnapshot(keys.current, { codec: codecs.current, signal });
    const [event] = batch?.events ?? [];
    let current = event?.type === "put" ? event.kv.value : emptyCurrent;
    if (batch === undefined || current === undefined) return undefined;
    if (current.canary !== undefined) current = withoutFailed(current);
    for (let version = revocableVersion(current); version !== undefined; version = revocableVersion(current)) {
      const failure = await client.survivorSnapshot(keys.failure(version), { codec: bytesCodec, signal });
      if (failure === undefined) return undefined;
      if (failure.events.length === 0) break;
      current = withoutFailed(current);
    }
    return stateOf(current, batch.revision);
  };

  const identity = report ? { id, labels, keyIds: keyring.ids, check, jsonSchema } : undefined;
  const watch = (listener: FollowOptions): LiveFeed => {
    const reporter = identity && new Reporter(client, keys, sessions, identity);
    return new ReleaseFeed({ client, keys, reporter, releaseOf, stateOf }, listener);
  };

  const source: LiveConfigSource = {
    kind: "live",
    timing: client,
    name: `releases ${name}`,
    required: options.required ?? true,
    fillHint: `publish a setting with \`${suggestCommand(client, "config set --create", name, "NAME=VALUE")}\``,
    lastError: () => connectionError(client),
    isLeaderless: () => client.leaderProblem !== undefined,
    readSurvivor,
    watch,
    restore: ({ version, values }, revision) => decode(Number(version), isTree(values) ? values : {}, revision),
    reserved: { client, prefix: keys.prefix },
    namespace: client.namespace,
  };
  return asConfigSource(source);
}

/** Returns the version in `config.current` of each {@link releaseSource}, by name; 0 if nothing has been published. */
export function releaseVersions<T>(config: Config<T>): { readonly [name: string]: number } {
  const releases = config.statesInEffect.flatMap((state) => state?.release ?? []);
  return Object.fromEntries(releases.map(({ name, version }) => [name, version]));
}

const toCandidate = (source: string, earlier: ConfigSourceState, rejected: ConfigTree): StartupCandidate => ({
  ...earlier,
  onApplied(error, secrets, warn) {
    const { version } = earlier.release!;
    const old = findPaths(earlier.tree, (_, path) => secrets.has(path)).filter(
      (path) => !isDeepStrictEqual(valueAt(earlier.tree, path), valueAt(rejected, path)),
    );
    configChannel.publish({ event: "earlier-release", revision: earlier.revision, paths: [] });
    const text = `rejected the stable release, starting with version ${version} of ${source}: ${error.message}`;
    warn(withRestoredSecrets(text, old));
    return { kind: "earlierRelease", source, version, error };
  },
});

/** Each one is validated and may be applied, which delays the startup. */
const maxEarlierAttempts = 20;

/**
 * Yields the releases that successive rollbacks would restore. `current` holds the last few, and the others are read
 * from the history if the role permits that.
 */
async function* earlierReleases(
  client: Client,
  keys: ReleaseKeys,
  current: Current,
  signal: AbortSignal | undefined,
): AsyncIterable<EarlierRelease> {
  const held = earlierOf(current);
  const secrets = encryptedPaths(current.stable?.values);
  const read = async (version: number): Promise<EarlierRelease | undefined> => {
    try {
      return (await client.kv.get(versionKey(keys.releases, version), { codec: codecs.release, signal }))?.value;
    } catch (error) {
      // The caller reports why the stable release was rejected, which matters more than a history that is out of reach.
      if (error instanceof QuorateError && !signal?.aborted) return undefined;
      throw error;
    }
  };
  let wanted = current.stable?.previous ?? 0;
  for (let attempt = 0; wanted > 0 && attempt < maxEarlierAttempts; attempt++) {
    const nearest = held.find(({ version }) => version <= wanted);
    const release = nearest?.version === wanted ? nearest : ((await read(wanted)) ?? nearest);
    if (release === undefined) return;
    // A release from before a secret was encrypted would put it into the `lastGood` file in plain text.
    const found = secrets.map((path) => valueAt(release.values, path));
    if (found.every((value) => value === undefined || isEncrypted(value))) yield release;
    wanted = release.previous;
  }
}
