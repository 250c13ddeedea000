// A member for tests, with a hand on everything that the world does to one.
import { type Duration, toMs } from "../../sdk/index.ts";
import { type Logger, silentLogger } from "../lib/logger.ts";
import { encodeCompactionRequest } from "../replica/maintenance/auto-compactor.ts";
import type { Replica } from "../replica/replica.ts";
import { type OpenMember, startMemberOn } from "../server.ts";
import { systemUser } from "../state/auth/auth-command.ts";
import { FaultProxy } from "./fault-proxy.ts";
import { MemberClock } from "./member-clock.ts";
import { memberConfigOf, type TestSettings } from "./member-config.ts";
import { MemoryEnv } from "./memory-env.ts";

export interface TestServerOptions {
  /** Gets what the server logs. Default: nobody does. */
  readonly logger?: Logger;
  /** Limits and times to run into. Default: those of `quorate start`. */
  readonly settings?: TestSettings;
}

export interface PartitionOptions {
  /**
   * What clients see of it:
   * - `reset`: connections break, and new ones do so at once;
   * - `silence`: connections stay, and nothing gets through, as where packets are lost. What was sent arrives after
   *   {@link TestServer.heal}.
   *
   * Default: `reset`.
   */
  readonly as?: "reset" | "silence";
}

/**
 * Starts a server in this process: a cluster of one member, in memory, on a free port of 127.0.0.1. It is the same server
 * that runs in production, so whatever speaks etcd's API can be tested with it. As many as you like run side by side.
 *
 * In Jest a CommonJS project needs nothing for it; one of ES modules needs `NODE_OPTIONS=--experimental-vm-modules`, as Jest
 * always does for those.
 *
 * @example
 * await using server = await startTestServer();
 * await using client = await connect({ endpoints: server.endpoint });
 * await client.kv.put("greeting", "hello");
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  return TestServer.start(options);
}

/** A running server for tests, made by {@link startTestServer}. Close it at the end, or declare it with `await using`. */
export class TestServer implements AsyncDisposable {
  /** Where clients connect to: `http://127.0.0.1:port`. It stays the same for as long as the server lives. */
  readonly endpoint: string;
  readonly #options: TestServerOptions;
  readonly #proxy: FaultProxy;
  readonly #clock = new MemberClock();
  #env = new MemoryEnv(this.#clock);
  /** The member of now, or the one that is about to come. */
  #member: Promise<OpenMember>;
  #isPaused = false;
  #partition: PartitionOptions["as"];
  /** Why the member cannot go on. */
  #failure: Error | undefined;
  #closing: Promise<void> | undefined;

  private constructor(proxy: FaultProxy, options: TestServerOptions) {
    this.#proxy = proxy;
    this.#options = options;
    this.endpoint = proxy.url;
    this.#member = this.#startMember();
  }

