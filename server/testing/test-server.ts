// An in-process server for tests, with control over time and injected faults.

import { toServerLogger } from "../../lib/log/logger.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import { nextTurn } from "../../lib/time/timers.ts";
import { checkOptions, toMs, ttlToMs } from "../../sdk/for-recipes.ts";
import type { Clock, Duration, DurationString, Logger } from "../../sdk/index.ts";
import { adaptLogger } from "../../sdk/internal/warn.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../core/replica/replica.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import { encodeCompaction } from "../core/state/request-codec.ts";
import { type OpenMember, startMemberOn } from "../server.ts";
import { FaultProxy } from "./fault-proxy.ts";
import { memberConfigOf } from "./member-config.ts";
import { MemoryEnv } from "./memory-env.ts";
import { TestClock } from "./test-clock.ts";

/**
 * Event loop iterations without activity after which an exchange is taken to have ended. grpc-js and node:http2 defer each
 * step of a call to a later iteration, so a message can be several iterations away from the socket.
 */
const quietTurns = 5;

/** Options of {@link startTestServer}. */
export interface TestServerOptions {
  /** Receives the server's log entries. Default: they are discarded. */
  readonly logger?: Logger;
  /** Overrides for server limits and intervals, for example to hit a limit quickly. The defaults are those of `quorate serve`. */
  readonly settings?: {
    /** The etcd version that the server reports. Default: `"3.6.0"`. */
    readonly apiVersion?: string;
    /** How long an auth token stays valid after its last use. Default: `"5m"`. */
    readonly authTokenTtl?: DurationString;
    /** The storage quota, above which the NOSPACE alarm is raised; 0 for none. Default: 2 GiB. */
    readonly quotaBytes?: number;
    /** The maximum size of a request. Default: 1.5 MiB. */
    readonly maxRequestBytes?: number;
    /** The maximum number of comparisons, or of operations in one branch, of a txn. Default: 128. */
    readonly maxTxnOps?: number;
    /** The interval of watch progress notifications. Default: `"10m"`. */
    readonly watchProgressInterval?: Duration;
  };
}

/**
 * Starts an in-memory, single-member cluster in this process, on a free port of 127.0.0.1. It runs the production
 * server code, so any etcd v3 client can connect. Any number of test servers can run concurrently.
 *
 * Works with `node:test`, Vitest and Jest. Jest projects that use ES modules need
 * `NODE_OPTIONS=--experimental-vm-modules`.
 *
 * @throws {InvalidArgumentError} An option or setting is unknown or invalid.
 * @returns The server, ready to accept requests. Close it with {@link TestServer.close} or `await using`.
 * @example
 * await using server = await startTestServer();
 * await using client = await connect(server.clientOptions);
 * await client.kv.put("greeting", "hello");
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  return TestServer.start(options);
}

/**
 * A running test server, created by {@link startTestServer}. Call {@link TestServer.close} when done, or declare it
 * with `await using`. The other methods throw once the server is closed or has failed.
 */
export class TestServer implements AsyncDisposable {
  /** The client URL, `http://127.0.0.1:<port>`. It does not change across restarts and crashes. */
  readonly endpoint: string;
  /**
   * Options for `connect`: the endpoint, and a clock that {@link TestServer.advance} moves along with the server's. The
   * clock also follows real time, so a test that never advances it needs no care.
   */
  readonly clientOptions: { readonly endpoints: string; readonly clock: Clock };
  readonly #logger: Logger | undefined;
  readonly #settings: Partial<MemberConfig>;
  readonly #proxy: FaultProxy;
  readonly #clock = new TestClock();
  /** Separate from the server's clock, because the clients keep running while the server is paused. */
  readonly #clientClock = new TestClock();
  /** The last call of `advance`. Calls run one after another. */
  #advancing: Promise<unknown> = Promise.resolve();
  #env = new MemoryEnv(this.#clock);
  /** The running member, or the one that is starting. */
  #member: Promise<OpenMember>;
  #isPaused = false;
  #partition: "reset" | "silence" | undefined;
  /** The fatal error that stopped the member, if any. */
  #failure: Error | undefined;
  #closing: Promise<void> | undefined;

