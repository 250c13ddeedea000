// The publisher's API for configuration releases.

import { hostname, userInfo } from "node:os";
import { isDeepStrictEqual } from "node:util";
import { type CallOptions, type Client, InvalidArgumentError, QuorateError, TimeoutError } from "../../../sdk/index.ts";
import type { Clock } from "../../../sdk/internal/clock.ts";
import { brand } from "../../../sdk/internal/copies.ts";
import { callOptionNames, checkChoice, checkOptions } from "../../../sdk/internal/options.ts";
import { randomUuid } from "../../../sdk/internal/random.ts";
import { checkSameVersion } from "../../../sdk/internal/same-version.ts";
import { toMs } from "../../../sdk/internal.ts";
import { waitForCluster } from "../../internal/waiting.ts";
import { ConfigError, type ConfigIssue } from "../config-error.ts";
import { type ConfigTree, maskSecrets, pathText } from "../config-tree.ts";
import { findMoved, reveal } from "./known-secrets.ts";
import { compareReleases, defectOf, draftCopy, type SourceRelease } from "./release-copy.ts";
import {
  contentOf,
  copyValues,
  type Draft,
  differencesOf,
  draftStored,
  draftUndo,
  draftValues,
  isUnchanged,
  secretsOf,
  selectEarlier,
  validateDraft,
} from "./release-draft.ts";
import { checkEdits, draftEdits, type Edit } from "./release-edits.ts";
import { type Canary, type EarlierRelease, ReleaseKeys, type StoredRelease } from "./release-layout.ts";
import { encryptedPaths, Keyring } from "./release-secrets.ts";
import { audienceOf, checkSelector, listIds, statusOf } from "./release-status.ts";
import { ReleaseStore, type Snapshot } from "./release-store.ts";
import type {
  CanarySelector,
  CompareOptions,
  ConfigReleasesOptions,
  CopyOptions,
  DiffOptions,
  EnvironmentDiff,
  FinishOptions,
  GetReleaseOptions,
  PromoteOptions,
  PublishOptions,
  PublishResult,
  Release,
  ReleaseDiff,
  ReleaseInfo,
  ReleaseStatus,
  RollbackOptions,
  WidenOptions,
} from "./release-types.ts";
import { type DraftContext, validateValues } from "./release-validation.ts";
import { waitForReports, watchStatus } from "./release-watch.ts";

const finishNames = [...callOptionNames, "onProgress"];
const publishNames = [
  ...finishNames,
  ...["message", "baseVersion", "secrets", "plainText", "canary", "bakeTime", "wait", "force", "create", "maxHistory"],
];
const copyNames = ["sourceVersion", "overrides", "copySecrets"];
const defaultCanaryBakeTime = "15s";
const historyLimit = 1000;
const maxMessageLength = 4096;
/** Time for rolling back a canary after the caller's timeout. */
const withdrawTimeout = "5s";
/** What the rollback of the first release restores. */
const nothing: EarlierRelease = { version: 0, values: {}, previous: 0 };

/** Drafts a release from the snapshot that its transaction compares. It runs again after a lost race. */
type Drafter = (context: DraftContext) => Promise<Draft>;

/**
 * Publishes and inspects the releases of one configuration. A release is an immutable set of values that the
 * {@link releaseSource} source applies as a whole. The object holds no resources.
 *
 * All calls retry while the cluster is unavailable. They reject with {@link TimeoutError} after `timeout`, or with
 * {@link IndeterminateError} if a write may have been applied.
 *
 * @example
 * const shop = new ConfigReleases(client, "releases/shop");
 * const result = await shop.publish({ timeoutMs: 250 }, { message: "fail faster", canary: { percent: 10 }, wait: true });
 * if (result.outcome === "rolledBack") console.error(result.reason);
 */
export class ConfigReleases {
  static {
    brand(ConfigReleases, "ConfigReleases");
  }

  /** Name of the configuration. Its keys are under `<name>/`. */
  readonly name: string;
  readonly #client: Client;
  readonly #keys: ReleaseKeys;
  readonly #keyring: Keyring;
  readonly #author: string | undefined;

  /** @throws {InvalidArgumentError} The name is empty or ends in a slash, or a key is malformed. */
  constructor(client: Client, name: string, options: ConfigReleasesOptions = {}) {
    checkOptions(options, ["keys", "author"], "ConfigReleases");
    this.name = name;
    this.#client = client;
    this.#keys = new ReleaseKeys(name);
    this.#keyring = new Keyring(client, name, options.keys);
    this.#author = options.author;
  }

