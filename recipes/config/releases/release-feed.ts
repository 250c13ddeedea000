// Watches the keys from which an instance derives its release: `current`, and the failure key of a release that may
// still be rolled back.
import type { Client, WatchBatch } from "../../../sdk/index.ts";
import type { ConfigSourceState, FollowOptions, LiveFeed, SourceOutcome } from "../../config/config-sources.ts";
import { withRestoredSecrets } from "../../config/config-tree.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import { FailureWatch } from "./failure-watch.ts";
import {
  type Current,
  codecs,
  emptyCurrent,
  format,
  type ReleaseKeys,
  revocableVersion,
  type StoredRelease,
  withoutFailed,
} from "./release-layout.ts";
import type { Reporter } from "./release-reporter.ts";

interface FeedOptions {
  readonly client: Client;
  readonly keys: ReleaseKeys;
  readonly reporter: Reporter | undefined;
  /** Returns the release that this instance should run. */
  readonly releaseOf: (current: Current) => StoredRelease | undefined;
  readonly stateOf: (current: Current, revision: bigint) => Promise<ConfigSourceState>;
}

/** A state of the key `current`. */
interface Received {
  /** `undefined` if the key is malformed. */
  readonly current: Current | undefined;
  /** 0 if the key is missing. */
  readonly modRevision: bigint;
  readonly revision: bigint;
  /** One for each release that successive failures would roll back, newest first. */
  readonly failures: readonly FailureWatch[];
}

export class ReleaseFeed implements LiveFeed {
  readonly #options: FeedOptions;
  readonly #onUpdate: FollowOptions["onUpdate"];
  readonly #watch: ListWatch<Current | undefined>;
  readonly #closing = new AbortController();
  #received: Received | undefined;

  constructor(options: FeedOptions, { onUpdate, onEnd, ...listener }: FollowOptions) {
    const { client, keys, reporter } = options;
    this.#options = options;
    this.#onUpdate = onUpdate;
    this.#watch = new ListWatch(client, {
      range: keys.current,
      codec: codecs.current,
      onBatch: (batch) => this.#onBatch(batch),
      ...listener,
      onEnd() {
        reporter?.stop();
        onEnd();
      },
    });
  }

  staleForMs(): number {
    return Math.max(...this.#watches.map((watch) => watch.staleForMs()));
  }

  get #watches(): readonly (ListWatch<Current | undefined> | FailureWatch)[] {
    return [this.#watch, ...(this.#received?.failures ?? [])];
  }

  /** Startup waits for the report, so that publishers know the instance's schema once the application runs. */
  onOutcome(outcome: SourceOutcome): Promise<void> | undefined {
    return this.#options.reporter?.report(outcome);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#watches.map((watch) => watch.close()));
    await this.#watch.done;
    await this.#options.reporter?.close();
  }

  async #onBatch({ events, revision, isFullState }: WatchBatch<Current | undefined>): Promise<void> {
    // Only the latest state matters. An earlier one may hold a canary that has since been rolled back.
    const last = events.at(-1);
    if (last === undefined && !isFullState) return;
    const { value, modRevision } = last?.type === "put" ? last.kv : { value: emptyCurrent, modRevision: 0n };
    const { reporter } = this.#options;
    const mayJoin = reporter !== undefined && value?.canary !== undefined;
    const current = mayJoin ? await reporter.join(value, modRevision, this.#closing.signal) : value;
    if (this.#closing.signal.aborted) return;

    const replaced = this.#received?.failures ?? [];
    const failures = current === undefined ? [] : this.#watchFailures(current, modRevision);
    this.#received = { current, modRevision, revision, failures };
    await Promise.all(replaced.map((watch) => watch.close()));
    // A new release is applied at once. One that the instance finds at startup may have failed long ago.
    if (isFullState) await Promise.all(failures.map(({ first }) => first));
    this.#deliver(this.#received);
  }

  #watchFailures(current: Current, modRevision: bigint): FailureWatch[] {
    const { client, keys, releaseOf } = this.#options;
    const version = revocableVersion(current);
    if (version === undefined || version !== releaseOf(current)?.version) return [];
    const isReplaced = async (): Promise<boolean> => {
      const [found] = await client.kv.keys(keys.current, { signal: this.#closing.signal });
      return found?.modRevision !== modRevision;
    };
    const watch: FailureWatch = new FailureWatch(client, keys.failure(version), isReplaced, async () => {
      // The release before this one may have failed too.
      await Promise.all(this.#received?.failures.map(({ first }) => first) ?? []);
      if (this.#received?.failures.includes(watch)) this.#deliver(this.#received);
    });
    return [watch, ...this.#watchFailures(withoutFailed(current), modRevision)];
  }

  #deliver(received: Received): void {
    const read = async () => [await this.#stateOf(received)];
    if (!this.#closing.signal.aborted) this.#onUpdate({ read, staleForMs: this.#watch.holdStaleness() });
  }

  async #stateOf({ current: stored, modRevision, revision, failures }: Received): Promise<ConfigSourceState> {
    const { keys, reporter, stateOf } = this.#options;
    if (stored === undefined) {
      return {
        tree: {},
        problems: [{ path: [], message: `${keys.current} is not in the format ${format}` }],
        revision,
      };
    }
    const { reason, error } = failures[0] ?? {};
    let current = stored;
    for (const failure of failures) {
      if (failure.reason === undefined) break;
      current = withoutFailed(current);
    }
    const state = await stateOf(current, revision);
    reporter?.receive(current, modRevision);
    if (reason !== undefined) {
      const effect =
        current.stable === undefined ? "no release is left" : `version ${current.stable.version} is stable`;
      const text = `version ${revocableVersion(stored)} of ${keys.name} was rolled back: ${reason}; ${effect}`;
      return { ...state, warning: withRestoredSecrets(text, stored.undo?.oldSecrets ?? []) };
    }
    if (error === undefined) return state;
    const effect = "this instance does not notice a rollback until a publisher records it";
    return { ...state, warning: `failed to read ${keys.verdicts}: ${error.message}; ${effect}` };
  }
}
