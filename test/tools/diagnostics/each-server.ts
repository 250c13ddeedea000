// Runs tests against an in-memory Quorate member, and against etcd if it is available.
import { after, before, describe } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { fastArgs, fastClient, lenientLiveness } from "../../sdk/harness.ts";
import { targets } from "../../support/server-under-test.ts";

/** Generous, so that a loaded machine does not cause findings. */
export const unhurried = { timeoutMs: 20_000 } as const;

export interface World {
  /** `quorate` or `etcd`. */
  readonly name: string;
  readonly endpoint: string;
  /** Returns a client that is closed after the file's tests. */
  connect(): Promise<Client>;
  /** Returns a unique key prefix. */
  prefix(): string;
}

interface Server {
  readonly endpoint: string;
  end(): Promise<void>;
}

const inMemory = async (): Promise<Server> => {
  const server = await startTestServer();
  return { endpoint: server.endpoint, end: () => server.close() };
};

export function eachServer(define: (world: World) => void): void {
  const etcd = targets().find(({ name }) => name === "etcd");
  const starts: (readonly [string, () => Promise<Server>])[] = [["quorate", inMemory]];
  if (etcd !== undefined) {
    starts.push([
      "etcd",
      async () => {
        const server = await etcd.start({ args: fastArgs });
        return { endpoint: server.endpoint, end: () => server.dispose() };
      },
    ]);
  }
  for (const [name, start] of starts) {
    describe(`against ${name}`, () => {
      let server: Server;
      let prefixes = 0;
      const clients: Client[] = [];
      before(async () => {
        server = await start();
      });
      after(async () => {
        await Promise.all(clients.map((client) => client.close()));
        await server.end();
      });
      define({
        name,
        get endpoint() {
          return server.endpoint;
        },
        async connect() {
          const client = await connect({ endpoints: server.endpoint, ...fastClient, ...lenientLiveness });
          clients.push(client);
          return client;
        },
        prefix: () => `t${++prefixes}/`,
      });
    });
  }
}
