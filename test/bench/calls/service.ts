// The instances of one scenario, and the load on them.
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { connect as connectTcp } from "node:net";
import { type FetchOptions, Registry, type ServiceRequestInit } from "../../../recipes/index.ts";
import { type Client, QuorateError } from "../../../sdk/index.ts";
import { listen } from "../../recipes/registry/backends.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { sleep } from "../../support/wait.ts";

export interface Result {
  /** Whether the call got a complete response of 2xx. */
  readonly isOk: boolean;
  readonly body: string;
  readonly durationMs: number;
}

export type Call = (init?: ServiceRequestInit) => Promise<Result>;

export class Service implements AsyncDisposable {
  readonly #client: Client;
  readonly #registry: Registry;
  readonly #endpoint: string;
  readonly #name: string;
  readonly #cleanups: (() => unknown)[] = [];

  constructor(client: Client, endpoint: string, name: string) {
    this.#client = client;
    this.#registry = new Registry(client);
    this.#endpoint = endpoint;
    this.#name = name;
  }

  /**
   * Starts an instance in this process.
   *
   * @param options.isPlainKey Whether it writes and deletes its key itself, as a Go service does.
   * @returns A function that deregisters it, keeps serving for a second, and closes it once its requests have ended.
   */
  async start(listener: RequestListener, { weight = 1, isPlainKey = false } = {}): Promise<() => Promise<void>> {
    const server = createServer(listener);
    const backend = await listen(server);
    this.#cleanups.push(backend[Symbol.dispose]);
    const { address } = backend;
    const key = `services/${this.#name}/${address}`;
    const registration = isPlainKey
      ? undefined
      : await this.#registry.register({ service: this.#name, address, weight });
    if (isPlainKey) await this.#client.kv.put(key, JSON.stringify({ Op: 0, Addr: address }));
    return async () => {
      await (registration?.close() ?? this.#client.kv.delete(key));
      await sleep(1000);
      await once(server.close(), "close");
    };
  }

  /** Starts an instance in a process of its own, with the default session. */
  async launch(): Promise<TestProcess> {
    return this.#launch(`import { connect, Registry } from "${new URL("../../../recipes/everything.ts", import.meta.url)}";
      const server = createServer((_, response) => response.end());
      await once(server.listen(0, "127.0.0.1"), "listening");
      const registry = new Registry(await connect("${this.#endpoint}"));
      await registry.register({ service: "${this.#name}", address: "127.0.0.1", port: server.address().port });`);
  }

  /** Registers a port whose accept queue is full, so that Linux drops further SYNs. */
  async startDroppingSyns(): Promise<void> {
    const child = await this.#launch(`const server = createServer();
      await once(server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }), "listening");`);
    await child.suspend();
    const port = Number.parseInt(child.stdout, 10);
    // Linux queues one connection more than the backlog.
    for (let count = 0; count < 2; count++) {
      const socket = connectTcp(port, "127.0.0.1");
      this.#cleanups.push(() => socket.destroy());
      await once(socket, "connect");
    }
    await this.#registry.register({ service: this.#name, address: "127.0.0.1", port });
  }

  /** Returns a function that calls the service. A failed call resolves too. */
  caller(options: FetchOptions = {}): Call {
    const fetch = this.#registry.createFetch(options);
    this.#cleanups.push(() => fetch.close());
    return async (init) => {
      const startMs = performance.now();
      try {
        const response = await fetch(`http://${this.#name}/`, init);
        return { isOk: response.ok, body: await response.text(), durationMs: performance.now() - startMs };
      } catch (error) {
        if (!(error instanceof QuorateError || init?.signal?.aborted)) throw error;
        return { isOk: false, body: "", durationMs: performance.now() - startMs };
      }
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }

  async #launch(program: string): Promise<TestProcess> {
    const imports = 'import { once } from "node:events"; import { createServer } from "node:http";';
    const child = launchNode([
      "--input-type=module",
      "-e",
      `${imports} ${program} console.log(server.address().port + " ready");`,
    ]);
    this.#cleanups.push(() => child.kill());
    await child.waitForOutput("ready");
    return child;
  }
}

/** Starts `count` calls at a fixed rate, whether or not earlier ones have ended. Resolves when the last has started. */
export async function startCalls(
  count: number,
  intervalMs: number,
  call: (index: number) => Promise<Result>,
): Promise<Promise<Result>[]> {
  const startMs = performance.now();
  const calls: Promise<Result>[] = [];
  for (let index = 0; index < count; index++) {
    await sleep(Math.max(0, startMs + index * intervalMs - performance.now()));
    calls.push(call(index));
  }
  return calls;
}

/** Runs `concurrency` loops of calls while `isRunning` holds. */
export async function loopCalls(
  concurrency: number,
  isRunning: (ended: number) => boolean,
  call: () => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const loop = async (): Promise<void> => {
    while (isRunning(results.length)) results.push(await call());
  };
  await Promise.all(Array.from({ length: concurrency }, loop));
  return results;
}
