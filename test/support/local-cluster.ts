// Runs the members of a cluster in this process, on real LMDB and real sockets, with a clock that can skip ahead.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { LogFields, StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import { type Client, connect } from "../../sdk/index.ts";
import type { Env } from "../../server/lifecycle/env.ts";
import { systemEnv } from "../../server/lifecycle/system-env.ts";
import { type OpenMember, startMemberOn } from "../../server/server.ts";
import { resolveConfig } from "../../tools/cli/serve/resolve-config.ts";
import { runInProcess } from "../tools/cli/run-program.ts";
import { type MemberSpec, memberFlags, planMembers, withoutBackups } from "./members.ts";
import { waitFor } from "./wait.ts";

/** Follows the system clock. Skipping fires only the timers of background tasks, not those of Raft and requests. */
export class SkippingClock implements Clock {
  #monotonicOffsetMs = 0;
  #wallOffsetMs = 0;
  readonly #longTimers = new Set<{ readonly delayMs: number; readonly dueMs: number; fire(): void }>();
  readonly nextTurn = (callback: () => void): void => systemClock.nextTurn(callback);
  readonly nowMs = (): number => systemClock.nowMs() + this.#monotonicOffsetMs;
  readonly wallMs = (): number => systemClock.wallMs() + this.#wallOffsetMs;

  setTimer(delayMs: number, callback: () => void): Timer {
    if (delayMs < 10_000) return systemClock.setTimer(delayMs, callback);
    const cancel = (): void => {
      timer.cancel();
      this.#longTimers.delete(entry);
    };
    const fire = (): void => {
      cancel();
      callback();
    };
    const entry = { delayMs, dueMs: this.nowMs() + delayMs, fire };
    const timer = systemClock.setTimer(delayMs, fire);
    this.#longTimers.add(entry);
    return { cancel };
  }

  /** Advances both times. Requests in flight time out. */
  skip(ms: number): void {
    this.#monotonicOffsetMs += ms;
    this.skipWall(ms);
    for (const timer of [...this.#longTimers]) if (timer.dueMs <= this.nowMs()) timer.fire();
  }

  /** Returns the number of pending timers that were set with this delay. */
  timersOf(delayMs: number): number {
    return [...this.#longTimers].filter((timer) => timer.delayMs === delayMs).length;
  }

  /** Fires the timers that were set with this delay, without advancing the time. */
  fireEarly(delayMs: number): void {
    for (const timer of [...this.#longTimers]) if (timer.delayMs === delayMs) timer.fire();
  }

  skipWall(ms: number): void {
    this.#wallOffsetMs += ms;
  }
}

export interface ClusterLogLine {
  /** The index of the member. */
  readonly member: number;
  readonly message: string;
  readonly fields: LogFields;
}

/** The flags of all members, or those of each by its index. */
type ClusterFlags = readonly string[] | ((index: number) => readonly string[]);

export class LocalCluster implements AsyncDisposable {
  readonly clock = new SkippingClock();
  readonly dir = mkdtempSync(join(tmpdir(), "quorate-cluster-"));
  /** Undefined for a stopped member. */
  readonly members: (OpenMember | undefined)[] = [];
  /** The log lines of all members, in order. */
  readonly lines: ClusterLogLine[] = [];
  onLine: (line: ClusterLogLine) => void = () => undefined;
  #specs: readonly MemberSpec[] = [];
  readonly #flags: ClusterFlags;
  readonly #env: Partial<Env>;

  private constructor(flags: ClusterFlags, env: Partial<Env>) {
    this.#flags = flags;
    this.#env = env;
  }

  static async start(size: number, flags: ClusterFlags = [], env: Partial<Env> = {}): Promise<LocalCluster> {
    const cluster = new LocalCluster(flags, env);
    await cluster.#startAll(size);
    return cluster;
  }

  async #startAll(size: number): Promise<void> {
    this.#specs = await planMembers(this.dir, size);
    await Promise.all(this.#specs.map((_, index) => this.start(index)));
  }

  get endpoints(): string[] {
    return this.#specs.map(({ clientUrl }) => clientUrl);
  }

  /** Starts a stopped member. `flags` replaces the flags of the cluster. */
  async start(index: number, flags = this.#flags): Promise<void> {
    const own = typeof flags === "function" ? flags(index) : flags;
    const resolved = await resolveConfig([...memberFlags(this.#specs[index]!), ...withoutBackups(own)], {});
    assert(resolved.kind === "config", JSON.stringify(resolved));
    const logger: StructuredLogger = {
      log: (_level, message, fields = {}) => {
        this.lines.push({ member: index, message, fields });
        this.onLine({ member: index, message, fields });
      },
      child: () => logger,
    };
    const env = { ...systemEnv, clock: this.clock, hasOwnProcess: false, ...this.#env };
    const onFailed = (error: unknown): never => assert.fail(error as Error);
    this.members[index] = await startMemberOn(env, resolved.config.member, { logger, onFailed });
  }

  async stop(index: number): Promise<void> {
    const member = this.members[index];
    this.members[index] = undefined;
    await member?.close();
  }

  /** Resolves with the index of the leader, once there is one. */
  async leader(): Promise<number> {
    const find = (): number => this.members.findIndex((member) => member?.replica.roleState.role === "leader");
    await waitFor("there is a leader", () => find() !== -1);
    return find();
  }

  /** Enables auth and returns a client for root. */
  async connectAsRoot(): Promise<Client> {
    const options = { endpoints: this.endpoints, requestTimeout: "60s" } as const;
    for (const command of ["user add root:secret", "role add root", "user grant-role root root", "auth enable"]) {
      const { status, stderr } = await runInProcess([...command.split(" "), `--endpoints=${this.endpoints[0]}`]);
      assert.equal(status, 0, stderr);
    }
    return connect({ ...options, credentials: { username: "root", password: "secret" } });
  }

  logged(message: string): ClusterLogLine[] {
    return this.lines.filter((line) => line.message === message);
  }

  /** Returns the value of an unlabelled metric, or NaN. */
  async metric(index: number, name: string): Promise<number> {
    const text = await (await fetch(`${this.endpoints[index]}/metrics`)).text();
    return Number(new RegExp(`^${name} (.*)$`, "m").exec(text)?.[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const index of this.members.keys()) await this.stop(index);
    rmSync(this.dir, { recursive: true, force: true });
  }
}
