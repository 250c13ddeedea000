// The client: builds the parts, connects, keeps the state that a user sees, closes everything again.

import { EventEmitter } from "node:events";
import { MaintenanceDefinition, StatusResponse } from "../proto/gen/etcdserverpb/rpc.ts";
import { Auth } from "./admin/auth.ts";
import { Cluster } from "./admin/cluster.ts";
import { Maintenance } from "./admin/maintenance.ts";
import { Raw } from "./admin/raw.ts";
import { agreedHeader, Guards, isBehind } from "./call/guards.ts";
import { authMethods, methodsByPath } from "./call/methods.ts";
import { Hold } from "./call/process-ref.ts";
import { abortError, closedError, toClientError } from "./call/server-errors.ts";
import { createTokenSource, fixedToken } from "./call/token.ts";
import { Caller, timeoutMsOf } from "./call/unary-invoker.ts";
import { parseProxy } from "./connection/address.ts";
import { type Connection, loadGrpc } from "./connection/connection.ts";
import { reservedChannelOptions } from "./connection/connection-options.ts";
import type { MemberIdentity } from "./connection/endpoint.ts";
import { EndpointPool, type PoolState } from "./connection/endpoint-pool.ts";
import { CallFailure } from "./connection/grpc-status.ts";
import { checkTls } from "./connection/tls-source.ts";
import { type Duration, toMs } from "./duration.ts";
import { ClientError, InvalidArgumentError, type StoreMismatchError } from "./errors.ts";
import { callOptionNames, checkChoice, checkOptions } from "./internal/options.ts";
import { maxTimerMs } from "./internal/sleep.ts";
import { type Key, type KeyOrRange, type KeyRange, keyBytes } from "./keys/keys.ts";
import type { Kv } from "./keys/kv.ts";
import type { Txn } from "./keys/txn.ts";
import { type CollectionOptions, endWatches, Keyspace } from "./keyspace.ts";
import { Leases } from "./lease/lease.ts";
import { formatLeaseId } from "./lease/lease-handle.ts";
import { childLogger, type Logger, silentLogger } from "./logger.ts";
import type { CallOptions, ClientOptions } from "./options.ts";
import { RetryBudget } from "./retry.ts";
import type { Collection } from "./watch/collection.ts";
import type { Watch } from "./watch/watch.ts";
import { WatchMux } from "./watch/watch-mux.ts";
import type { WatchOptions } from "./watch/watch-options.ts";

/**
 * - `connecting`: no member has been reached yet;
 * - `connected`: calls can be made;
 * - `suspended`: the connection is lost and another one is being looked for; calls wait;
 * - `lost`: the members were refused because they belong to another cluster or their data is older than what was seen;
 *   `lostReason` says which. It stays so unless the old store comes back, or with `onStoreReplaced: "follow"`;
 * - `closed`: `close()` was called. Final.
 */
export type ClientStatus = "connecting" | "connected" | "suspended" | "lost" | "closed";

export interface ClientEvents {
  status: [status: ClientStatus, previous: ClientStatus];
  /** The client goes on with another store: only with `onStoreReplaced: "follow"`. */
  storeReplaced: [reason: StoreMismatchError];
}

export interface CloseOptions {
  /** Time that revoking the leases may take. Default 2 s. */
  readonly timeout?: Duration;
  /** `false` leaves leases to run out by themselves. Default `true`: they are revoked, the newest first. */
  readonly release?: boolean;
}

const statusPath = `/${MaintenanceDefinition.fullName}/${MaintenanceDefinition.methods.status.name}`;
const empty = new Uint8Array(0);

/**
 * A connection to a cluster, made by {@link connect}. It finds another member by itself when one is lost.
 *
 * Only a call that waits for its answer keeps the process alive, and `next()` of a watch unless that is unreferenced.
 * Leases, collections and idle connections do not; `ref()` does.
 */
export class Client extends EventEmitter<ClientEvents> implements AsyncDisposable {
  /** Reads and writes. */
  readonly kv: Kv;
  readonly lease: Leases;
  readonly auth: Auth;
  readonly cluster: Cluster;
  readonly maintenance: Maintenance;
  /** Calls in etcd's own messages. See {@link Raw}. */
  readonly raw: Raw;
  readonly #options: ClientOptions;
  readonly #root: Keyspace;
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #guards = new Guards();
  readonly #hold = new Hold();
  readonly #budget: RetryBudget;
  readonly #mux: WatchMux;
  readonly #watches = new Set<Watch<unknown>>();
  readonly #logger: Logger;
  readonly #connectTimeoutMs: number;
  #status: ClientStatus = "connecting";
  #isRef = false;
  #closing: Promise<void> | undefined;

