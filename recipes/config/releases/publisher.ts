// What all operations on the releases of one configuration share: access to its keys, its encryption keys, the author,
// and the form of results and errors.
import { hostname, userInfo } from "node:os";
import { raceAbort } from "../../../lib/async/abort.ts";
import { randomUuid } from "../../../lib/random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import { type CallOptions, type Client, QuorateError } from "../../../sdk/index.ts";
import { ConfigError, type ConfigIssue } from "../../config/config-error.ts";
import { waitForCluster } from "../../internal/waiting.ts";
import { contentOf, type Draft, validateDraft } from "./release-draft.ts";
import { ReleaseKeys, type StoredRelease } from "./release-layout.ts";
import { Keyring } from "./release-secrets.ts";
import { type DraftSnapshot, infoIn, type Snapshot, stableVersionOf } from "./release-snapshot.ts";
import { ReleaseStore } from "./release-store.ts";
import type { ConfigReleasesOptions, PublishResult, RolloutOptions } from "./release-types.ts";
import type { DraftContext } from "./release-validation.ts";

/** Completes the phrase "failed to ... NAME" in errors. */
export type Verb = "publish" | "widen" | "promote" | "roll back" | "decrypt" | "delete";

export class Publisher {
  readonly client: Client;
  readonly name: string;
  readonly keys: ReleaseKeys;
  readonly keyring: Keyring;
  readonly #author: string | undefined;
  /** Read at the start of each operation, because a certificate can be replaced. */
  #user: string | undefined;

  constructor(client: Client, name: string, options: ConfigReleasesOptions) {
    this.client = client;
    this.name = name;
    this.keys = new ReleaseKeys(name);
    this.keyring = new Keyring(client, name, options.encryptionKeys);
    this.#author = options.author;
  }

  get authorship(): Pick<StoredRelease, "author" | "user"> {
    return { author: this.#author ?? this.#user ?? defaultAuthor(), user: this.#user };
  }

  /** Runs `work` with a store that retries its requests until `timeout` elapses or `signal` aborts. */
  withStore<T>({ timeout, signal }: CallOptions, work: (store: ReleaseStore) => Promise<T>): Promise<T> {
    return waitForCluster(this.client, `configuration ${this.name}`, { timeout, signal }, async (deadline) => {
      this.#user = await raceAbort(this.client.readStatedUser(), deadline.signal);
      return work(new ReleaseStore(this.client, this.keys, deadline));
    });
  }

  draftContext(store: ReleaseStore, snapshot: DraftSnapshot): DraftContext {
    return { keyring: this.keyring, snapshot, deadline: store.deadline };
  }

  /** Throws if `draft` must not be stored, and returns the warnings about it. Force skips only the validation. */
  async checkDraft(
    verb: Verb,
    context: DraftContext,
    draft: Draft,
    isForced: boolean,
  ): Promise<readonly ConfigIssue[]> {
    if (isForced) {
      this.throwIfIssues(verb, draft.problems);
      return [];
    }
    const { objections, warnings } = await validateDraft(context, draft);
    this.throwIfIssues(verb, [...draft.problems, ...objections]);
    return warnings;
  }

  /** Returns `draft` as the release that follows `snapshot`. */
  newRelease(
    snapshot: Snapshot,
    draft: Draft,
    fields: Pick<StoredRelease, "message" | "previous" | "restores">,
  ): StoredRelease {
    return {
      id: randomUuid(this.client.random),
      version: snapshot.latest + 1,
      ...this.authorship,
      time: new Date(this.client.clock.wallMs()).toISOString(),
      ...contentOf(draft),
      ...fields,
    };
  }

  throwIfCanary(verb: Verb, { current: { canary } }: Snapshot): void {
    if (canary === undefined) return;
    const cause = `the canary of version ${canary.release.version} by ${publisherText(canary.release)} is in progress`;
    throw this.error("CONFLICT", verb, `${cause}; finish it or roll it back`);
  }

  throwIfIssues(verb: Verb, issues: readonly ConfigIssue[]): void {
    if (issues.length > 0) throw ConfigError.of(issues, `failed to ${verb} ${this.name}`);
  }

  /**
   * Throws if a release was published or promoted since `base`. A write that loses a race is retried, because the race
   * may have been with a harmless step of a rollout. It must not replace a release that its caller has never seen.
   */
  throwIfReplaced(verb: Verb, base: Base, snapshot: Snapshot): void {
    if (base.stableVersion !== stableVersionOf(snapshot)) {
      const { stable } = snapshot.current;
      const found = stable ? `${publisherText(stable)} published version ${stable.version}` : "there is no release";
      const cause = `expected version ${base.stableVersion}, but ${found}`;
      throw this.error("CONFLICT", verb, `${cause}; review the difference and retry`);
    }
    if (base.latest !== snapshot.latest) {
      throw this.error("CONFLICT", verb, `version ${snapshot.latest} was published concurrently`);
    }
  }

  error(code: "CONFLICT" | "FAILED_PRECONDITION" | "NOT_FOUND", verb: Verb, cause: string): QuorateError {
    return new QuorateError(code, `failed to ${verb} ${this.name}: ${cause}`);
  }
}

/** Names a publisher in a message, as it has stated itself. */
export const publisherText = ({ author, user = author }: Pick<StoredRelease, "author" | "user">): string =>
  user === author ? user : `${user} as ${author}`;

/** The versions that a change builds on. */
export interface Base {
  readonly stableVersion: number;
  readonly latest: number;
}

/** Spreads one `timeout` over the consecutive phases of a call, such as a write and the wait for its rollout. */
export class CallTimeout {
  readonly #clock: Clock;
  readonly #options: RolloutOptions;
  readonly #endMs: number | undefined;

  constructor({ client }: Publisher, options: RolloutOptions) {
    this.#clock = client.clock;
    this.#options = options;
    this.#endMs = options.timeout === undefined ? undefined : client.clock.nowMs() + toMs(options.timeout, "timeout");
  }

  /** Returns the options for the next phase. Without a `timeout`, each phase has its own default. */
  remaining(): RolloutOptions {
    const { signal, onProgress } = this.#options;
    if (this.#endMs === undefined) return { signal, onProgress };
    return { signal, onProgress, timeout: Math.max(0, Math.ceil(this.#endMs - this.#clock.nowMs())) };
  }
}

export const unprotectedWarning: ConfigIssue = {
  path: "",
  message:
    "this release is not rolled back if an instance rejects it, because the previous values have an old secret, " +
    "have a secret in plain text or are too large; check the status, or use `wait` (--wait)",
};

export const releasedResult = (version: number): PublishResult => ({
  state: "released",
  version,
  stableVersion: version,
});

export const canaryResult = (version: number, snapshot: Snapshot): PublishResult => ({
  state: "canary",
  version,
  stableVersion: stableVersionOf(snapshot),
});

export function unchangedResult(snapshot: Snapshot): PublishResult {
  const version = stableVersionOf(snapshot);
  return { state: "unchanged", version, stableVersion: version };
}

/** Reads from the history what has become of `version`. Another process may have decided that. */
export async function readResult(store: ReleaseStore, snapshot: Snapshot, version: number): Promise<PublishResult> {
  const { state, reason } = infoIn(snapshot, (await store.requireRelease(version)).info);
  const result = { state, version, stableVersion: stableVersionOf(snapshot) };
  return reason === undefined ? result : { ...result, reason };
}

function defaultAuthor(): string {
  try {
    return `${userInfo().username}@${hostname()}`;
  } catch {
    // Containers often run with a user ID that has no name.
    return hostname();
  }
}