  private constructor(proxy: FaultProxy, logger: Logger | undefined, settings: Partial<MemberConfig>) {
    this.#proxy = proxy;
    this.#logger = logger;
    this.#settings = settings;
    this.endpoint = proxy.url;
    this.clientOptions = { endpoints: proxy.url, clock: this.#clientClock };
    this.#member = this.#startMember();
  }

  /** @internal */
  static async start(options: TestServerOptions): Promise<TestServer> {
    checkOptions(options, ["logger", "settings"], "startTestServer");
    const settings = toMemberSettings(options.settings);
    const logger = options.logger && adaptLogger(options.logger);
    const server = new TestServer(await FaultProxy.open(), logger, settings);
    try {
      await server.#member;
    } catch (error) {
      await server.#proxy.close();
      server.#clock.close();
      throw error;
    }
    return server;
  }

  /**
   * Advances time without waiting, for the server and for every client that was created with
   * {@link TestServer.clientOptions}. Leases expire or are renewed, and timeouts, backoffs and schedules fire, in the
   * order in which they would. The requests that one timer causes are answered before the next one fires. Other
   * asynchronous work, such as file or network I/O in a job, is not awaited.
   *
   * While the server is paused, time passes only for the clients. A client with the system clock is not affected: it
   * sends no keepalives meanwhile, so its leases expire.
   *
   * Each minute takes about 0.1 s, because the clients' keepalives are really sent. To
   * reach a time of day, use {@link TestServer.setTime}.
   *
   * @param duration A string such as `"30s"` or `"5m"`, or a number of milliseconds.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect(server.clientOptions);
   * const lock = await new Mutex(client, "orders/42").acquire();
   * await server.advance("1m");
   * assert.equal(lock.signal.aborted, false);
   * server.partition();
   * await server.advance("15s");
   * assert.equal(lock.signal.aborted, true);
   * server.heal();
   */
  async advance(duration: Duration): Promise<void> {
    const byMs = toMs(duration, "duration");
    const advancing = this.#advancing.then(() => this.#advance(byMs));
    this.#advancing = advancing.catch(() => undefined);
    await advancing;
  }

  async #advance(byMs: number): Promise<void> {
    this.#assertOpen();
    const { lessor } = (await this.#member).replica;
    const clocks = [this.#clock, this.#clientClock];
    const getMoving = () => (this.#isPaused ? [this.#clientClock] : clocks);
    await TestClock.advance(clocks, byMs, () => this.#settle(), getMoving);
    while (lessor.hasEnded && !this.#isPaused) await this.#settle();
  }

  /** Waits until the member and its clients have stopped exchanging data and scheduling work. */
  async #settle(): Promise<void> {
    const getActivity = (): number => this.#proxy.activity + this.#clock.turns + this.#clientClock.turns;
    // Without such clients no timer waits for a response, and the member's own work does not depend on the time.
    const turns = this.#clientClock.isUsed ? quietTurns : 1;
    for (let quiet = 0, activity = getActivity(); quiet < turns;) {
      this.#assertOpen();
      await (quiet === 1 ? this.#proxy.flush() : nextTurn(systemClock));
      const before = activity;
      activity = getActivity();
      quiet = activity === before || turns === 1 ? quiet + 1 : 0;
    }
    this.#assertOpen();
  }

  /**
   * Sets the date and time that the clients' clock reports, as when a computer's clock is set. No timer fires and no lease
   * expires. A schedule notices the change within 10 s, so set a time at least that long before its slot.
   *
   * @param time A `Date`, an ISO 8601 string, or milliseconds since the Unix epoch.
   * @throws RangeError if `time` is invalid.
   * @example
   * await using server = await startTestServer();
   * server.setTime("2030-01-01T02:59:00Z");
   * await server.advance("1m");
   * assert(server.clientOptions.clock.wallMs() >= Date.parse("2030-01-01T03:00:00Z"));
   */
  setTime(time: Date | string | number): void {
    this.#assertOpen();
    const wallMs = new Date(time).getTime();
    if (Number.isNaN(wallMs)) throw new RangeError(`invalid time: expected a date, got ${String(time)}`);
    this.#clientClock.setWallMs(wallMs);
  }

  /**
   * Expires a lease immediately. Its keys are deleted and watchers receive the delete events. A client that keeps the
   * lease alive learns of the expiry at its next keepalive, within a third of the TTL.
   *
   * @param leaseId The ID of the lease, such as `session.id`.
   * @throws Error if the lease does not exist or the server is paused.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect(server.clientOptions);
   * const session = await openSession(client);
   * const lock = await new Mutex(client, "orders/42", { session }).acquire();
   * await server.expire(session.id);
   * const write = lock.commit(client.txn().then(op.put("orders/42/state", "shipped")));
   * await assert.rejects(write, OwnershipLostError);
   */
  async expire(leaseId: bigint): Promise<void> {
    const replica = await this.#activeReplica("expire");
    const { term } = replica.roleState;
    const { result } = await replica.proposeInternal(
      { kind: "lease-revoke", id: leaseId, expiry: { term } },
      systemUser,
    );
    if (result.kind !== "rejected") return;
    if (result.error.code !== "lease-not-found") throw result.error;
    throw new Error(
      `failed to expire lease ${leaseId.toString(16)}: lease not found; it has expired, was revoked or belongs to another server`,
    );
  }

  /**
   * Compacts the key history up to the current revision. Reads and watches at older revisions fail from then on, so a
   * client that has fallen behind must list the keys again.
   *
   * @returns The current revision, which is now the compact revision.
   * @throws Error if the server is paused.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect(server.clientOptions);
   * const { revision } = await client.kv.put("a", "1");
   * await client.kv.put("a", "2");
   * await server.compact();
   * await assert.rejects(client.kv.get("a", { revision }), CompactedError);
   */
  async compact(): Promise<bigint> {
    const replica = await this.#activeReplica("compact");
    const { mvcc } = replica.machine;
    const revision = mvcc.currentRevision;
    if (revision > mvcc.compactRevision) {
      const command = { kind: "compact", revision, isPhysical: false } as const;
      const { result } = await replica.propose(command, encodeCompaction(command), systemUser);
      if (result.kind === "rejected") throw result.error;
    }
    return BigInt(revision);
  }

  /**
   * Freezes the server, as with SIGSTOP. Connections stay open, but requests get no response until
   * {@link TestServer.resume}. The server's clock stops too, so no lease expires. Idempotent.
   *
   * @example
   * await using server = await startTestServer();
   * await using client = await connect(server.clientOptions);
   * server.pause();
   * await assert.rejects(client.kv.get("a", { timeout: "100ms" }), TimeoutError);
   * server.resume();
   * await client.kv.get("a");
   */
  pause(): void {
    this.#assertOpen();
    this.#isPaused = true;
    this.#clock.stop();
    this.#setRule();
  }

  /** Resumes a paused server and delivers the data that was sent meanwhile. Does nothing if it is not paused. */
  resume(): void {
    this.#assertOpen();
    this.#isPaused = false;
    this.#clock.start();
    this.#setRule();
  }

  /**
   * Partitions the server from all clients until {@link TestServer.heal}. The server keeps running, so leases expire.
   * Calling it again changes the kind of partition.
   *
   * @param options `as` selects whether connections are reset (the default) or silently stalled.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect(server.clientOptions);
   * server.partition();
   * await assert.rejects(client.kv.put("a", "1", { timeout: "100ms" }));
   * server.heal();
   * await client.waitForReady();
   */
  partition({
    as = "reset",
  }: {
    /**
     * How the partition appears to clients:
     * - `reset`: open connections are reset, and so are new ones.
     * - `silence`: connections stay open but nothing is delivered, as with packet loss. Data that was sent meanwhile
     *   arrives after {@link TestServer.heal}.
     *
     * Default: `reset`.
     */
    readonly as?: "reset" | "silence";
  } = {}): void {
    this.#assertOpen();
    this.#partition = as;
    this.#setRule();
  }

  /** Ends a partition, so that clients can reach the server again. Does nothing if there is none. */
  heal(): void {
    this.#assertOpen();
    this.#partition = undefined;
    this.#setRule();
  }

  #setRule(): void {
    this.#proxy.setRule({
      isHeld: this.#isPaused || this.#partition === "silence",
      isReset: this.#partition === "reset",
    });
  }

  /**
   * Shuts the server down gracefully, as on SIGTERM, and starts it again with the same endpoint and data. In-flight
   * requests complete, and leases restart with their full TTL. Resumes a paused server, but does not heal a partition.
   *
   * @returns A promise that resolves when the server is ready again.
   */
  async restart(): Promise<void> {
    this.resume();
    await this.#replaceMember(async (member) => member.close());
  }

  /**
   * Kills the server, as with SIGKILL, and starts it again with the same endpoint. Connections are reset. In-flight
   * requests get no response and may or may not have been applied; acknowledged writes survive. Resumes a paused
   * server, but does not heal a partition.
   *
   * @returns A promise that resolves when the server is ready again.
   */
  async crash(): Promise<void> {
    this.resume();
    await this.#replaceMember(async (member) => {
      // The old member keeps the original environment, so nothing it does while shutting down is observable.
      this.#env = this.#env.copy();
      this.#proxy.resetConnections();
      await member.close();
    });
  }

