// The publisher's API for configuration releases. Each method checks its arguments, and hands the work to the module that
// implements it.

import { type CallOptions, type Client, InvalidArgumentError } from "../../../sdk/index.ts";
import { brand } from "../../../sdk/internal/copies.ts";
import { callOptionNames, checkChoice, checkOptions } from "../../../sdk/internal/options.ts";
import { checkSameVersion } from "../../../sdk/internal/same-version.ts";
import { checkPaths, requirePath } from "../../config/check-paths.ts";
import { type ConfigTree, isTree, pathText } from "../../config/config-tree.ts";
import { withOutcome } from "../../errors.ts";
import { checkClient } from "../../internal/check-client.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { CallTimeout, Publisher } from "./publisher.ts";
import {
  checkInteger,
  checkMessage,
  checkPublishOptions,
  checkSelector,
  checkWait,
  maxMessageLength,
  rolloutOptionNames,
} from "./release-arguments.ts";
import { promoteCanary, widenCanary } from "./release-canary.ts";
import { draftCopy } from "./release-copy.ts";
import { deleteConfig } from "./release-delete.ts";
import { compareConfigs, diffRelease } from "./release-diff.ts";
import { copyValues, draftValues } from "./release-draft.ts";
import { assignment, checkEdits, draftEdits, type Edit } from "./release-edits.ts";
import { publishRelease } from "./release-publish.ts";
import { readRelease, readSourceRelease } from "./release-read.ts";
import { rollBack } from "./release-rollback.ts";
import { followRollout, goalOf, widenAndFollow } from "./release-rollout.ts";
import { listIds, statusOf } from "./release-status.ts";
import type {
  CanarySelector,
  ConfigReleasesOptions,
  CopyOptions,
  DiffOptions,
  PublishOptions,
  PublishResult,
  Release,
  ReleaseDiff,
  ReleaseInfo,
  ReleaseStatus,
  RollbackOptions,
  RolloutOptions,
} from "./release-types.ts";
import { waitForReports } from "./release-watch.ts";

/**
 * Publishes and inspects the releases of one configuration. A release is an immutable set of values that the
 * {@link releaseSource} source applies as a whole. The object holds no resources.
 *
 * All calls retry while the cluster is unavailable. They reject with {@link TimeoutError} after `timeout`. An error's
 * `outcome` says whether a write may have been applied.
 *
 *
 * @example
 * const shop = new ConfigReleases(client, "releases/shop");
 * const result = await shop.publish({ timeoutMs: 250 }, { message: "fail faster", canary: { percent: 10 }, wait: true });
 * if (result.state === "rolledBack") console.error(result.reason);
 */
export class ConfigReleases {
  static {
    brand(ConfigReleases, "ConfigReleases");
  }

  /** Name of the configuration. Its keys are under `<name>/`. */
  readonly name: string;
  readonly #publisher: Publisher;

  /** @throws {InvalidArgumentError} The name is empty or ends in a slash, or an encryption key is malformed. */
  constructor(client: Client, name: string, options: ConfigReleasesOptions = {}) {
    checkClient(client);
    checkOptions(options, ["encryptionKeys", "author"], "ConfigReleases");
    this.name = name;
    this.#publisher = new Publisher(client, name, options);
    noteUse(client, "config-releases", name);
  }

  /** @internal Not private, because `diff` and `copy` of another copy of the package read it. */
  get publisher(): Publisher {
    return this.#publisher;
  }

