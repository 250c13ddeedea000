// A live view of the owners of a set of shards, for members and for processes that own nothing.

import { createHash } from "node:crypto";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import {
  type CallOptions,
  type Client,
  ClosedError,
  type Compare,
  compare,
  InvalidArgumentError,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { checkCallOptions, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { isUnconfirmed, withOutcome } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { Condition } from "../internal/condition.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { shardsPrefix } from "../internal/required-keys.ts";
import { pendingWriteError, readTxn, retry, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { checkedName, lenientText } from "../ownership/contenders.ts";
import { FetchClient, type FetchOptions, type ServiceRequestInit } from "../registry/calls/service-fetch.ts";
import { checkId, countKey, hasNoOwners, maxShards, namedCount, ShardState, shardKey } from "./layout.ts";
import { callOwner } from "./owner-caller.ts";

/**
 * The member that owns a shard, according to a view that may lag.
 *
 * @experimental
 */
export interface ShardOwner {
  /** The member's `address` option. */
  readonly address: string | undefined;
  /** The fencing token of its task, which may not have started yet. */
  readonly token: bigint;
  /** Whether the owner is the {@link Shards} object that was asked. */
  readonly isLocal: boolean;
}

/**
 * Options of {@link watchShards} and {@link startShards}.
 *
 * @experimental
 */
export interface ShardMapOptions {
  /**
   * Options of {@link ShardMap.fetch}. `resolveTimeout` (default: `"30s"`) limits the wait for an owner that accepts the
   * request. The certificate of a member must have the name `tls.servername`, by default `<name>.shards` with
   * hyphens for the name's punctuation. `retry.budget` is rejected.
   */
  readonly fetch?: Pick<FetchOptions, "attemptTimeout" | "connectTimeout" | "resolveTimeout" | "retry" | "tls">;
}

/**
 * A live view of the shards of one name, returned by {@link watchShards}. While the cluster is unreachable it keeps its
 * last state, and {@link staleForMs} reports its age.
 *
 * @experimental
 */
export class ShardMap
  extends ContextEmitter<{
    /** Emitted after a change of the shards, their owners or the members. */
    change: [];
    /** A task of this member threw or returned early, and is restarted. Without a listener, this becomes a warning, at most once a minute. */
    failure: [error: unknown, id: string];
    /** A request fails and is being retried, or a task still runs 30 s after its signal aborted (`RUN_OVERDUE`). */
    warning: [warning: QuorateError];
    /** Emitted once: with the error if a member has another count or lost its fixed session, otherwise with `undefined`. */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  /** @internal */
  readonly client: Client;
  /** @internal */
  readonly keys: ShardState;
  /** @internal Notified after each batch, and when a call can no longer succeed. */
  readonly changed = new Condition();
  /** @internal */
  readonly watch: ListWatch<string>;
  /** @internal Why this object has ended. */
  protected endError: QuorateError | undefined;
  readonly #fetch: FetchClient;
  readonly #origin: string;
  #isClosed = false;

  /** @internal Use {@link watchShards}. */
  constructor(client: Client, name: string, { fetch = {} }: ShardMapOptions) {
    super();
    checkClient(client);
    checkOptions(fetch, ["attemptTimeout", "connectTimeout", "resolveTimeout", "retry", "tls"], "fetch");
    checkOptions(fetch.retry, ["maxAttempts", "backoff"], "retry");
    // Every call in flight listens.
    this.setMaxListeners(0);
    this.name = checkedName(name);
    noteUse(client, "calls-shards", name);
    this.client = client;
    this.keys = new ShardState(name);
    this.#origin = `${fetch.tls === undefined ? "http" : "https"}://${name.replace(/\W+/g, "-")}.shards`;
    this.#fetch = new FetchClient(fetch, (policy) => ({
      serviceHosts: new Map(),
      isClosed: false,
      serviceOf: () => name,
      get: () => ({ run: (call) => callOwner(this, policy, call) }),
      close: async () => undefined,
    }));
    this.watch = new ListWatch(client, {
      range: { prefix: shardsPrefix(name) },
      codec: lenientText,
      action: `watch the shards of ${name}`,
      warn: warnFor(client, "QuorateJobWarning", this),
      onBatch: (batch) => {
        this.keys.apply(batch);
        this.onBatch();
        this.changed.notifyAll();
        if (batch.kind !== "progress") safeEmit(() => this.emit("change"));
      },
      onEnd: () => void this.close(),
    });
  }

  /** The IDs of all shards, sorted as strings. */
  get ids(): readonly string[] {
    return [...this.keys.ids].sort();
  }

  /** Milliseconds since the view was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    return this.watch.staleForMs();
  }

  /**
   * Returns the ID of the shard that a key, such as a room name, belongs to: the first four bytes of the SHA-256 hash of
   * its UTF-8 encoding, as an unsigned big-endian integer, modulo the count. This hash never changes.
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` unless the shards have a fixed count that some member has stored.
   */
  shardOf(key: string): string {
    checkType(key, "string", "key");
    const count = Number(this.count);
    if (count > 0) return String(createHash("sha256").update(key).digest().readUInt32BE() % count);
    throw new QuorateError("FAILED_PRECONDITION", `failed to hash a key: no member of ${this.name} has set a count`);
  }

  /** Returns the owner of a shard, or `undefined` if it has none. It is a hint: the owner must check with {@link Shards.runLocal}. */
  ownerOf(id: string): ShardOwner | undefined {
    checkId(id);
    const owner = this.keys.ids.has(id) ? this.keys.owners.get(id) : undefined;
    return owner && { address: owner.address, token: owner.modRevision, isLocal: owner.member === this.memberId };
  }

  /**
   * Waits until a shard has an owner.
   *
   * @throws {QuorateError} `NOT_FOUND` if the shard does not exist, or is removed meanwhile.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed.
   */
  async waitForOwner(id: string, options: CallOptions = {}): Promise<ShardOwner> {
    checkCallOptions(options, []);
    if (this.#isClosed) throw this.closedError;
    const { client, name, keys } = this;
    const wait = async (deadline: WaitDeadline): Promise<ShardOwner> => {
      for (;;) {
        await this.#until(deadline, () => keys.count !== undefined && (!keys.ids.has(id) || keys.owners.has(id)));
        const owner = this.ownerOf(id);
        if (owner !== undefined) return owner;
        if (keys.ids.has(id)) continue;
        // Another process may have just added it.
        const { responses } = await readTxn(client, deadline, [op.keys(shardKey(name, "ids", id))]);
        const [added] = responses[0];
        if (added === undefined || keys.count !== namedCount) {
          const remedy = keys.count === namedCount ? "add it first" : "use shardOf(key)";
          throw new QuorateError("NOT_FOUND", `failed to find shard ${name}/${id}: it does not exist; ${remedy}`);
        }
        await this.#until(deadline, () => keys.revision >= added.modRevision);
      }
    };
    return (
      this.ownerOf(id) ?? waitForCluster(client, `an owner of shard ${name}/${id}`, options, wait, () => undefined)
    );
  }

  /**
   * Sends an HTTP request to the owner of a shard, with TLS if the option `fetch.tls` is set. A request that could not be
   * sent or got the status 421 is retried until an owner accepts it. An idempotent one is also retried after a reset, and if
   * another member takes over before the response. The last response is returned, even if it is a redirect.
   *
   * @param path Starts with a slash, and may have a query.
   * @throws {QuorateError} There is no response; see {@link ServiceFetch}. `NOT_FOUND` if the shard does not exist.
   */
  async fetch(
    id: string,
    path: string,
    init: Omit<ServiceRequestInit, "affinity" | "redirect"> = {},
  ): Promise<Response> {
    checkId(id);
    checkType(path, "string", "path");
    if (!path.startsWith("/")) throw new InvalidArgumentError("invalid path: expected a leading slash");
    if (this.#isClosed) throw this.closedError;
    return this.#fetch.fetch(this.#origin + path, { ...init, affinity: id, redirect: "manual" });
  }

  /**
   * Adds a shard, unless it exists. It exists until it is removed, even without members.
   *
   * @throws {QuorateError} `CONFLICT` if the shards have a fixed count. `RESOURCE_EXHAUSTED` beyond 10,000 shards.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed.
   */
  async add(id: string, options: CallOptions = {}): Promise<void> {
    checkId(id);
    noteUse(this.client, "edits-shards", this.name);
    await waitForCluster(this.client, `the addition of shard ${this.name}/${id}`, options, (deadline) =>
      this.edit("add", [id], deadline),
    );
  }

  /**
   * Removes a shard, if it exists. Its task is told to stop, but the call does not wait for that.
   *
   * @throws {QuorateError} `CONFLICT` if the shards have a fixed count.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed.
   */
  async remove(id: string, options: CallOptions = {}): Promise<void> {
    checkId(id);
    noteUse(this.client, "edits-shards", this.name);
    await waitForCluster(this.client, `the removal of shard ${this.name}/${id}`, options, (deadline) =>
      this.edit("remove", [id], deadline),
    );
  }

  /** Stops watching. Idempotent. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.changed.notifyAll();
    await Promise.all([this.#fetch.close(), this.closeWatch()]);
    safeEmit(() => this.emit("close", this.endError));
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal */
  protected get count(): string | undefined {
    return this.keys.count;
  }

  /** @internal */
  protected get memberId(): string | null {
    return null;
  }

  /** @internal */
  protected onBatch(): void {}

  /** @internal */
  protected closeWatch(): Promise<void> {
    return this.watch.close();
  }

  /** @internal */
  protected get closedError(): QuorateError | undefined {
    return this.#isClosed ? (this.endError ?? new ClosedError(`the shards of ${this.name} are closed`)) : undefined;
  }

  #until({ signal }: WaitDeadline, isReached: () => boolean): Promise<void> {
    return this.changed.until(isReached, signal, () => this.closedError);
  }

  /**
   * @internal Adds or removes IDs, and waits for the view to show that. A late request must not undo a later call, so an
   *   addition fails after any removal, and a removal after an addition of its ID.
   */
  protected async edit(verb: "add" | "remove", ids: readonly string[], deadline: WaitDeadline): Promise<void> {
    const { client, name, keys } = this;
    if (this.#isClosed) throw this.closedError;
    const idKeys = ids.map((id) => shardKey(name, "ids", id));
    const failed = `failed to ${verb} shard ${name}/${ids[0]}`;
    const isAdded = verb === "add";
    if (isAdded && keys.ids.size + ids.filter((id) => !keys.ids.has(id)).length > maxShards) {
      const remedy = "use a fixed count and shardOf(key)";
      throw new QuorateError("RESOURCE_EXHAUSTED", `${failed}: the limit is ${maxShards} shards; ${remedy}`);
    }
    const count = compare(countKey(name));
    const setCountIf = (...conditions: Compare[]) =>
      client
        .txn()
        .if(...conditions)
        .then(op.put(countKey(name), namedCount))
        .asOp();
    const writes = isAdded
      ? [...idKeys.map((key) => op.put(key, "")), setCountIf(count.missing(), hasNoOwners(name))]
      : [...idKeys.map((key) => op.delete(key)), setCountIf(count.value("==", namedCount))];
    let mayBeApplied = false;
    const onFailure = (error: unknown): void => void (mayBeApplied ||= isUnconfirmed(error));
    const attempt = async () => {
      const { responses, revision } = await readTxn(client, deadline, [op.get(countKey(name), { codec: lenientText })]);
      const stored = responses[0]?.value ?? this.count ?? namedCount;
      if (stored !== namedCount)
        throw new QuorateError("CONFLICT", `${failed}: ${name} has a fixed count of ${stored}`);
      const unchanged = (isAdded ? [count] : idKeys.map(compare)).map((key) => key.modRevision("<", revision + 1n));
      const txn = client
        .txn()
        .if(...unchanged)
        .then(...writes);
      return retry(deadline, (signal) => txn.commit({ signal }), { onFailure });
    };
    for (;;) {
      const result = await attempt().catch((error: unknown) => {
        throw mayBeApplied && !isUnconfirmed(error) ? pendingWriteError(error) : error;
      });
      if (!result.succeeded) continue;
      const isShown = (): boolean =>
        keys.revision >= result.revision || ids.every((id) => keys.ids.has(id) === isAdded);
      return this.#until(deadline, isShown).catch(withOutcome("unknown"));
    }
  }
}

/**
 * Returns a live view of the owners once it has loaded, for a process that calls them but runs no task. It needs read
 * permission on `<name>//shards/`, and write permission only to add and remove shards.
 *
 * @throws {TimeoutError} `timeout` (default: 30 s) elapsed.
 *
 * @experimental
 * @example
 * await using accounts = await watchShards(client, "accounts");
 * await accounts.add("acme");
 * const response = await accounts.fetch("acme", "/accounts/acme/status", { signal: AbortSignal.timeout(30_000) });
 */
export async function watchShards(
  client: Client,
  name: string,
  options: ShardMapOptions & CallOptions = {},
): Promise<ShardMap> {
  const callOptions = checkCallOptions(options, ["fetch"]);
  const map = new ShardMap(client, name, options);
  try {
    await map.watch.untilFirst(`the shards of ${name}`, callOptions);
    return map;
  } catch (error) {
    await map.close();
    throw error;
  }
}
