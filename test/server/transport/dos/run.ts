// Runs all attacks against a real member while normal clients put, get and watch. Reports their latency and the
// member's memory.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { type Client, connect } from "../../../../sdk/index.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { launchNode } from "../../../support/process.ts";
import type { ServerUnderTest } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { TestPki } from "../support/certificates.ts";
import { startMember } from "../support/member.ts";

export interface DosReport {
  /** Number of connections, by attack name. */
  readonly connections: ReadonlyMap<string, number>;
  /** Number of successful puts, gets and events of normal clients. */
  readonly served: number;
  /** Unexpected errors of normal clients. */
  readonly faults: readonly string[];
  /** Latencies of normal puts and gets, sorted. */
  readonly latenciesMs: readonly number[];
  readonly memoryBytes: { readonly before: number; readonly most: number };
  /** The member's log rate. */
  readonly logLinesPerSecond: number;
}

const attackersProgram = join(import.meta.dirname, "attackers.ts");
const readyLine = "ready\n";
const largeKeys = 30;

/** Generous timeouts, because the attackers compete with the member for CPU. */
const clientTimeouts = {
  requestTimeout: "60s",
  connectTimeout: "60s",
  liveness: { probeAfter: "30s", deadAfter: "60s" },
} as const;

export async function runDos(durationMs: number): Promise<DosReport> {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "member", hosts: ["localhost", "127.0.0.1"] });
  const [plainPort, tlsPort] = await freePorts(2);
  const endpoints = [
    `http://127.0.0.1:${plainPort}`,
    `https://127.0.0.1:${tlsPort}`,
    `unix://${join(pki.folder, "member.sock")}`,
  ];
  await using member = await startMember({
    clientUrls: endpoints.join(","),
    args: ["--cert-file", certFile, "--key-file", keyFile],
  });
  const clients = await Promise.all(
    endpoints.map((endpoint) => connect({ ...clientTimeouts, endpoints: endpoint, tls: { ca: authority.certPem } })),
  );
  try {
    await prepare(clients[0]!);
    const honest = clients.map((client, index) => new HonestClient(client, `honest/${index}`));
    // Warm up first, so that only the attacks' memory is measured.
    await live(honest, 1_000);
    const before = memoryOf(member);
    const filesBefore = await openFilesOf(endpoints[0]!);
    const linesBefore = member.logLineCount;
    const attackers = await startAttackers(plainPort!, tlsPort!);
    const memory = watchMemory(member);
    await live(honest, durationMs);
    const most = memory.stop();
    const connections = await attackers.stop();
    const lines = member.logLineCount - linesBefore;
    await waitFor("the attackers' connections are gone", async () => {
      return (await openFilesOf(endpoints[0]!)) < filesBefore + 5;
    });
    await live(honest, 200);
    return {
      connections,
      served: honest.reduce((sum, { served }) => sum + served, 0),
      faults: honest.flatMap(({ faults }) => faults),
      latenciesMs: honest.flatMap(({ latenciesMs }) => latenciesMs).sort((a, b) => a - b),
      memoryBytes: { before, most },
      logLinesPerSecond: lines / (durationMs / 1000),
    };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Creates the keys that the attackers read. */
async function prepare(client: Client): Promise<void> {
  await client.kv.put("small", "s");
  for (let index = 0; index < largeKeys; index++) await client.kv.put(`large/${index}`, "l".repeat(1_000_000));
}

const live = (honest: readonly HonestClient[], forMs: number): Promise<unknown> =>
  Promise.all(honest.map((client) => client.live(forMs)));

/** Puts a key, reads it back and waits for its watch event. */
class HonestClient {
  served = 0;
  readonly faults: string[] = [];
  readonly latenciesMs: number[] = [];
  readonly #client: Client;
  readonly #key: string;
  #value = 0;

  constructor(client: Client, key: string) {
    this.#client = client;
    this.#key = key;
  }

  async live(forMs: number): Promise<void> {
    const { kv } = this.#client;
    await using watch = this.#client.watch(this.#key);
    await watch.ready;
    for (const endMs = performance.now() + forMs; performance.now() < endMs;) {
      const value = String(++this.#value);
      try {
        await this.#timed(() => kv.put(this.#key, value));
        const found = await this.#timed(() => kv.get(this.#key));
        if (found?.value !== value) this.faults.push(`read ${found?.value} after ${value} was put`);
        const { value: batch } = await watch.next();
        const event = batch?.events[0];
        if (event?.type !== "put" || event.kv.value !== value) this.faults.push(`${value} did not come by the watch`);
        this.served += 3;
      } catch (error) {
        this.faults.push(String(error));
      }
    }
  }

  async #timed<T>(act: () => Promise<T>): Promise<T> {
    const startMs = performance.now();
    const result = await act();
    this.latenciesMs.push(performance.now() - startMs);
    return result;
  }
}

/** Resident memory, in bytes. */
function memoryOf({ pid }: ServerUnderTest): number {
  return Number(spawnSync("ps", ["-o", "rss=", "-p", String(pid)], { encoding: "utf8" }).stdout) * 1024;
}

function watchMemory(member: ServerUnderTest): { stop(): number } {
  let most = memoryOf(member);
  const timer = setInterval(() => {
    most = Math.max(most, memoryOf(member));
  }, 250);
  return {
    stop() {
      clearInterval(timer);
      return Math.max(most, memoryOf(member));
    },
  };
}

/** Starts the attackers. `stop` resolves with the connections that each attack made. */
async function startAttackers(
  plainPort: number,
  tlsPort: number,
): Promise<{ stop(): Promise<ReadonlyMap<string, number>> }> {
  const child = launchNode([attackersProgram, String(plainPort), String(tlsPort)], { stderr: "inherit" });
  // Wait until the signal handler is installed.
  await child.waitForOutput(readyLine);
  return {
    async stop() {
      child.signal("SIGTERM");
      await child.closed;
      return new Map(
        Object.entries(JSON.parse(child.stdout.slice(readyLine.length)) as { readonly [name: string]: number }),
      );
    },
  };
}

/** Returns the member's number of open file descriptors. */
async function openFilesOf(endpoint: string): Promise<number> {
  const metrics = await (await fetch(`${endpoint}/metrics`)).text();
  return Number(/^process_open_fds (\d+)$/m.exec(metrics)?.[1]);
}