  /** Creates a client that connects on first use. {@link connect} also waits for the first connection. */
  constructor(options: ClientOptions) {
    super();
    this.#options = options;
    const settings = readSettings(options);
    this.#connectTimeoutMs = settings.connectTimeoutMs;
    this.#logger = childLogger(options.logger ?? silentLogger, { component: "quorate-sdk" });
    this.#budget = new RetryBudget(settings.retryShare);
    this.#pool = new EndpointPool({
      endpoints: settings.endpoints,
      balance: options.loadBalancingPolicy ?? "sticky",
      connection: settings.connection,
      handshake: (connection, previousRefusal) => this.#handshake(connection, previousRefusal),
      onState: (state) => this.#onPoolState(state),
      onReplaced: (refusal) => options.onStoreReplaced === "follow" && this.#follow(refusal),
    });
    const anonymous = new Caller({
      pool: this.#pool,
      guards: this.#guards,
      hold: this.#hold,
      budget: this.#budget,
      backoff: settings.backoff,
      attemptsMax: settings.attemptsMax,
      deadlineMs: settings.deadlineMs,
      connectTimeoutMs: settings.connectTimeoutMs,
    });
    const { credentials, token } = options;
    if (credentials !== undefined && token !== undefined) {
      throw new InvalidArgumentError("`credentials` and `token` exclude each other");
    }
    if (credentials !== undefined)
      this.#caller = anonymous.withTokens(createTokenSource(anonymous, credentials, this.#logger));
    else this.#caller = token === undefined ? anonymous : anonymous.withTokens(fixedToken(token));
    this.#mux = new WatchMux(this.#caller, childLogger(this.#logger, { part: "watch" }), settings);
    this.#root = new Keyspace(
      {
        caller: this.#caller,
        mux: this.#mux,
        logger: childLogger(this.#logger, { part: "watch" }),
        onWatch: (watch) => this.#onWatch(watch),
        onWatchEnd: (watch) => this.#watches.delete(watch),
      },
      options.namespace === undefined ? empty : keyBytes(options.namespace),
    );
    this.kv = this.#root.kv;
    this.lease = new Leases(this.#caller, childLogger(this.#logger, { part: "lease" }), settings);
    this.auth = new Auth(this.#caller);
    this.cluster = new Cluster(this.#caller);
    this.maintenance = new Maintenance(this.#caller, settings.connectTimeoutMs);
    this.raw = new Raw(this.#caller, settings.deadlineMs);
  }

  /** How the client stands with its cluster. Changes are emitted as `status`. */
  get status(): ClientStatus {
    return this.#status;
  }

  /** Why the client is `lost`, while it is. */
  get lostReason(): StoreMismatchError | undefined {
    return this.#status === "lost" ? this.#pool.refusal : undefined;
  }

  /** Highest revision of the store that any answer or event has shown. */
  get revision(): bigint {
    return this.#guards.revision;
  }

  /** The cluster that this client talks to; `undefined` until a member has answered. */
  get clusterId(): bigint | undefined {
    return this.#guards.clusterId;
  }

  /** Starts a transaction. See {@link Txn}. */
  txn(): Txn {
    return this.#root.txn();
  }

  /** Watches a key or a range. See {@link Watch}. */
  watch<T = string>(keys: KeyOrRange, options: WatchOptions<T> = {}): Watch<T> {
    return this.#root.watch(keys, options);
  }

  /** A live, map-like view of a range. See {@link Collection}. */
  collection<T = string>(keys: KeyRange, options: CollectionOptions<T> = {}): Collection<T> {
    return this.#root.collection(keys, options);
  }

  /** The keys below `prefix`, as if there were no others. */
  namespace(prefix: Key): Keyspace {
    return this.#root.namespace(prefix);
  }

  /** Waits until a member is reachable. */
  async waitForReady(options: CallOptions = {}): Promise<void> {
    checkOptions(options, callOptionNames);
    const { signal } = options;
    const timeoutMs = timeoutMsOf(options.timeout, this.#connectTimeoutMs);
    try {
      await this.#hold.during(this.#pool.acquire(timeoutMs, signal));
    } catch (error) {
      if (signal?.aborted) throw abortError(signal, "notApplied");
      if (this.#status === "closed") throw closedError("the client");
      throw error instanceof CallFailure ? toClientError(error, "read", undefined) : error;
    }
  }

  /**
   * Another client with the same options, except for those that are given: for one member alone, or for work that must not
   * share its connections with others. It connects when it is first used, and is closed by itself.
   *
   * @example
   * await using member = client.clone({ endpoints: "http://10.0.0.2:2379" });
   * console.log((await member.maintenance.status()).version);
   */
  clone(options: Partial<ClientOptions> = {}): Client {
    return new Client({ ...this.#options, endpoints: this.#pool.urls, ...options });
  }

  /** Replaces the list of endpoints. Connections to those that stay are kept. */
  setEndpoints(endpoints: readonly string[]): void {
    this.#pool.setEndpoints(endpoints);
  }

  /**
   * Asks the cluster where its members listen for clients and uses that list from now on, if one of them can be reached
   * there. The endpoints that were given stay as a fallback, for when none of the list can be reached any more.
   * @returns The list in use; the one from before when nothing that the cluster advertises can be reached from here.
   */
  async refreshEndpoints(options: CallOptions = {}): Promise<readonly string[]> {
    const { members } = await this.cluster.list(options);
    const urls = members.filter((member) => !member.isLearner).flatMap((member) => member.clientUrls);
    const timeoutMs = timeoutMsOf(options.timeout, this.#connectTimeoutMs);
    const isUsed = await this.#hold.during(this.#pool.learnEndpoints(urls, timeoutMs, options.signal));
    if (options.signal?.aborted) throw abortError(options.signal, "notApplied");
    if (!isUsed) this.#logger.warn({ urls }, "none of the members can be reached where the cluster says they listen");
    return this.#pool.urls;
  }

  /** Keeps the process alive while the client is open. */
  ref(): this {
    if (!this.#isRef && this.#closing === undefined) {
      this.#isRef = true;
      this.#hold.acquire();
    }
    return this;
  }

  /** Undoes `ref()`. */
  unref(): this {
    if (this.#isRef) this.#hold.release();
    this.#isRef = false;
    return this;
  }

  /** Everything that is worth knowing when something is wrong, as plain data that JSON can hold; ids are hexadecimal. */
  inspect() {
    return {
      status: this.#status,
      lostReason: this.lostReason?.message,
      clusterId: this.#guards.clusterId?.toString(16),
      revision: this.#guards.revision.toString(),
      retryTokens: this.#budget.tokens,
      endpoints: this.#pool.endpoints.map((endpoint) => ({
        url: endpoint.address.url,
        isConnected: endpoint.connection !== undefined,
        isCurrent: this.#pool.current === endpoint,
        failures: endpoint.failures,
        deadAfterMs: endpoint.deadAfterMs,
        lastFailure: endpoint.lastFailure?.message,
        memberId: endpoint.identity?.memberId.toString(16),
        version: endpoint.identity?.version,
        isLearner: endpoint.identity?.isLearner,
      })),
      watchEndpoint: this.#mux.endpoint,
      watches: [...this.#watches].map((watch) => watch.inspect()),
      leases: this.lease.handles.map((lease) => ({
        id: formatLeaseId(lease.id),
        state: lease.state,
        ttlMs: lease.ttlMs,
        remainingMs: lease.remainingMs(),
      })),
    } as const;
  }

  /**
   * Revokes the leases that the client keeps alive, ends its watches, fails calls that are still waiting, and closes its
   * connections. Closing twice is fine.
   */
  close(options: CloseOptions = {}): Promise<void> {
    checkOptions(options, ["timeout", "release"]);
    this.#closing ??= this.#close(options);
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(options: CloseOptions): Promise<void> {
    const timeoutMs = toMs(options.timeout ?? 2000, "timeout");
    endWatches(this.#watches, undefined);
    if (options.release ?? true) await this.#releaseLeases(timeoutMs);
    this.lease.close();
    this.#mux.close();
    this.#pool.close();
    this.unref();
    this.#setStatus("closed");
  }

  /** Newest first, as a stack of things that were built on one another. */
  async #releaseLeases(timeoutMs: number): Promise<void> {
    const signal = AbortSignal.timeout(Math.min(timeoutMs, maxTimerMs));
    for (const lease of [...this.lease.handles].reverse()) {
      try {
        await lease.revoke({ signal });
      } catch (error) {
        // The lease runs out by itself; closing must not fail over it.
        const reason = error instanceof ClientError ? error.message : String(error);
        this.#logger.warn({ lease: lease.id.toString(16), reason }, "lease was not revoked");
      }
    }
  }

  /** First contact with a member over a new connection: is it ours, and who is it? */
  async #handshake(
    connection: Connection,
    previousRefusal: StoreMismatchError | undefined,
  ): Promise<MemberIdentity | undefined> {
    const revisionSeen = this.#guards.revision;
    let bytes: Uint8Array;
    try {
      bytes = await connection.unary(statusPath, empty, { timeoutMs: this.#connectTimeoutMs });
    } catch (error) {
      // It answers, though not this call or not to everybody. Its cluster will show with the first real answer.
      if (!(error instanceof CallFailure) || error.progress !== "answered") throw error;
      if (previousRefusal !== undefined) await this.#verifyStore(connection, previousRefusal);
      return undefined;
    }
    const { header, version, isLearner } = StatusResponse.decode(bytes);
    this.#guards.check(header, connection.address.url, "notApplied");
    const refusal = isBehind(header, revisionSeen) ? await this.#caller.prove(connection, revisionSeen) : undefined;
    if (refusal !== undefined) throw refusal;
    return { memberId: header?.memberId ?? 0n, version, isLearner };
  }

  /** With auth enabled, Status identifies nothing. A rejected member stays rejected until it shows the expected store. */
  async #verifyStore(connection: Connection, refusal: StoreMismatchError): Promise<void> {
    const { credentials, token } = this.#options;
    const { path, request, response } = authMethods.authenticate;
    const options = { timeoutMs: this.#connectTimeoutMs, metadata: token === undefined ? {} : { token } };
    const revisionSeen = this.#guards.revision;
    try {
      const header =
        credentials === undefined
          ? await agreedHeader(connection, options)
          : response.decode(
              await connection.unary(
                path,
                request.encode({ name: credentials.username, password: credentials.password }).finish(),
                options,
              ),
            ).header;
      if (header === undefined || isBehind(header, revisionSeen)) throw refusal;
      this.#guards.check(header, connection.address.url, "notApplied");
    } catch (error) {
      throw error instanceof CallFailure ? refusal : error;
    }
  }

  #warnOfReplacement({ code, message }: StoreMismatchError): void {
    const text =
      `failed to reconnect to the cluster: its store was replaced (${message}). Requests, watches and leases have stopped. ` +
      'Check the endpoints, then restart the process, or connect with onStoreReplaced: "follow" to accept a replaced store';
    if (this.#options.logger === undefined) process.emitWarning(text, "QuorateClusterWarning", code);
    else this.#logger.warn({ code }, text);
  }

  #onWatch(watch: Watch<unknown>): void {
    // A watch whose signal had fired before it began is over already.
    if (!watch.isEnded) this.#watches.add(watch);
    if (this.#closing !== undefined) watch.endWith(closedError("the client"));
  }

  /** Before any member of the new store is connected: nothing of the old one may outlive this. */
  #follow(refusal: StoreMismatchError): true {
    this.#logger.warn({ reason: refusal.message }, "the store was replaced, going on with the new one");
    this.#guards.follow(refusal);
    this.lease.loseAll(refusal);
    for (const watch of [...this.#watches]) watch.startOver(refusal);
    this.emit("storeReplaced", refusal);
    return true;
  }

  #onPoolState(state: PoolState): void {
    this.#setStatus(state === "ready" ? "connected" : state === "refused" ? "lost" : "suspended");
    // Told now rather than when the next keepalive is due. Watches are looking for a member already and hear it there.
    if (this.lostReason !== undefined) this.lease.loseAll(this.lostReason);
  }

  #setStatus(status: ClientStatus): void {
    if (this.#status === status || this.#status === "closed") return;
    const previous = this.#status;
    this.#status = status;
    this.#logger.info({ status, previous, reason: this.lostReason?.message }, "status");
    if (this.lostReason !== undefined) this.#warnOfReplacement(this.lostReason);
    this.emit("status", status, previous);
  }
}

/**
 * Connects to a cluster.
 *
 * @example
 * await using client = await connect({ endpoints: ["http://10.0.0.1:2379", "http://10.0.0.2:2379"] });
 * await client.kv.put("greeting", "hello");
 *
 * @param options Endpoints alone, or everything that {@link ClientOptions} names.
 * @returns The client, connected to one of the members; at once with `lazy`.
 * @throws {ClientError} `UNAVAILABLE` when no member is reachable within `connectTimeout`.
 */
export async function connect(options: string | readonly string[] | ClientOptions): Promise<Client> {
  const isList = typeof options === "string" || Array.isArray(options);
  const full = isList ? { endpoints: options as string | readonly string[] } : (options as ClientOptions);
  if (typeof full !== "object" || full === null) {
    throw new InvalidArgumentError(
      `connect: expected endpoints, such as "http://127.0.0.1:2379", found ${String(full)}`,
    );
  }
  const client = new Client(full);
  // Loading the packages must not count against `connectTimeout`.
  await loadGrpc();
  if (full.lazy) return client;
  try {
    await client.waitForReady();
  } catch (error) {
    await client.close();
    throw error;
  }
  return client;
}

const optionNames = Object.keys({
  ...{ endpoints: true, tls: true, credentials: true, token: true, namespace: true, loadBalancingPolicy: true },
  ...{ requestTimeout: true, connectTimeout: true, onStoreReplaced: true, lazy: true, liveness: true, retry: true },
  ...{
    electionTimeout: true,
    maxReceiveBytes: true,
    middleware: true,
    channelOptions: true,
    proxy: true,
    logger: true,
  },
} satisfies { readonly [Name in keyof Required<ClientOptions>]: true });

function checkNames(options: ClientOptions): void {
  checkOptions(options, optionNames, "client");
  if (options.credentials !== undefined && "rootCertificate" in Object(options.credentials)) {
    throw new InvalidArgumentError('unknown credentials option "rootCertificate": did you mean "tls.ca"?');
  }
  checkOptions(options.credentials, ["username", "password"], "credentials");
  checkOptions(options.liveness, ["probeAfter", "deadAfter"], "liveness");
  checkOptions(options.retry, ["maxAttempts", "budget", "backoff"], "retry");
  const { middleware = [], channelOptions = {} } = options;
  if (!Array.isArray(middleware) || middleware.some((item) => typeof item !== "function")) {
    throw new InvalidArgumentError("invalid middleware: expected an array of nice-grpc client middleware functions");
  }
  for (const [name, instead] of reservedChannelOptions) {
    if (name in channelOptions) throw new InvalidArgumentError(`unsupported channel option "${name}": use ${instead}`);
  }
  checkChoice(options.loadBalancingPolicy, ["sticky", "pickFirst", "roundRobin"], "loadBalancingPolicy");
  checkChoice(options.onStoreReplaced, ["reject", "follow"], "onStoreReplaced");
}

/** Callers without types, and environment variables that are not set, are where the wrong ones come from. */
function endpointsOf({ endpoints }: ClientOptions): readonly string[] {
  const list = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
  if (Array.isArray(list) && list.every((endpoint) => typeof endpoint === "string")) return list;
  const found = Array.isArray(list)
    ? `a list with ${String(list.find((one) => typeof one !== "string"))}`
    : String(list);
  throw new InvalidArgumentError(`endpoints: expected texts such as "http://127.0.0.1:2379", found ${found}`);
}

function readSettings(options: ClientOptions) {
  checkNames(options);
  const ms = (value: Duration | undefined, defaultMs: number, what: string): number => toMs(value ?? defaultMs, what);
  const connectTimeoutMs = ms(options.connectTimeout, 5000, "connectTimeout");
  const probeAfterMs = ms(options.liveness?.probeAfter, 1250, "liveness.probeAfter");
  const deadAfterMs = ms(options.liveness?.deadAfter, 2500, "liveness.deadAfter");
  if (deadAfterMs <= probeAfterMs) {
    throw new InvalidArgumentError(
      `liveness: deadAfter (${deadAfterMs} ms) must be more than probeAfter (${probeAfterMs} ms)`,
    );
  }
  const attemptsMax = options.retry?.maxAttempts ?? 4;
  if (!(attemptsMax >= 1))
    throw new InvalidArgumentError(`retry.maxAttempts: expected at least 1, found ${attemptsMax}`);
  if (typeof options.tls === "object") checkTls(options.tls);
  return {
    endpoints: endpointsOf(options),
    connectTimeoutMs,
    // A busy member may take its time to confirm a watch; one that answers nothing is found by its silence much sooner.
    confirmMs: 4 * deadAfterMs,
    deadlineMs: ms(options.requestTimeout, 10_000, "requestTimeout"),
    electionTimeoutMs: ms(options.electionTimeout, 1000, "electionTimeout"),
    attemptsMax,
    retryShare: options.retry?.budget ?? 0.1,
    backoff: { initialMs: ms(options.retry?.backoff, 50, "retry.backoff"), maxMs: 1000 },
    connection: {
      tls: options.tls,
      connectTimeoutMs,
      probeAfterMs,
      deadAfterMs,
      maxReceiveBytes: options.maxReceiveBytes ?? 256 * 1024 * 1024,
      proxy: options.proxy === undefined ? undefined : parseProxy(options.proxy),
      channelOptions: options.channelOptions,
      middleware: options.middleware,
      messageTypes: methodsByPath,
    },
  };
}
