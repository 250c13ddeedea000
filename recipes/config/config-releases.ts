// The publisher's API for configuration releases.
import { hostname, userInfo } from "node:os";
import { type Client, InvalidArgumentError } from "../../sdk/index.ts";
import type { Clock } from "../../sdk/internal/clock.ts";
import { callOptionNames, checkChoice, checkOptions } from "../../sdk/internal/options.ts";
import { randomUuid } from "../../sdk/internal/random.ts";
import { toMs } from "../../sdk/internal.ts";
import { RecipeError, WaitTimeoutError } from "../errors.ts";
import { type WaitOptions, waitForCluster } from "../internal/waiting.ts";
import { ConfigError, type ConfigIssue } from "./config-error.ts";
import { type ConfigTree, maskSecrets, pathText } from "./config-tree.ts";
import { findMoved } from "./known-secrets.ts";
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
import { type EarlierRelease, ReleaseKeys, type StoredRelease } from "./release-layout.ts";
import { encryptedPaths, Keyring } from "./release-secrets.ts";
import { checkSelector, listIds, selectCanaries, statusOf } from "./release-status.ts";
import { ReleaseStore, type Snapshot } from "./release-store.ts";
import type {
  ConfigReleasesOptions,
  DiffOptions,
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
} from "./release-types.ts";
import { type DraftContext, validateValues } from "./release-validation.ts";
import { waitForReports, watchStatus } from "./release-watch.ts";

const finishNames = [...callOptionNames, "onProgress"];
const defaultCanaryBakeTime = "15s";
const historyLimit = 1000;
const maxMessageLength = 4096;
/** Time for rolling back a canary after the caller's timeout. */
const withdrawTimeout = "5s";
/** What the rollback of the first release restores. */
const nothing: EarlierRelease = { version: 0, values: {}, previous: 0 };

/**
 * Publishes and inspects the releases of one configuration. A release is an immutable set of values that the
 * {@link releaseSource} source applies as a whole. The object holds no resources.
 *
 * All calls retry while the cluster is unavailable. They reject with {@link WaitTimeoutError} after `timeout`, or with
 * {@link UnconfirmedError} if a write may have been applied.
 *
 * @example
 * const shop = new ConfigReleases(client, "releases/shop");
 * const result = await shop.publish({ timeoutMs: 250 }, { message: "fail faster", canary: { percent: 10 }, wait: true });
 * if (result.outcome === "rolledBack") console.error(result.reason);
 */