  /** @internal */
  static async start(options: TestServerOptions): Promise<TestServer> {
    const server = new TestServer(await FaultProxy.open(), options);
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
   * Lets time pass for the server at once, so that leases run out, logins expire and history is compacted as if it had
   * been waited for. Resolves when what ran out is gone. Clients' own clocks stay as they are: one learns that its lease
   * is gone when it next asks to keep it, which is within a third of the lease's time.
   *
   * An hour takes a fraction of a second, a day some seconds.
   *
   * @param duration `"30s"`, `"5m"`, or milliseconds.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect({ endpoints: server.endpoint });
   * const { id } = await client.lease.grant({ ttl: "10s" });
   * await client.kv.put("worker/1", "here", { leaseId: id });
   * await server.advance("10s");
   * assert.equal(await client.kv.get("worker/1"), undefined);
   */
  async advance(duration: Duration): Promise<void> {
    const byMs = toMs(duration, "duration");
    const { lessor } = await this.#activeReplica("advance");
    await this.#clock.advance(byMs);
    while (lessor.hasEnded && this.#failure === undefined && this.#closing === undefined) {
      await new Promise<void>((resolve) => this.#clock.nextTurn(resolve));
    }
    this.#assertOpen();
  }

  /**
   * Ends a lease as if its time had run out: its keys are deleted, watchers hear of it, and whoever keeps it alive is told
   * that it is gone when it next asks, which is within a third of the lease's time.
   *
   * @throws Error when there is no such lease.
   * @example
   * await using server = await startTestServer();
   * await using client = await connect({ endpoints: server.endpoint });
   * const session = await openSession(client);
   * const lock = await new Mutex(client, "orders/42", { session }).acquire();
   * await server.expire(session.id);
   * const write = lock.commit(client.txn().then(op.put("orders/42/state", "shipped")));
   * await assert.rejects(write, LockLostError);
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
    throw new Error(`there is no lease ${leaseId.toString(16)} on this server: it has ended, or was granted elsewhere`);
  }

  /**
   * Forgets all history before the current revision, which is returned. Reads and watches from older revisions fail from
   * now on, and clients that were away have to find out what they missed.
   *
   * @example
   * await using server = await startTestServer();
   * await using client = await connect({ endpoints: server.endpoint });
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
      const request = encodeCompactionRequest(revision);
      const { result } = await replica.propose({ kind: "compact", revision, isPhysical: false }, request, systemUser);
      if (result.kind === "rejected") throw result.error;
    }
    return BigInt(revision);
  }

  /**
   * The server goes silent, as a process that gets SIGSTOP: connections stay open, what is sent waits unanswered until
   * {@link TestServer.resume}, and its time stands still, so that no lease runs out. Twice is fine.
   *
   * @example
   * await using server = await startTestServer();
   * await using client = await connect({ endpoints: server.endpoint });
   * server.pause();
   * await assert.rejects(client.kv.get("a", { timeout: "100ms" }), DeadlineError);
   * server.resume();
   * await client.kv.get("a");
   */
  pause(): void {
    this.#assertOpen();
    this.#isPaused = true;
    this.#clock.stop();
    this.#setRule();
  }

  /** Ends a pause. Fine when there is none. */
  resume(): void {
    this.#assertOpen();
    this.#isPaused = false;
    this.#clock.start();
    this.#setRule();
  }

  /**
   * Cuts the server off from all clients until {@link TestServer.heal}. It goes on by itself, and leases run out. Called
   * again, it is as the last call says.
   *
   * @example
   * await using server = await startTestServer();
   * await using client = await connect({ endpoints: server.endpoint });
   * server.partition();
   * await assert.rejects(client.kv.put("a", "1", { timeout: "100ms" }));
   * server.heal();
   * await client.waitForReady();
   */
  partition({ as = "reset" }: PartitionOptions = {}): void {
    this.#assertOpen();
    this.#partition = as;
    this.#setRule();
  }

  /** Lets clients reach the server again. Fine when they can. */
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
   * Stops the server as SIGTERM does, and starts it again on the same port with the same data. Calls under way are
   * answered, leases live on with their full time. Ends a pause; a partition stays.
   */
  async restart(): Promise<void> {
    this.resume();
    await this.#replaceMember(async (member) => member.close());
  }

  /**
   * Ends the server as SIGKILL does, and starts it again on the same port: connections break, calls under way get no answer
   * and may have been carried out or not, and everything that was acknowledged is there. Ends a pause; a partition stays.
   */
  async crash(): Promise<void> {
    this.resume();
    await this.#replaceMember(async (member) => {
      // From here on the old member changes nothing that anybody sees, and may end in its own time.
      this.#env = this.#env.copy();
      this.#proxy.breakOff();
      await member.close();
    });
  }

  /** One at a time, in the order of the calls. */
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
    const { logger = silentLogger, settings = {} } = this.#options;
    const member = await startMemberOn(this.#env, memberConfigOf(this.endpoint, settings), {
      logger,
      onFailed: (error) => this.#onFailed(error),
      onRemoved: () => this.#onFailed(new Error("it was removed from its cluster")),
    });
    this.#proxy.setUpstream(member.clientUrls[0]);
    return member;
  }

  /** In production the process would end here. Its clients see the same, and whoever runs the test is told why. */
  #onFailed(cause: unknown): void {
    this.#failure = new Error(`the test server cannot go on: ${(cause as Error).message}`, { cause });
    this.#proxy.setUpstream(undefined);
    this.#proxy.breakOff();
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) {
      throw new Error("this test server is closed; start another one with startTestServer()");
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** What the member consists of, if it can do anything. */
  async #activeReplica(call: string): Promise<Replica> {
    this.#assertOpen();
    const { replica } = await this.#member;
    this.#assertOpen();
    if (this.#isPaused) throw new Error(`the test server is paused: call resume() before ${call}()`);
    return replica;
  }

  /**
   * Breaks off all connections and ends the server with its data. Nothing of it keeps the process alive then. Twice is
   * fine.
   * @throws Error when the server had met a fault that no server should meet.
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

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
