// Helpers that migrate data between Quorate and etcd with their command-line tools.
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Client } from "../../../sdk/index.ts";
import { quorateProgram } from "../../support/paths.ts";
import { describeExit, launch } from "../../support/process.ts";
import { programPath, requires } from "../../support/requirements.ts";
import { etcdTarget, quorateTarget, type ServerUnderTest, type Target } from "../../support/server-under-test.ts";

/** The server and snapshot tools of both Quorate and etcd. */
export interface BothSides {
  readonly quorate: Side;
  readonly etcd: Side;
}

interface Side {
  readonly target: Target;
  /** The leading arguments of the save and restore commands. */
  readonly save: readonly string[];
  readonly restore: readonly string[];
}

export const requiresBothSides = requires("etcd", "etcdctl", "etcdutl");

export function bothSides(): BothSides {
  const own = [process.execPath, quorateProgram];
  return {
    quorate: { target: quorateTarget(), save: own, restore: own },
    etcd: { target: etcdTarget(), save: [programPath("etcdctl")], restore: [programPath("etcdutl")] },
  };
}

/** Runs a program, asserts that it succeeds, and returns its stdout. */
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

/** Starts a server from a snapshot. The caller must dispose of it. */
export async function startFrom(
  side: Side,
  path: string,
  dir: string,
  onRestore?: (pid: number) => void,
): Promise<ServerUnderTest> {
  const dataDir = join(dir, `${side.target.name}-from-snapshot`);
  const exact = side.target.name === "quorate" ? ["--exact"] : [];
  await run([...side.restore, "snapshot", "restore", path, "--data-dir", dataDir, ...exact], onRestore);
  return side.target.start({ dataDir, startTimeoutMs: 120_000 });
}

/** Asserts that both servers have the same keys and the same uncompacted history. */
export async function assertSame(one: Client, other: Client, revision: bigint): Promise<void> {
  const [left, right] = await Promise.all([one, other].map((client) => client.maintenance.hashKv({ revision })));
  assert.equal(left?.hash, right?.hash, `hashes of all keys at revision ${revision}`);
  assert.equal(left?.compactRevision, right?.compactRevision);
}
