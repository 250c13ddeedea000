// A cluster whose members are replaced one at a time while a client writes through all of them.
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { ClientError, Status } from "nice-grpc";
import { readMemberMetrics } from "../../../tools/diagnostics/member-metrics.ts";
import { type MemberSpec, planMembers } from "../../support/members.ts";
import { createMember, type ServerUnderTest } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { allKeys, openWire } from "../../support/wire.ts";
import { withWire } from "../crash/fs-faults/writes.ts";

export type Build = NonNullable<Parameters<typeof createMember>[1]>;

/** The cluster feature version that a member has applied. */
export async function featureVersionAt({ clientUrl }: MemberSpec): Promise<number | undefined> {
  return readMemberMetrics(await (await fetch(`${clientUrl}/metrics`)).text(), 0).featureVersions?.current;
}

export class RollingCluster {
  readonly specs: readonly MemberSpec[];
  readonly members: ServerUnderTest[];
  readonly #acknowledged: string[] = [];
  #longestPauseMs = 0;
  readonly #done = new AbortController();

  private constructor(specs: readonly MemberSpec[], build: Build) {
    this.specs = specs;
    this.members = specs.map((spec) => createMember(spec, build));
  }

  /** Runs `scenario` under writes on three members of `build`, then checks that each member has every acknowledged write. */
  static async run(t: TestContext, build: Build, scenario: (cluster: RollingCluster) => Promise<void>): Promise<void> {
    const cluster = new RollingCluster(await planMembers(tempDir(t), 3), build);
    const play = async (): Promise<void> => {
      await scenario(cluster);
      await cluster.moreWrites();
      cluster.#done.abort();
    };
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
      await Promise.all([cluster.#write(), play()]);
      await cluster.#verify();
      t.diagnostic(`${cluster.#acknowledged.length} writes; longest pause ${Math.round(cluster.#longestPauseMs)} ms`);
    } finally {
      cluster.#done.abort();
      await Promise.all(cluster.members.map((member) => member.kill()));
    }
  }

  /** Stops a member gracefully and starts `build` on its data directory. */
  async replace(index: number, build: Build): Promise<ServerUnderTest> {
    await this.moreWrites();
    await this.members[index]!.stop();
    return this.start(index, build);
  }

  /** Starts `build` on the data directory of a member that has stopped. Resolves once it serves, which needs a quorum. */
  async start(index: number, build: Build): Promise<ServerUnderTest> {
    const member = createMember(this.specs[index]!, build);
    this.members[index] = member;
    await member.start();
    return member;
  }

  async moreWrites(): Promise<void> {
    const goal = this.#acknowledged.length + 100;
    await waitFor("writes succeed", () => this.#acknowledged.length >= goal);
  }

  async untilFeatureVersion(version: number): Promise<void> {
    const isReached = async () => (await Promise.all(this.specs.map(featureVersionAt))).every((at) => at === version);
    await waitFor(`every member is at feature version ${version}`, isReached);
  }

  async #write(): Promise<void> {
    const wires = this.specs.map(({ clientUrl }) => openWire(clientUrl));
    try {
      for (let i = 0, lastMs = performance.now(); !this.#done.signal.aborted; i++) {
        const key = `key/${i}`;
        try {
          await wires[i % wires.length]!.kv.put({ key: Buffer.from(key), value: Buffer.alloc(500, key) });
          this.#acknowledged.push(key);
          this.#longestPauseMs = Math.max(this.#longestPauseMs, performance.now() - lastMs);
          lastMs = performance.now();
        } catch (error) {
          // grpc-js reports a connection that closes during a call as CANCELLED.
          if (!(error instanceof ClientError && [Status.UNAVAILABLE, Status.CANCELLED].includes(error.code)))
            throw error;
          await sleep(5);
        }
      }
    } finally {
      for (const wire of wires) wire.close();
    }
  }

  async #verify(): Promise<void> {
    for (const { endpoint } of this.members) {
      const { kvs } = await withWire(endpoint, ({ kv }) => kv.range(allKeys));
      const intact = kvs.filter(({ key, value }) => Buffer.alloc(500, key).equals(value));
      const found = new Set(intact.map(({ key }) => Buffer.from(key).toString()));
      assert.deepEqual(
        this.#acknowledged.filter((key) => !found.has(key)),
        [],
      );
    }
  }
}
