// The servers that the metric cases act on: in-process members on LMDB, with a clock and a disk that a case can disturb.
import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { StorageError } from "../../../server/core/storage/backend.ts";
import type { Env } from "../../../server/lifecycle/env.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { type OpenMember, startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** Defers callbacks while it is held. */
class Gate {
  #deferred: (() => void)[] | undefined;

  hold(): void {
    this.#deferred ??= [];
  }

  pass(callback: () => void): void {
    if (this.#deferred === undefined) callback();
    else this.#deferred.push(callback);
  }

  wait(): Promise<void> {
    return new Promise((resolve) => this.pass(resolve));
  }

  release(): void {
    const deferred = this.#deferred ?? [];
    this.#deferred = undefined;
    for (const callback of deferred) callback();
  }
}

export class TestMember {
  readonly spec: MemberSpec;
  /** Holds the work that the member schedules for the next event loop turn, such as watcher catch-up. */
  readonly turns = new Gate();
  readonly fsyncs = new Gate();
  readonly defragmentation = new Gate();
  /** Added to the member's monotonic clock. Timers are not affected. */
  clockOffsetMs = 0;
  readonly volumes = {
    data: { freeBytes: 50e9, totalBytes: 100e9 },
    wal: { freeBytes: 5e9, totalBytes: 10e9 },
  };
  failsToCreateSnapshots = false;
  #member: OpenMember | undefined;

  constructor(spec: MemberSpec) {
    this.spec = spec;
  }

  get id(): bigint {
    assert(this.#member !== undefined);
    return this.#member.memberId;
  }

  #env(walDir: string): Env {
    const { clock, disk } = systemEnv;
    const volumeOf = (path: string) => this.volumes[path.startsWith(walDir) ? "wal" : "data"];
    return {
      ...systemEnv,
      clock: {
        ...clock,
        nowMs: () => clock.nowMs() + this.clockOffsetMs,
        nextTurn: (callback) => this.turns.pass(() => clock.nextTurn(callback)),
      },
      disk: {
        ...disk,
        freeBytes: (path) => volumeOf(path).freeBytes,
        totalBytes: (path) => volumeOf(path).totalBytes,
        open: (path, mode) => {
          const file = disk.open(path, mode);
          const writeDurably = file.writeDurably.bind(file);
          file.writeDurably = (...args) => this.fsyncs.wait().then(() => writeDurably(...args));
          return file;
        },
      },
      openStore: async (...args) => {
        const store = await systemEnv.openStore(...args);
        const openDump = store.openDump.bind(store);
        store.openDump = async (...args) => {
          if (this.failsToCreateSnapshots) throw new StorageError("no-space", "injected failure");
          return openDump(...args);
        };
        const defragment = store.defragment.bind(store);
        store.defragment = async (...args) => {
          await this.defragmentation.wait();
          return defragment(...args);
        };
        return store;
      },
    };
  }

  async start(...flags: string[]): Promise<void> {
    const { name, dataDir, clientUrl, peerUrl } = this.spec;
    const walDir = `${dataDir}-wal`;
    const resolved = await resolveConfig(
      [...memberFlags({ name, dataDir, clientUrl, peerUrl }), `--wal-dir=${walDir}`, ...flags],
      { XDG_STATE_HOME: join(dataDir, "..") },
    );
    assert(resolved.kind === "config", JSON.stringify(resolved));
    const options = { logger: silentLogger, onFailed: assert.ifError };
    this.#member = await startMemberOn(this.#env(walDir), resolved.config.member, options);
  }

  async stop(): Promise<void> {
    for (const gate of [this.turns, this.fsyncs, this.defragmentation]) gate.release();
    await this.#member?.close();
  }
}

export interface Fixture {
  readonly t: TestContext;
  /** Runs from the start, as a single-member cluster. */
  readonly m1: TestMember;
  /** Not started. */
  readonly m2: TestMember;
  /** Connected to m1. */
  readonly client: Client;
}

/** Avoids false liveness failures on a loaded machine. */
export const clientOptions = { requestTimeout: "60s", liveness: { probeAfter: "60s", deadAfter: "120s" } } as const;

export async function startFixture(t: TestContext, ...flags: string[]): Promise<Fixture> {
  let client: Client | undefined;
  t.after(async () => {
    await client?.close({ timeout: 0 });
    await Promise.all([m1.stop(), m2.stop()]);
  });
  const [first, second] = await planMembers(tempDir(t), 2);
  const m1 = new TestMember(first);
  const m2 = new TestMember(second!);
  await m1.start(...flags);
  client = await connect({ endpoints: first.clientUrl, ...clientOptions });
  return { t, m1, m2, client };
}