  /**
   * Returns a release, or `undefined` if there is none with that version.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if a secret is to be decrypted and cannot be.
   */
  async get(options: GetReleaseOptions = {}): Promise<Release | undefined> {
    checkOptions(options, [...callOptionNames, "version", "secrets"], "get");
    checkChoice(options.secrets, ["masked", "encrypted", "decrypted"], "secrets");
    checkInteger(options.version, "version", 0);
    return this.#run(options, async (store) => {
      const snapshot = await store.read({ forDraft: true });
      const { stable } = snapshot.current;
      const found = await store.release(options.version ?? stable?.version ?? 0);
      if (found === undefined) return undefined;
      const { values } = found.release;
      const base = { ...found.info, secrets: encryptedPaths(values).map(pathText) };
      if (options.secrets === "encrypted") return { ...base, values };
      if (options.secrets !== "decrypted") {
        return { ...base, values: maskSecrets(values, secretsOf(snapshot, [values])) as ConfigTree };
      }
      const { tree, locked, problems } = await this.#keyring.decrypt(values);
      const issues = [...locked, ...problems].map(({ path, message }) => ({ path: pathText(path), message }));
      this.#throwIfAny("decrypt", issues);
      return { ...base, values: tree };
    });
  }

  /**
   * Compares new values, or the release with the version `to`, with the stable release, and validates them as
   * {@link publish} would. Writes nothing.
   *
   * @throws {QuorateError} `CONFLICT` if a version is not in the history.
   */
  async diff(to: ConfigTree | number, options: DiffOptions = {}): Promise<ReleaseDiff> {
    checkOptions(options, [...callOptionNames, "from", "secrets", "plainText"], "diff");
    if (typeof to === "number") return this.#diff(checkInteger(to, "version", 1), options);
    const copy = copyValues(to);
    return this.#diff((context) => draftValues(context, copy, options), options);
  }

  async #diff(target: Drafter | number, options: DiffOptions): Promise<ReleaseDiff> {
    checkPaths(options);
    checkInteger(options.from, "from", 0);
    return this.#run(options, async (store) => {
      const snapshot = await store.read({ forDraft: true });
      const { stable } = snapshot.current;
      const baseVersion = options.from ?? stable?.version ?? 0;
      const before = baseVersion === 0 ? {} : (await store.requireRelease(baseVersion)).release.values;
      const stored = typeof target === "number" ? (await store.requireRelease(target)).release.values : undefined;
      const context = this.#contextOf(store, snapshot);
      const draft = await (typeof target === "number" ? draftStored(context, stored!, options) : target(context));
      const { objections, warnings } = await validateDraft(context, draft);
      const after = stored ?? draft.values;
      // The diff must mask a secret that the old release has in plain text, even if the new one stores it at another
      // path.
      const moved = findMoved(before, after, draft.secrets).map(({ path }) => path);
      for (const path of [...encryptedPaths(before), ...moved]) draft.hidden.add(path);
      return {
        baseVersion,
        differences: differencesOf(before, after, draft.hidden),
        issues: [...draft.problems, ...objections],
        ...(warnings.length > 0 && { warnings }),
      };
    });
  }

  /**
   * Publishes `values` as a new release, which replaces all values of the previous one. If they equal the stable
   * release, nothing is published. Secrets that `keys` can decrypt are moved to the first key.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if a running application would reject the values, a secret cannot be
   *   encrypted or would be stored in plain text, or the values exceed 256 KiB.
   * @throws {QuorateError} `CONFLICT` if another release was published first, a canary is in progress, `canary`
   *   selects no instance, or `create` is `false` and the configuration does not exist.
   */
  async publish(values: ConfigTree, options: PublishOptions = {}): Promise<PublishResult> {
    checkOptions(options, publishNames, "publish");
    const copy = copyValues(values);
    return this.#publish(options, (context) => draftValues(context, copy, options));
  }

  /**
   * Publishes the stable release with the given values changed, like {@link publish}. The keys of `values` are paths,
   * such as `db.port` or `servers.0`. Each value replaces the one at its path, and missing parents are created.
   *
   * @throws {ConfigError} As `publish`, and if a path leads through a value that is no object, or past the end of an
   *   array.
   * @throws {QuorateError} As `publish`, and `CONFLICT` if the rollout of the stable release is unfinished.
   *
   * @example
   * await new ConfigReleases(client, "releases/shop").set({ "db.poolSize": 20 }, { wait: true });
   */
  async set(values: { readonly [path: string]: unknown }, options: PublishOptions = {}): Promise<PublishResult> {
    checkOptions(options, publishNames, "set");
    const copy = copyValues(values);
    const missing = Object.keys(values).find((path) => !Object.hasOwn(copy, path));
    if (missing !== undefined) throw new InvalidArgumentError(`invalid value at ${missing}: expected a JSON value`);
    return this.#edit("Set", Object.entries(copy), options);
  }

  /**
   * Publishes the stable release without the values at `paths`, like {@link set}.
   *
   * @throws {ConfigError} As `publish`, and if a path has no value or is an element of an array.
   * @throws {QuorateError} As `set`.
   */
  async unset(paths: readonly string[], options: PublishOptions = {}): Promise<PublishResult> {
    checkOptions(options, publishNames, "unset");
    checkPaths({ paths }, ["paths"]);
    return this.#edit(
      "Unset",
      paths.map((path) => [path, undefined]),
      options,
    );
  }

  #edit(verb: string, edits: readonly Edit[], options: PublishOptions): Promise<PublishResult> {
    checkEdits(edits);
    const message = options.message ?? `${verb} ${listIds(edits.map(([path]) => path))}`.slice(0, maxMessageLength);
    return this.#publish({ ...options, message }, async (context) => {
      const { snapshot } = context;
      const draft = await draftEdits(context, edits, options);
      // The new release would inherit values that may still fail, and would prevent their rollback.
      const { rollout } = snapshot.current;
      if (rollout === undefined || isUnchanged(snapshot, draft)) return draft;
      throw this.#conflict("publish", `the rollout of version ${rollout.version} is in progress; finish it and retry`);
    });
  }

  /**
   * Publishes a release of `source`, which may be in another namespace or cluster, like {@link publish}. At every path
   * that is a secret in either configuration, this one keeps its own value, unless `overrides` or `copySecrets` covers
   * the path.
   *
   * @throws {ConfigError} As `publish`, and if there is no secret to keep, a secret to copy cannot be decrypted, or,
   *   without `force`, the release has not completed its rollout in `source`.
   * @throws {QuorateError} As `publish`, and `CONFLICT` if `source` does not have the release.
   *
   * @example
   * const staging = new ConfigReleases(client, "staging/releases/shop");
   * const production = new ConfigReleases(client, "production/releases/shop");
   * await production.copy(staging, { overrides: { db: { host: "db.production" } }, wait: true });
   */
  async copy(source: ConfigReleases, options: CopyOptions & PublishOptions = {}): Promise<PublishResult> {
    checkOptions(options, [...publishNames, ...copyNames], "copy");
    const remaining = countDown(this.#client.clock, options);
    const from = await ConfigReleases.#readSource(source, options);
    const message = options.message ?? `Copy version ${from.info.version} of ${from.keyring.absoluteName}`;
    return this.#publish({ ...options, ...remaining(), message }, (context) => draftCopy(context, from, options));
  }

  /**
   * Returns what {@link copy} would change, and why it would be rejected. Writes nothing. To copy exactly that, pass
   * `baseVersion` and `sourceVersion` of the result to `copy`.
   *
   * @throws {QuorateError} `CONFLICT` if `source` does not have the release.
   */
  async previewCopy(
    source: ConfigReleases,
    options: CopyOptions & Omit<DiffOptions, "from"> = {},
  ): Promise<EnvironmentDiff> {
    checkOptions(options, [...callOptionNames, ...copyNames, "secrets", "plainText"], "previewCopy");
    const remaining = countDown(this.#client.clock, options);
    const from = await ConfigReleases.#readSource(source, options);
    const diff = await this.#diff((context) => draftCopy(context, from, options), { ...options, ...remaining() });
    return { ...diff, sourceVersion: from.info.version };
  }

  /**
   * Compares the stable release (`before`) with a release of `source` (`after`), without validating either. A path that
   * is a secret in either configuration is masked in both. Secrets that cannot be decrypted count as different, and are
   * listed in `warnings`.
   *
   * @throws {QuorateError} `CONFLICT` if either configuration does not have the release.
   */
  async compare(source: ConfigReleases, options: CompareOptions = {}): Promise<EnvironmentDiff> {
    checkOptions(options, [...callOptionNames, "from", "sourceVersion"], "compare");
    const [before, after] = await Promise.all([
      ConfigReleases.#readSource(this, { ...options, sourceVersion: checkInteger(options.from, "from", 1) }),
      ConfigReleases.#readSource(source, options),
    ]);
    const versions = { baseVersion: before.info.version, sourceVersion: after.info.version };
    return { ...versions, issues: [], ...(await compareReleases(before, after)) };
  }

  static async #readSource(source: ConfigReleases, options: CopyOptions & CallOptions): Promise<SourceRelease> {
    if (!(source instanceof ConfigReleases))
      throw new InvalidArgumentError("invalid source: expected a ConfigReleases");
    checkSameVersion(source, "source");
    return source.readAsSource(options);
  }

  /** @internal Not private, because the caller may belong to another copy of the package. */
  async readAsSource(options: CopyOptions & CallOptions): Promise<SourceRelease> {
    checkInteger(options.sourceVersion, "sourceVersion", 1);
    return this.#run(options, async (store) => {
      const snapshot = await store.read({ forDraft: true });
      const version = options.sourceVersion ?? snapshot.current.stable?.version;
      const keyring = this.#keyring;
      if (version === undefined) {
        throw new QuorateError(
          "CONFLICT",
          `failed to read ${keyring.absoluteName}: it has no stable release; publish or copy one first`,
        );
      }
      const { release, info } = await store.requireRelease(version);
      const [{ values }, known] = [release, await reveal(keyring, snapshot.secrets)];
      // An earlier release may have, in plain text, what has since become a secret at another path.
      const secrets = secretsOf(snapshot, [values]);
      for (const { path } of findMoved(values, snapshot.current.stable?.values ?? {}, known)) secrets.add(path);
      return { keyring, info, defect: defectOf(snapshot, info), values, secrets, known };
    });
  }

  async #publish(options: PublishOptions, drafter: Drafter): Promise<PublishResult> {
    const { canary: selector, message = "", force: isForced = false } = options;
    if (selector !== undefined) checkSelector(selector);
    const wait = checkWait(options.wait);
    checkInteger(options.maxHistory, "maxHistory", 2, historyLimit);
    checkMessage(message);
    checkPaths(options);
    const bakeTimeMs = toMs(options.bakeTime ?? (selector === undefined ? 0 : defaultCanaryBakeTime), "bakeTime");
    const remaining = countDown(this.#client.clock, options);
    let isUnfinished = true;
    let warnings: readonly ConfigIssue[] = [];
    let result = await this.#change("publish", options, async (store, snapshot) => {
      const { current, reports } = snapshot;
      const previous = current.stable?.version ?? 0;
      if (options.create === false && snapshot.latest === 0 && snapshot.schemas.size === 0) {
        const remedy = "check the name, or create it with `create` (--create)";
        throw this.#conflict("publish", `it has no release, and no application has registered for it; ${remedy}`);
      }
      this.#throwIfCanary("publish", snapshot);
      const context = this.#contextOf(store, snapshot);
      const draft = await drafter(context);
      warnings = await this.#check("publish", context, draft, isForced);
      const maxHistory = options.maxHistory ?? current.maxHistory;
      const isSame = isUnchanged(snapshot, draft) && maxHistory === current.maxHistory;
      // A repeated call finds its values already stable, but their rollout may be unfinished.
      isUnfinished = !isSame || current.rollout !== undefined;
      if (isSame) return resultOf("unchanged", previous, previous);
      const release = this.#newRelease(snapshot, { ...contentOf(draft), message, previous });
      const { version } = release;
      const rollout = wait || selector !== undefined ? { version, bakeTimeMs } : undefined;
      const releases = selectEarlier(snapshot, draft, previous);
      const canary = selector && {
        ...{ release, isForced, ...audienceOf(selector, reports, version) },
        earlierVersions: releases.map((earlier) => earlier.version),
      };
      const change = canary ? { canary } : { stable: release, earlier: { of: version, releases } };
      if (!(await store.add(snapshot, { ...current, maxHistory, rollout, ...change }, release, draft.record)))
        return undefined;
      return resultOf(canary ? "canary" : "released", version, canary ? previous : version);
    });
    if (wait && isUnfinished) result = await this.#finish(result.version, remaining(), wait);
    else if (wait) result = await waitForReports(this.#client, this.#keys, remaining(), result);
    return warnings.length > 0 ? { ...result, warnings } : result;
  }

  /** Returns the retained releases, newest first. `limit` defaults to all of them. */
  async history(options: { readonly limit?: number | undefined } & CallOptions = {}): Promise<readonly ReleaseInfo[]> {
    checkOptions(options, [...callOptionNames, "limit"], "history");
    checkInteger(options.limit, "limit", 1);
    return this.#run(options, (store) => store.history(options.limit ?? 0));
  }

  /** Returns the stable release, the unfinished rollout and the state of each running instance. */
  async status(options: CallOptions = {}): Promise<ReleaseStatus> {
    checkOptions(options, callOptionNames, "status");
    return this.#run(options, async (store) => statusOf(this.name, await store.read()));
  }

  /**
   * Releases the canary to the instances that `selector` selects too. A `percent` includes the present canaries, and
   * no instance loses the canary. Every present canary must have applied the release.
   *
   * @throws {QuorateError} `CONFLICT` if there is no canary, `selector` selects no instance or has a lower `percent`
   *   than before, or, without `wait`, the canary has failed or has not been applied yet.
   * @throws {ConfigError} `CONFIG_INVALID`, without `wait`, if an application that has started since would reject it.
   *
   * @example
   * const shop = new ConfigReleases(client, "releases/shop");
   * await shop.publish({ timeoutMs: 250 }, { canary: { percent: 10 } });
   * await shop.widen({ percent: 50 }, { wait: true });
   */
  async widen(selector: CanarySelector, options: WidenOptions = {}): Promise<PublishResult> {
    checkOptions(options, [...finishNames, "version", "wait"], "widen");
    checkSelector(selector);
    const wait = checkWait(options.wait);
    const remaining = countDown(this.#client.clock, options);
    let version = checkInteger(options.version, "version", 1);
    let result = await this.#run(options, async (store) => {
      for (;;) {
        const snapshot = await store.read({ forDraft: true });
        const { canary } = snapshot.current;
        version ??= canary?.release.version;
        if (canary === undefined || canary.release.version !== version) throw this.#noCanary("widen", version);
        const wider = widenedBy(selector, snapshot);
        // With `wait`, this only checks the arguments. Without a change, a response was lost or the call is repeated.
        if (wait || wider === undefined) return canaryResultOf(snapshot);
        await this.#checkCanary("widen", store, snapshot);
        if (await store.widen(snapshot, wider)) return canaryResultOf(snapshot);
      }
    });
    if (!wait) return result;
    result = await this.#finish(version, remaining(), selector);
    return result.outcome === "canary" ? this.#finish(version, remaining(), wait) : result;
  }

  /**
   * Releases the canary to all instances. Every canary must have applied it, but its bake time need not have elapsed.
   *
   * @throws {QuorateError} `CONFLICT` if there is no canary, or it has failed or has not been applied yet.
   * @throws {ConfigError} `CONFIG_INVALID` if an application that has started since would reject it.
   */
  async promote(options: PromoteOptions = {}): Promise<PublishResult> {
    checkOptions(options, [...finishNames, "version", "force", "wait"], "promote");
    const { force: isForced = false, wait: isAwaited = false } = options;
    const remaining = countDown(this.#client.clock, options);
    let { version } = options;
    const result = await this.#run(options, async (store) => {
      for (let isRetry = false; ; isRetry = true) {
        const snapshot = await store.read({ forDraft: true });
        const release = snapshot.current.canary?.release;
        version ??= release?.version;
        if (release === undefined || release.version !== version) {
          const outcome = isRetry ? await outcomeOf(store, snapshot, version!) : undefined;
          if (outcome?.outcome === "released") return outcome;
          throw this.#noCanary("promote", version);
        }
        if (!isForced) await this.#checkCanary("promote", store, snapshot);
        if (await store.promote(snapshot, { isForced, isAwaited })) return resultOf("released", version, version);
      }
    });
    return isAwaited ? this.#finish(result.version, remaining()) : result;
  }

  /**
   * Withdraws the canary. Without one, publishes the values of an earlier release as a new release; repeated calls go
   * further back.
   *
   * @throws {QuorateError} `CONFLICT` if there is no earlier release, or `to` was itself rolled back.
   * @throws {ConfigError} `CONFIG_INVALID` if a running application would reject the earlier values, or if they have a
   *   secret in plain text and there are no `keys` to encrypt it.
   */
  async rollback(options: RollbackOptions = {}): Promise<PublishResult> {
    const names = ["to", "version", "message", "baseVersion", "plainText", "force", "wait"];
    checkOptions(options, [...finishNames, ...names], "rollback");
    checkPaths(options);
    checkInteger(options.to, "to", 1);
    const reason = checkMessage(options.message || `requested by ${this.#author ?? defaultAuthor()}`);
    const remaining = countDown(this.#client.clock, options);
    /** The canary that this call is withdrawing. A retry must not go on to roll back the stable release. */
    let withdrawing: number | undefined;
    const result = await this.#change("roll back", options, async (store, snapshot) => {
      const { stable, canary } = snapshot.current;
      if (withdrawing !== undefined && canary === undefined) return outcomeOf(store, snapshot, withdrawing);
      if (options.version !== undefined && options.version !== (canary?.release ?? stable)?.version) {
        throw this.#conflict("roll back", `version ${options.version} is no longer the newest release in effect`);
      }
      if (canary !== undefined && options.to === undefined) {
        if (options.plainText?.length) throw this.#conflict("roll back", "withdrawing a canary takes no `plainText`");
        withdrawing = canary.release.version;
        return this.#undo(store, snapshot, reason);
      }
      this.#throwIfCanary("roll back", snapshot);
      const to = options.to ?? stable?.previous ?? 0;
      if (to === 0) throw this.#conflict("roll back", "there is no earlier release");
      if (to === stable?.version) return resultOf("unchanged", to, to);
      const { release, info } = await store.requireRelease(to);
      if (info.state === "rolledBack" && !options.force) {
        throw this.#conflict(
          "roll back",
          `version ${to} was itself rolled back (${info.reason}); use force to restore it`,
        );
      }
      const context = this.#contextOf(store, snapshot);
      const draft = await draftStored(context, release.values, options);
      await this.#check("roll back", context, draft, options.force ?? false);
      return this.#restore(store, snapshot, release, draft, reason);
    });
    return options.wait ? waitForReports(this.#client, this.#keys, remaining(), result) : result;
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
   * @throws {ConfigError} `CONFIG_INVALID` if the values to restore have a secret in plain text and there are no `keys`
   *   to encrypt it. The rollout stays unfinished.
   */
  async finish(options: FinishOptions = {}): Promise<PublishResult> {
    checkOptions(options, finishNames, "finish");
    return this.#finish(undefined, options);
  }

  /**
   * Finishes the rollout of the version `given`, or else whichever is in progress. A canary that passes is promoted if
   * `goal` is `true`, and widened if it is a selector. With `"verdicts"`, the call returns once the canaries have applied it.
   */
  async #finish(
    given: number | undefined,
    options: FinishOptions,
    goal: true | "verdicts" | CanarySelector = true,
  ): Promise<PublishResult> {
    let version = given;
    /** Returns the result if the rollout has ended. */
    const ended = (store: ReleaseStore, snapshot: Snapshot) => {
      const { rollout, stable } = snapshot.current;
      version ??= rollout?.version;
      if (version === undefined) return resultOf("unchanged", stable?.version ?? 0, stable?.version ?? 0);
      return rollout?.version === version ? undefined : outcomeOf(store, snapshot, version);
    };
    const step = async (store: ReleaseStore, snapshot: Snapshot, { rollout, instances }: ReleaseStatus) => {
      const result = ended(store, snapshot);
      if (result !== undefined || rollout === undefined) return result;
      // After a write, or a lost race for one, the watch triggers the next step.
      if (rollout.verdict === "failed") await this.#undo(store, snapshot, rollout.reason);
      else if (rollout.stage === "canary" && goal === "verdicts") {
        if (instances.some(({ isCanary, state }) => isCanary && state === "pending")) return undefined;
        return canaryResultOf(snapshot);
      } else if (rollout.stage === "canary" && typeof goal === "object" && widenedBy(goal, snapshot) === undefined) {
        return canaryResultOf(snapshot);
      } else if (rollout.verdict === "pending") return undefined;
      else if (rollout.stage === "all") await store.complete(snapshot);
      else {
        const issues = await this.#objectionsToCanary(store, await store.read({ forDraft: true }));
        if (issues.length > 0) await this.#undo(store, snapshot, ConfigError.of(issues).message);
        else if (typeof goal !== "object") await store.promote(snapshot, { isForced: false, isAwaited: true });
        else if (await store.widen(snapshot, widenedBy(goal, snapshot)!)) return canaryResultOf(snapshot);
      }
      return undefined;
    };
    try {
      return await watchStatus(this.#client, this.#keys, options, step);
    } catch (error) {
      if (!(error instanceof TimeoutError)) throw error;
      return this.#run({ timeout: withdrawTimeout, signal: options.signal }, async (store) => {
        for (;;) {
          const snapshot = await store.read();
          const result = ended(store, snapshot);
          if (result !== undefined) return result;
          if (snapshot.current.canary === undefined) throw error;
          await this.#undo(store, snapshot, error.message);
        }
      });
    }
  }

  /** Withdraws the canary, or else restores the previous release unvalidated. Returns `undefined` on a lost race. */
  async #undo(store: ReleaseStore, snapshot: Snapshot, reason: string): Promise<PublishResult | undefined> {
    const { canary, stable } = snapshot.current;
    if (canary !== undefined) {
      const isDone = await store.withdrawCanary(snapshot, reason);
      return isDone ? resultOf("rolledBack", canary.release.version, stable?.version ?? 0, reason) : undefined;
    }
    const complete = await store.read({ forDraft: true });
    if (complete.revision !== snapshot.revision) return undefined;
    const previous = stable?.previous ? (await store.requireRelease(stable.previous)).release : nothing;
    const { draft, unreadable } = await draftUndo(this.#contextOf(store, complete), previous.values);
    if (draft.problems.length > 0) {
      const subject = `failed to roll back ${this.name}, so version ${stable?.version} is still stable (${reason})`;
      throw ConfigError.of(draft.problems, subject);
    }
    const remedy = `deploy the key, or roll back to version ${previous.version} with \`plainText\` (--plain-text)`;
    const note = `; some instances cannot decrypt ${unreadable.join(", ")} in the restored values either; ${remedy}`;
    return this.#restore(store, complete, previous, draft, unreadable.length > 0 ? reason + note : reason);
  }

  async #restore(
    store: ReleaseStore,
    snapshot: Snapshot,
    { version: restores, previous }: EarlierRelease,
    draft: Draft,
    reason: string,
  ): Promise<PublishResult | undefined> {
    const { current } = snapshot;
    const stable = this.#newRelease(snapshot, { ...contentOf(draft), previous, restores, message: reason });
    const earlier = { of: stable.version, releases: selectEarlier(snapshot, draft, previous) };
    const next = { ...current, stable, earlier, rollout: undefined };
    const isDone = await store.add(snapshot, next, stable, draft.record, reason);
    return isDone ? resultOf("rolledBack", current.stable?.version ?? 0, stable.version, reason) : undefined;
  }

  /** Throws if `draft` must not be stored, and returns the warnings about it. */
  async #check(verb: string, context: DraftContext, draft: Draft, isForced: boolean): Promise<readonly ConfigIssue[]> {
    const { objections = [], warnings = [] } = isForced ? {} : await validateDraft(context, draft);
    this.#throwIfAny(verb, [...draft.problems, ...objections]);
    return warnings;
  }

  /** Throws unless the canary may reach more instances. */
  async #checkCanary(verb: string, store: ReleaseStore, snapshot: Snapshot): Promise<void> {
    const { rollout, instances } = statusOf(this.name, snapshot);
    if (rollout?.verdict === "failed") throw this.#conflict(verb, `${rollout.reason}; roll it back`);
    const pending = instances.filter(({ isCanary, state }) => isCanary && state === "pending").map(({ id }) => id);
    if (pending.length > 0) throw this.#conflict(verb, `the canary has not been applied by ${listIds(pending)}`);
    if (!instances.some(({ isCanary }) => isCanary)) throw this.#conflict(verb, "no instance runs the canary");
    this.#throwIfAny(verb, await this.#objectionsToCanary(store, snapshot));
  }

  /** Validates the canary again, because other versions of the application may have started since it was published. */
  async #objectionsToCanary(store: ReleaseStore, snapshot: Snapshot): Promise<readonly ConfigIssue[]> {
    const { canary } = snapshot.current;
    if (canary === undefined || canary.isForced) return [];
    const { values } = canary.release;
    const { tree } = await this.#keyring.decrypt(values);
    return (await validateValues(this.#contextOf(store, snapshot), values, tree, secretsOf(snapshot, []))).objections;
  }

  #contextOf({ deadline }: ReleaseStore, snapshot: Snapshot): DraftContext {
    return { keyring: this.#keyring, snapshot, deadline };
  }

  #newRelease(snapshot: Snapshot, content: Omit<StoredRelease, "id" | "version" | "author" | "time">): StoredRelease {
    const author = this.#author ?? defaultAuthor();
    return {
      id: randomUuid(this.#client.random),
      version: snapshot.latest + 1,
      author,
      time: new Date(this.#client.clock.wallMs()).toISOString(),
      ...content,
    };
  }

  /** Runs `attempt` until it returns a result, as long as no other release is published or promoted. */
  #change(
    verb: string,
    options: Pick<PublishOptions, "timeout" | "signal" | "baseVersion" | "canary">,
    attempt: (store: ReleaseStore, snapshot: Snapshot) => Promise<PublishResult | undefined>,
  ): Promise<PublishResult> {
    let baseVersion = checkInteger(options.baseVersion, "baseVersion", 0);
    let latest: number | undefined;
    return this.#run(options, async (store) => {
      for (;;) {
        const snapshot = await store.read({ forDraft: true, mayOmitReports: options.canary === undefined });
        const { stable } = snapshot.current;
        baseVersion ??= stable?.version ?? 0;
        latest ??= snapshot.latest;
        if (baseVersion !== (stable?.version ?? 0)) {
          const found =
            stable === undefined ? "there is no release" : `${stable.author} published version ${stable.version}`;
          throw this.#conflict(verb, `expected version ${baseVersion}, but ${found}; review the difference and retry`);
        }
        if (latest !== snapshot.latest)
          throw this.#conflict(verb, `version ${snapshot.latest} was published concurrently`);
        const result = await attempt(store, snapshot);
        if (result !== undefined) return result;
      }
    });
  }

  #run<T>({ timeout, signal }: CallOptions, work: (store: ReleaseStore) => Promise<T>): Promise<T> {
    return waitForCluster(this.#client, `configuration ${this.name}`, { timeout, signal }, (deadline) =>
      work(new ReleaseStore(this.#client, this.#keys, deadline)),
    );
  }

  #throwIfCanary(verb: string, { current: { canary } }: Snapshot): void {
    if (canary === undefined) return;
    const { version, author } = canary.release;
    throw this.#conflict(
      verb,
      `the canary of version ${version} by ${author} is in progress; finish it or roll it back`,
    );
  }

  #throwIfAny(verb: string, issues: readonly ConfigIssue[]): void {
    if (issues.length > 0) throw ConfigError.of(issues, `failed to ${verb} ${this.name}`);
  }

  #noCanary(verb: string, version: number | undefined): QuorateError {
    return this.#conflict(verb, `no canary${version ? ` of version ${version}` : ""} is in progress`);
  }

  #conflict(verb: string, cause: string): QuorateError {
    return new QuorateError("CONFLICT", `failed to ${verb} ${this.name}: ${cause}`);
  }
}