  /** Stops the member with `end` and starts a new one. Concurrent calls run in call order. */
  async #replaceMember(end: (member: OpenMember) => Promise<void>): Promise<void> {
    this.#member = this.#member.then(async (member) => {
      this.#proxy.setUpstream(undefined);
      await end(member);
      this.#assertOpen();
      return this.#startMember();
    });
    await this.#member;
  }

  async #startMember(): Promise<OpenMember> {
    const member = await startMemberOn(this.#env, memberConfigOf(this.endpoint, this.#settings), {
      logger: toServerLogger(this.#logger),
      onFailed: (error) => this.#onFailed(error),
      onRemoved: () => this.#onFailed(new Error("the member was removed from the cluster")),
    });
    this.#proxy.setUpstream(member.clientUrls[0]);
    return member;
  }

  /**
   * A production member would exit here. Disconnect the clients likewise, and report the error from the next method
   * call.
   */
  #onFailed(cause: unknown): void {
    this.#failure = new Error(`the test server failed: ${(cause as Error).message}`, { cause });
    this.#proxy.setUpstream(undefined);
    this.#proxy.resetConnections();
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) {
      throw new Error("this test server is closed; start another one with startTestServer()");
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Returns the replica, or throws if the server is closed, failed or paused. */
  async #activeReplica(call: string): Promise<Replica> {
    this.#assertOpen();
    const { replica } = await this.#member;
    this.#assertOpen();
    if (this.#isPaused) throw new Error(`the test server is paused: call resume() before ${call}()`);
    return replica;
  }

  /**
   * Resets all connections, stops the server and discards its data. Afterwards it holds nothing that keeps the process
   * alive. Idempotent.
   *
   * @throws Error if the server stopped earlier because of a fatal error, which is the `cause`.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#clock.start();
    await this.#proxy.close();
    await this.#member.then(
      (member) => member.close(),
      () => undefined,
    );
    this.#clock.close();
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Calls {@link TestServer.close}. Enables `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

function toMemberSettings(settings: TestServerOptions["settings"] = {}): Partial<MemberConfig> {
  checkOptions(
    settings,
    ["apiVersion", "authTokenTtl", "quotaBytes", "maxRequestBytes", "maxTxnOps", "watchProgressInterval"],
    "settings",
  );
  const { authTokenTtl, watchProgressInterval, ...limits } = settings;
  return {
    ...limits,
    ...(authTokenTtl === undefined ? {} : { authTokenTtlMs: ttlToMs(authTokenTtl, "authTokenTtl") }),
    ...(watchProgressInterval === undefined
      ? {}
      : { watchProgressIntervalMs: toMs(watchProgressInterval, "watchProgressInterval") }),
  };
}