export class ConfigReleases {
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
   * @throws {RecipeError} `CONFLICT` if a version is not in the history.
   */
  async diff(to: ConfigTree | number, options: DiffOptions = {}): Promise<ReleaseDiff> {
    checkOptions(options, [...callOptionNames, "from", "secrets", "plainText"], "diff");
    checkPaths(options);
    checkInteger(options.from, "from", 0);
    const target = typeof to === "number" ? checkInteger(to, "version", 1) : copyValues(to);
    return this.#run(options, async (store) => {
      const snapshot = await store.read({ forDraft: true });
      const { stable } = snapshot.current;
      const baseVersion = options.from ?? stable?.version ?? 0;
      const before = baseVersion === 0 ? {} : (await store.requireRelease(baseVersion)).release.values;
      const stored = typeof target === "number" ? (await store.requireRelease(target)).release.values : undefined;
      const context = this.#contextOf(store, snapshot);
      const draft = await (stored === undefined
        ? draftValues(context, target as ConfigTree, options)
        : draftStored(context, stored, options));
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
   * @throws {RecipeError} `CONFLICT` if another release was published first, a canary is in progress, `canary`
   *   selects no instance, or `create` is `false` and the configuration does not exist.
   */
  async publish(values: ConfigTree, options: PublishOptions = {}): Promise<PublishResult> {
    const names = ["message", "baseVersion", "secrets", "plainText", "canary", "bakeTime", "wait", "force", "create"];
    checkOptions(options, [...finishNames, ...names, "maxHistory"], "publish");
    const { canary: selector, message = "", wait = false, force: isForced = false } = options;
    if (selector !== undefined) checkSelector(selector);
    if (typeof wait !== "boolean") checkChoice(wait, ["verdicts"], "wait");
    checkInteger(options.maxHistory, "maxHistory", 2, historyLimit);
    checkMessage(message);
    checkPaths(options);
    const bakeTimeMs = toMs(options.bakeTime ?? (selector === undefined ? 0 : defaultCanaryBakeTime), "bakeTime");
    const copy = copyValues(values);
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
      const draft = await draftValues(context, copy, options);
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
        ...{ release, selector, isForced, instances: selectCanaries(selector, reports, version) },
        earlierVersions: releases.map((earlier) => earlier.version),
      };
      const change = canary ? { canary } : { stable: release, earlier: { of: version, releases } };
      if (!(await store.add(snapshot, { ...current, maxHistory, rollout, ...change }, release, draft.record)))
        return undefined;
      return resultOf(canary ? "canary" : "released", version, canary ? previous : version);
    });
    if (wait && isUnfinished) result = await this.#finish(result.version, remaining(), wait === true);
    else if (wait) result = await waitForReports(this.#client, this.#keys, remaining(), result);
    return warnings.length > 0 ? { ...result, warnings } : result;
  }

  /** Returns the retained releases, newest first. `limit` defaults to all of them. */
  async history(options: { readonly limit?: number | undefined } & WaitOptions = {}): Promise<readonly ReleaseInfo[]> {
    checkOptions(options, [...callOptionNames, "limit"], "history");
    checkInteger(options.limit, "limit", 1);
    return this.#run(options, (store) => store.history(options.limit ?? 0));
  }

  /** Returns the stable release, the unfinished rollout and the state of each running instance. */
  async status(options: WaitOptions = {}): Promise<ReleaseStatus> {
    checkOptions(options, callOptionNames, "status");
    return this.#run(options, async (store) => statusOf(this.name, await store.read()));
  }

  /**
   * Releases the canary to all instances. Every canary must have applied it, but its bake time need not have elapsed.
   *
   * @throws {RecipeError} `CONFLICT` if there is no canary, or it has failed or has not been applied yet.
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
          throw this.#conflict("promote", `no canary${version ? ` of version ${version}` : ""} is in progress`);
        }
        if (!isForced) await this.#checkPromotion(store, snapshot);
        if (await store.promote(snapshot, { isForced, isAwaited })) return resultOf("released", version, version);
      }
    });
    return isAwaited ? this.#finish(result.version, remaining()) : result;
  }

  /**
   * Withdraws the canary. Without one, publishes the values of an earlier release as a new release; repeated calls go
   * further back.
   *
   * @throws {RecipeError} `CONFLICT` if there is no earlier release, or `to` was itself rolled back.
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
   * call rejects with {@link WaitTimeoutError} instead. Aborting `signal` leaves the rollout unfinished.
   *
   * @throws {ConfigError} `CONFIG_INVALID` if the values to restore have a secret in plain text and there are no `keys`
   *   to encrypt it. The rollout stays unfinished.
   */
  async finish(options: FinishOptions = {}): Promise<PublishResult> {
    checkOptions(options, finishNames, "finish");
    return this.#finish(undefined, options);
  }

  /** Finishes the rollout of the version `given`, or else whichever is in progress. */
  async #finish(given: number | undefined, options: FinishOptions, mayPromote = true): Promise<PublishResult> {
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
      else if (rollout.stage === "canary" && !mayPromote) {
        if (instances.some(({ isCanary, state }) => isCanary && state === "pending")) return undefined;
        return resultOf("canary", rollout.release.version, snapshot.current.stable?.version ?? 0);
      } else if (rollout.verdict === "pending") return undefined;
      else if (rollout.stage === "all") await store.complete(snapshot);
      else {
        const issues = await this.#objectionsToCanary(store, await store.read({ forDraft: true }));
        if (issues.length > 0) await this.#undo(store, snapshot, ConfigError.of(issues).message);
        else await store.promote(snapshot, { isForced: false, isAwaited: true });
      }
      return undefined;
    };
    try {
      return await watchStatus(this.#client, this.#keys, options, step);
    } catch (error) {
      if (!(error instanceof WaitTimeoutError)) throw error;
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

  async #checkPromotion(store: ReleaseStore, snapshot: Snapshot): Promise<void> {
    const { rollout, instances } = statusOf(this.name, snapshot);
    if (rollout?.verdict === "failed") throw this.#conflict("promote", `${rollout.reason}; roll it back`);
    const pending = instances.filter(({ isCanary, state }) => isCanary && state === "pending").map(({ id }) => id);
    if (pending.length > 0) throw this.#conflict("promote", `the canary has not been applied by ${listIds(pending)}`);
    this.#throwIfAny("promote", await this.#objectionsToCanary(store, snapshot));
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

  #run<T>({ timeout, signal }: WaitOptions, work: (store: ReleaseStore) => Promise<T>): Promise<T> {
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

  #conflict(verb: string, cause: string): RecipeError {
    return new RecipeError("CONFLICT", `failed to ${verb} ${this.name}: ${cause}`);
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

function checkPaths({ secrets = [], plainText = [] }: Pick<PublishOptions, "secrets" | "plainText">): void {
  for (const [name, paths] of Object.entries({ secrets, plainText })) {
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