const resultOf = (
  outcome: PublishResult["outcome"],
  version: number,
  stableVersion: number,
  reason?: string,
): PublishResult => ({
  outcome,
  version,
  stableVersion,
  ...(reason !== undefined && { reason }),
});

const canaryResultOf = ({ current }: Snapshot): PublishResult =>
  resultOf("canary", current.canary!.release.version, current.stable?.version ?? 0);

/** Returns the canary of `snapshot` with the instances of `selector`, or `undefined` if that changes nothing. */
function widenedBy(selector: CanarySelector, { current, reports }: Snapshot): Canary | undefined {
  const canary = current.canary!;
  const wider = { ...canary, ...audienceOf(selector, reports, canary.release.version, canary) };
  return isDeepStrictEqual(wider, canary) ? undefined : wider;
}

/** Returns how the rollout of `version` has ended. */
async function outcomeOf(store: ReleaseStore, { current }: Snapshot, version: number): Promise<PublishResult> {
  const { state, reason } = (await store.requireRelease(version)).info;
  return resultOf(state, version, current.stable?.version ?? 0, reason);
}

/** Returns a function that gives the options for the next phase of a call, with the rest of its timeout. */
function countDown(clock: Clock, { timeout, signal, onProgress }: FinishOptions): () => FinishOptions {
  const endMs = timeout === undefined ? undefined : clock.nowMs() + toMs(timeout, "timeout");
  const remainingMs = (end: number): number => Math.max(0, Math.ceil(end - clock.nowMs()));
  return () => ({ signal, onProgress, timeout: endMs === undefined ? undefined : remainingMs(endMs) });
}

function checkInteger<T extends number | undefined>(value: T, name: string, min: number, max = 2 ** 32): T {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return value;
  throw new InvalidArgumentError(`invalid ${name}: expected an integer from ${min} to ${max}, got ${value}`);
}

function checkWait(wait: PublishOptions["wait"] = false): boolean | "verdicts" {
  if (typeof wait !== "boolean") checkChoice(wait, ["verdicts"], "wait");
  return wait;
}

function checkPaths(options: object, names = ["secrets", "plainText", "copySecrets"]): void {
  for (const name of names) {
    const paths: unknown = Reflect.get(options, name) ?? [];
    if (Array.isArray(paths) && paths.every((path) => typeof path === "string")) continue;
    throw new InvalidArgumentError(`invalid ${name}: expected an array of paths`);
  }
}

function checkMessage(message: string): string {
  if (typeof message === "string" && message.length <= maxMessageLength) return message;
  throw new InvalidArgumentError(`invalid message: expected a string of at most ${maxMessageLength} characters`);
}

function defaultAuthor(): string {
  try {
    return `${userInfo().username}@${hostname()}`;
  } catch {
    // Containers often run with a user ID that has no name.
    return hostname();
  }
}
