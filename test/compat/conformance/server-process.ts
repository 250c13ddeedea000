// Adapts the servers of test/support for the conformance runner.
import { spawnSync } from "node:child_process";
import { findEtcd as findTool, type Target, targets } from "../../support/server-under-test.ts";

export interface Program {
  readonly name: "quorate" | "etcd";
  readonly target: Target;
  /** The version that etcd reports. Undefined for Quorate. */
  readonly version: string | undefined;
}

export interface RunningServer {
  /** host:port for clients; the same after a restart. */
  readonly endpoint: string;
  /** Kills the process and restarts it with the same data. */
  restart(): Promise<void>;
  close(): Promise<void>;
}

/** Finds etcd in $QUORATE_ETCD_DIR or on PATH. */
export function findEtcd(): Program | undefined {
  const file = findTool("etcd");
  const target = targets().find(({ name }) => name === "etcd");
  if (file === undefined || target === undefined) return undefined;
  const { stdout } = spawnSync(file, ["--version"], { encoding: "utf8" });
  const version = /etcd Version: (\S+)/.exec(stdout ?? "")?.[1];
  return version === undefined ? undefined : { name: "etcd", target, version };
}

export const findEtcdctl = (): string | undefined => findTool("etcdctl");

export function findMember(): Program | undefined {
  const target = targets().find(({ name }) => name === "quorate");
  return target === undefined ? undefined : { name: "quorate", target, version: undefined };
}

/** Starts a fresh server and resolves when it is ready. */
export async function startServer(program: Program, flags: readonly string[] = []): Promise<RunningServer> {
  const server = await program.target.start({ name: "conformance", args: flags });
  return {
    endpoint: server.endpoint.replace("http://", ""),
    restart: async () => {
      await server.kill();
      await server.start();
    },
    // The data is discarded, so skip the graceful shutdown.
    close: async () => {
      await server.kill();
      await server.dispose();
    },
  };
}