  /**
   * Returns a release, or `undefined` if there is none with that version.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if a secret is to be decrypted and cannot be.
   */
  async get(
    options: CallOptions & {
      /** Default: the stable release. */
      readonly version?: number | undefined;
      /**
       * Returns secrets as `"***"` (default), as stored (`{ $jwe: "..." }`), or as plain text, which needs
       * `encryptionKeys`.
       */
      readonly secretFormat?: "masked" | "encrypted" | "decrypted" | undefined;
    } = {},
  ): Promise<Release | undefined> {
    checkOptions(options, [...callOptionNames, "version", "secretFormat"], "get");
    checkChoice(options.secretFormat, ["masked", "encrypted", "decrypted"], "secretFormat");
    checkInteger(options.version, "version", 0);
    return readRelease(this.#publisher, options);
  }

  /** Returns the retained releases, newest first. `limit` defaults to all of them. */
  async history(options: CallOptions & { readonly limit?: number | undefined } = {}): Promise<readonly ReleaseInfo[]> {
    checkOptions(options, [...callOptionNames, "limit"], "history");
    checkInteger(options.limit, "limit", 1);
    return this.#publisher.withStore(options, (store) => store.history(options.limit ?? 0));
  }

  /** Returns the stable release, the unfinished rollout and the state of each running instance. */
  async status(options: CallOptions = {}): Promise<ReleaseStatus> {
    checkOptions(options, callOptionNames, "status");
    return this.#publisher.withStore(options, async (store) => statusOf(this.name, await store.read()));
  }

  /**
   * Compares the stable release (`before`) with `to` (`after`). Writes nothing.
   *
   * - New values, or the version of a release, are also validated as {@link publish} would validate them.
   * - Another configuration is compared as it is, without validation. A path that is a secret in either is masked in
   *   both. Secrets that cannot be decrypted count as different, and are listed in `warnings`.
   * - Another configuration with the option `copy` yields what {@link copy} would publish, and validates that.
   *
   * @throws {QuorateError} `NOT_FOUND` if a release to compare does not exist.
   */
  async diff(to: ConfigTree | number | ConfigReleases, options: DiffOptions = {}): Promise<ReleaseDiff> {
    if (to instanceof ConfigReleases) return this.#diffWithOther(publisherOf(to), options);
    checkOptions(options, [...callOptionNames, "from", "secrets", "plainText", "restoreSecrets"], "diff");
    checkPaths(options, ["secrets", "plainText", "restoreSecrets"]);
    checkInteger(options.from, "from", 0);
    if (typeof to === "number") {
      checkInteger(to, "version", 1);
      return diffRelease(this.#publisher, to, options);
    }
    const values = copyValues(to);
    return diffRelease(this.#publisher, (context) => draftValues(context, values, options), options);
  }

  async #diffWithOther(other: Publisher, options: DiffOptions): Promise<ReleaseDiff> {
    const { copy } = options;
    const names = [...callOptionNames, "from", "version", "copy"];
    checkInteger(options.version, "version", 1);
    if (copy === undefined) {
      checkOptions(options, names, "diff");
      checkInteger(options.from, "from", 1);
      return compareConfigs(this.#publisher, other, options);
    }
    checkOptions(options, [...names, "secrets", "plainText", "restoreSecrets"], "diff");
    checkOptions(copy, ["overrides", "unset", "copySecrets"], "copy");
    checkInteger(options.from, "from", 0);
    const { secrets, plainText, restoreSecrets } = options;
    const content = { ...copy, secrets, plainText, restoreSecrets };
    checkPaths(content, ["secrets", "plainText", "restoreSecrets", "unset", "copySecrets"]);

    const timeout = new CallTimeout(this.#publisher, options);
    const source = await readSourceRelease(other, options.version, options);
    const rest = { from: options.from, ...timeout.remaining() };
    const diff = await diffRelease(this.#publisher, (context) => draftCopy(context, source, content), rest);
    return { ...diff, version: source.info.version };
  }

  /**
   * Publishes `values` as a new release, which replaces all values of the previous one. If they equal the stable
   * release, nothing is published. Secrets that `encryptionKeys` can decrypt are moved to the first key.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if a running application would reject the values, a secret cannot be
   *   encrypted, would be stored in plain text or would return to an old value, or the values exceed 256 KiB.
   * @throws {QuorateError} `CONFLICT` if another release was published first, or a canary is in progress.
   *   `FAILED_PRECONDITION` if `canary` selects no instance. `NOT_FOUND` if `create` is `false` and the configuration
   *   does not exist.
   */
  async publish(values: ConfigTree, options: PublishOptions = {}): Promise<PublishResult> {
    checkPublishOptions(options, "publish");
    const copy = copyValues(values);
    return publishRelease(this.#publisher, (context) => draftValues(context, copy, options), options);
  }

  /**
   * Publishes the stable release with the given values changed, like {@link publish}. The names in `values` are paths,
   * such as `db.port`, `servers.0` or `limits."a.example.com"`. Each value replaces the one at its path, and missing
   * parents are created.
   *
   * @throws {ConfigError} As `publish`, and if a path leads through a value that is no object, leads past the end of an
   *   array, or would create an object next to a key with dots, which suggests that quotes are missing.
   * @throws {QuorateError} As `publish`, `CONFLICT` if the rollout of the stable release is unfinished, and
   *   `FAILED_PRECONDITION` if the configuration was deleted and instances still run its values.
   *
   * @example
   * await new ConfigReleases(client, "releases/shop").set({ "db.poolSize": 20 }, { wait: true });
   */
  async set(values: { readonly [path: string]: unknown }, options: PublishOptions = {}): Promise<PublishResult> {
    checkPublishOptions(options, "set");
    if (!isTree(values)) throw new InvalidArgumentError("invalid values: expected a plain object");
    const edits = Object.entries(values).map(([text, value]) => assignment(requirePath(text), value));
    return this.#edit("Set", edits, options);
  }

  /**
   * Publishes the stable release without the values at `paths`, like {@link set}.
   *
   * @throws {ConfigError} As `publish`, and if a path has no value or is an element of an array.
   * @throws {QuorateError} As `set`.
   */
  async unset(paths: readonly string[], options: PublishOptions = {}): Promise<PublishResult> {
    checkPublishOptions(options, "unset");
    checkPaths({ paths }, ["paths"]);
    const removals = paths.map((path): Edit => [requirePath(path), undefined]);
    return this.#edit("Unset", removals, options);
  }

  #edit(verb: string, edits: readonly Edit[], options: PublishOptions): Promise<PublishResult> {
    checkEdits(edits);
    const message =
      options.message ?? `${verb} ${listIds(edits.map(([path]) => pathText(path)))}`.slice(0, maxMessageLength);
    const publisher = this.#publisher;
    return publishRelease(publisher, (context) => draftEdits(publisher, context, edits, options), {
      ...options,
      message,
    });
  }

  /**
   * Publishes a release of `other`, which may be in another namespace or cluster, like {@link publish}. At every path
   * that is a secret in either configuration, this one keeps its own value, unless `overrides` or `copySecrets` covers
   * the path.
   *
   * @throws {ConfigError} As `publish`, and if there is no secret to keep, a secret to copy cannot be decrypted, or,
   *   without `force`, an override looks misspelled or the release has not completed its rollout in `other`.
   * @throws {QuorateError} As `publish`, and `NOT_FOUND` if `other` does not have the release.
   *
   * @example
   * const staging = new ConfigReleases(client, "staging/releases/shop");
   * const production = new ConfigReleases(client, "production/releases/shop");
   * await production.copy(staging, { overrides: { db: { host: "db.production" } }, wait: true });
   */
  async copy(other: ConfigReleases, options: CopyOptions = {}): Promise<PublishResult> {
    if (!(other instanceof ConfigReleases)) {
      throw new InvalidArgumentError("invalid configuration to copy: expected a ConfigReleases");
    }
    checkPublishOptions(options, "copy", ["version", "overrides", "unset", "copySecrets"]);
    checkPaths(options, ["unset", "copySecrets"]);
    checkInteger(options.version, "version", 1);

    const timeout = new CallTimeout(this.#publisher, options);
    const source = await readSourceRelease(publisherOf(other), options.version, options);
    const message = options.message ?? `Copy version ${source.info.version} of ${source.keyring.absoluteName}`;
    const rest = { ...options, ...timeout.remaining(), message };
    return publishRelease(this.#publisher, (context) => draftCopy(context, source, options), rest);
  }

  /**
   * Releases the canary to the instances that `selector` selects too. A `percent` includes the present canaries, and
   * no instance loses the canary. Every present canary must have applied the release.
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` if there is no canary, `selector` selects no instance or has a lower
   *   `percent` than before, or, without `wait`, the canary has failed or has not been applied yet.
   * @throws {ConfigError} `CONFIG_INVALID`, without `wait`, if an application that has started since would reject it.
   *
   * @example
   * const shop = new ConfigReleases(client, "releases/shop");
   * await shop.publish({ timeoutMs: 250 }, { canary: { percent: 10 } });
   * await shop.widen({ percent: 50 }, { wait: true });
   */
  async widen(
    selector: CanarySelector,
    options: RolloutOptions & {
      /** The canary's version. The call fails if another one is in progress. Default: any. */
      readonly version?: number | undefined;
      /**
       * Waits until the present canaries have run the release for its bake time, widens it, and then waits like
       * {@link PublishOptions.wait}. Default: `false`, which widens at once.
       */
      readonly wait?: boolean | undefined;
      /** See {@link PublishOptions.autoPromote}. */
      readonly autoPromote?: boolean | undefined;
    } = {},
  ): Promise<PublishResult> {
    checkOptions(options, [...rolloutOptionNames, "version", "wait", "autoPromote"], "widen");
    checkSelector(selector);
    checkWait(options);
    checkInteger(options.version, "version", 1);
    if (!options.wait) return widenCanary(this.#publisher, selector, options);
    return widenAndFollow(this.#publisher, selector, goalOf(options), options).catch(withOutcome("unknown"));
  }

  /**
   * Releases the canary to all instances. Every canary must have applied it, but its bake time need not have elapsed.
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` if there is no canary, or it has failed or has not been applied yet.
   * @throws {ConfigError} `CONFIG_INVALID` if an application that has started since would reject it.
   */
  async promote(
    options: RolloutOptions & {
      /** The canary's version. The call fails if another one is in progress. Default: any. */
      readonly version?: number | undefined;
      /** Promotes even if canaries have failed or not reported, or validation fails. Default: `false`. */
      readonly force?: boolean | undefined;
      /** Waits until all instances have applied the release, and rolls it back if one fails. Default: `false`. */
      readonly wait?: boolean | undefined;
    } = {},
  ): Promise<PublishResult> {
    checkOptions(options, [...rolloutOptionNames, "version", "force", "wait"], "promote");
    checkWait(options);
    checkInteger(options.version, "version", 1);
    const timeout = new CallTimeout(this.#publisher, options);
    const result = await promoteCanary(this.#publisher, options);
    if (!options.wait) return result;
    return followRollout(this.#publisher, result.version, { kind: "promote" }, timeout.remaining()).catch(
      withOutcome("applied"),
    );
  }

  /**
   * Withdraws the canary. Without one, publishes the values of an earlier release as a new release; repeated calls go
   * further back. If the newest release has just been rolled back without a publisher, the call only records that.
   *
   * @throws {QuorateError} `NOT_FOUND` if there is no earlier release, or `to` is not in the history.
   *   `FAILED_PRECONDITION` if `to` was itself rolled back.
   * @throws {ConfigError} `CONFIG_INVALID` if a running application would reject the earlier values, if a secret has
   *   changed since and is in neither `keepSecrets` nor `restoreSecrets`, or if they have a secret in plain text and
   *   there are no `encryptionKeys` to encrypt it.
   */
  async rollback(options: RollbackOptions = {}): Promise<PublishResult> {
    const pathNames = ["plainText", "keepSecrets", "restoreSecrets"] as const;
    const names = [...rolloutOptionNames, ...pathNames, "to", "version", "message", "force", "wait"];
    checkOptions(options, names, "rollback");
    checkPaths(options, pathNames);
    checkWait(options);
    checkMessage(options.message);
    checkInteger(options.to, "to", 1);
    const timeout = new CallTimeout(this.#publisher, options);
    const result = await rollBack(this.#publisher, options);
    if (!options.wait) return result;
    return waitForReports(this.#publisher, timeout.remaining(), result).catch(withOutcome("applied"));
  }

  /**
   * Runs the unfinished rollout to its end, whichever process started it. A canary is promoted once every canary
   * instance has run it for the bake time. It is rolled back if one rejects it, turns unhealthy or disappears without
   * shutting down. The call then waits for the other instances, and rolls back if one rejects the release or turns
   * unhealthy, or if all of them crash. Concurrent calls are safe.
   *
   * There is no default timeout. A canary that has not passed within `timeout` is rolled back; after promotion, the
   * call rejects with {@link TimeoutError} instead. Aborting `signal` leaves the rollout unfinished.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if the values to restore have a secret in plain text and there are no
   *   `encryptionKeys` to encrypt it. The rollout stays unfinished.
   */
  async finish(options: RolloutOptions = {}): Promise<PublishResult> {
    checkOptions(options, rolloutOptionNames, "finish");
    return followRollout(this.#publisher, undefined, { kind: "promote" }, options).catch(withOutcome("unknown"));
  }

  /**
   * Deletes the configuration with its history and the values of its secrets, in one transaction. This cannot be undone.
   * The paths of the secrets stay, so that a later release encrypts them too. So do other keys under `<name>/`.
   *
   * @throws {QuorateError} `NOT_FOUND` if it does not exist. `FAILED_PRECONDITION` if an instance is running.
   *   `CONFLICT` if a release was published concurrently.
   */
  async delete(
    options: CallOptions & {
      /** Deletes it although instances are running. They keep their values, unless their source has `required: false`. Default: `false`. */
      readonly force?: boolean | undefined;
    } = {},
  ): Promise<void> {
    checkOptions(options, [...callOptionNames, "force"], "delete");
    return deleteConfig(this.#publisher, options.force === true, options);
  }
}

function publisherOf(other: ConfigReleases): Publisher {
  checkSameVersion(other, "configuration");
  return other.publisher;
}
