// Adapts the servers of test/support for the conformance runner.
import { etcdVersion } from "../../support/requirements.ts";
import { etcdTarget, quorateTarget, type Target } from "../../support/server-under-test.ts";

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

/** @throws Error if etcd is not installed. */
export const etcdServer = (): Program => ({ name: "etcd", target: etcdTarget(), version: etcdVersion() });

export const quorateServer = (): Program => ({ name: "quorate", target: quorateTarget(), version: undefined });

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
