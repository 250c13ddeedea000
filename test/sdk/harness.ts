// Shared setup of the SDK tests: one server per target and file.
import { after, before, describe } from "node:test";
import { type Client, type ClientOptions, connect } from "../../sdk/index.ts";
import {
  isEtcdOnly,
  type ServerUnderTest,
  type StartOptions,
  type Target,
  targets,
} from "../support/server-under-test.ts";

/** Short elections, so that servers start fast and leases of 1 s are granted. */
export const fastArgs = ["--heartbeat-interval", "10", "--election-timeout", "100"] as const;
export const fastClient = { electionTimeout: 100 } as const;
/** Long timeouts, for busy machines. Liveness tests set their own. */
export const lenientLiveness = { connectTimeout: "20s", liveness: { probeAfter: "15s", deadAfter: "30s" } } as const;

/** Tests share one event loop. With more of them, a round trip on a busy machine can exceed the SDK's fixed timeouts. */
const maxConcurrentTests = 5;

/** Shared by the targets, so that a prefix also identifies a test in process-wide warnings and diagnostics channels. */
let prefixes = 0;

export interface World {
  readonly target: Target;
  readonly server: ServerUnderTest;
  /** A client that is closed at the end of the file, or earlier by the test. */
  connect(options?: Partial<ClientOptions>): Promise<Client>;
  /** A prefix that no other test in this process uses, whatever its target. */
  prefix(): string;
}

/**
 * Runs `define` once per target, with a fresh server that stops after the tests. With `isConcurrent` the tests run in
 * parallel.
 */
export function eachTarget(
  define: (world: World) => void,
  { isConcurrent = false, ...options }: StartOptions & { readonly isConcurrent?: boolean } = {},
): void {
  for (const target of targets().filter(({ name }) => name === "etcd" || !isEtcdOnly)) {
    describe(`against ${target.name}`, { concurrency: isConcurrent ? maxConcurrentTests : 1 }, () => {
      let server: ServerUnderTest | undefined;
      const clients: Client[] = [];
      before(async () => {
        server = await target.start({ ...options, args: [...fastArgs, ...(options.args ?? [])] });
      });
      after(async () => {
        await Promise.all(clients.map((client) => client.close()));
        await server?.dispose();
      });
      define({
        target,
        get server(): ServerUnderTest {
          if (server === undefined) throw new Error("the server is not started before the tests run");
          return server;
        },
        async connect(clientOptions = {}) {
          const client = await connect({
            endpoints: this.server.endpoint,
            ...fastClient,
            ...lenientLiveness,
            ...clientOptions,
          });
          clients.push(client);
          return client;
        },
        prefix: () => `t${++prefixes}/`,
      });
    });
  }
}

/** Returns the error that `promise` rejects with, and throws if it resolves. */
export async function rejection(promise: Promise<unknown>): Promise<Error> {
  try {
    await promise;
  } catch (error) {
    return error as Error;
  }
  throw new Error("expected a rejection, found a value");
}
