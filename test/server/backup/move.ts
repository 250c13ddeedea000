// Moves data between members of ours and genuine etcd servers, by the commands that a person would type.
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Client } from "../../../sdk/index.ts";
import { quorateProgram } from "../../support/paths.ts";
import { describeExit, launch } from "../../support/process.ts";
import { findEtcd, type ServerUnderTest, type Target, targets } from "../../support/server-under-test.ts";

/** Both programs and etcd's two tools; undefined, and said so, where there is no etcd. */
export interface BothSides {
  readonly quorate: Side;
  readonly etcd: Side;
}

interface Side {
  readonly target: Target;
  /** Program and first arguments of the command that saves, and of the one that restores. */
  readonly save: readonly string[];
  readonly restore: readonly string[];
}

export function findBothSides(): BothSides | undefined {
  const [etcdctl, etcdutl] = [findEtcd("etcdctl"), findEtcd("etcdutl")];
  const [quorate, etcd] = ["quorate", "etcd"].map((name) => targets().find((target) => target.name === name));
  if (quorate === undefined || etcd === undefined || etcdctl === undefined || etcdutl === undefined) return undefined;
  const own = [process.execPath, quorateProgram];
  return {
    quorate: { target: quorate, save: own, restore: own },
    etcd: { target: etcd, save: [etcdctl], restore: [etcdutl] },
  };
}

/** Runs a program to its end, which must be a good one. Returns what it wrote to standard output. */
export async function run(
  command: readonly string[],
  onStart: (pid: number) => void = () => undefined,
): Promise<string> {
  const child = launch(command[0] as string, command.slice(1));
  onStart(child.pid);
  const exit = await child.closed;
  if (exit[0] !== 0) throw new Error(`${command.join(" ")} exited with ${describeExit(exit)}: ${child.stderr}`);
  return child.stdout;
}

/** Saves a snapshot of a running server with one side's tools. */
export function save(side: Side, server: ServerUnderTest, path: string): Promise<string> {
  return run([...side.save, "--endpoints", server.endpoint, "snapshot", "save", path]);
}

/** Starts a server of this side from a snapshot. Dispose of it at the end. */
export async function startFrom(
  side: Side,
  path: string,
  folder: string,
  onRestore?: (pid: number) => void,
): Promise<ServerUnderTest> {
  const dataDir = join(folder, `${side.target.name}-from-snapshot`);
  await run([...side.restore, "snapshot", "restore", path, "--data-dir", dataDir], onRestore);
  return side.target.start({ dataDir, startTimeoutMs: 120_000 });
}

/** Both hold the same keys and the same history since the last compaction. */
export async function assertSame(one: Client, other: Client, revision: bigint): Promise<void> {
  const [left, right] = await Promise.all([one, other].map((client) => client.maintenance.hashKv({ revision })));
  assert.equal(left?.hash, right?.hash, `hashes of all keys at revision ${revision}`);
  assert.equal(left?.compactRevision, right?.compactRevision);
}
