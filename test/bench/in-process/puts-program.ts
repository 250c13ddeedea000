// Measures puts through the WAL and state machine, without networking. puts.ts runs it in a separate process to isolate
// its heap and JIT state.
import { performance } from "node:perf_hooks";
import { WireReader } from "../../../server/lib/wire-reader.ts";
import { ReplicaError } from "../../../server/replica/errors.ts";
import { decodePut } from "../../../server/state/request-codec.ts";
import { sleep } from "../../support/wait.ts";
import { Histogram } from "../lib/histogram.ts";
import { digitsIn, keyChooser, keyText, putDigits, putMessage } from "../load/messages.ts";
import { openReplica, type ReplicaHost } from "./replica-host.ts";

export interface PutsSpec {
  /** An empty directory. */
  readonly folder: string;
  readonly concurrency: number;
  readonly warmUpMs: number;
  readonly measureMs: number;
  /** The number of distinct keys, chosen at random. */
  readonly keys: number;
}

export interface PutsResult {
  readonly putsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time per put, including all threads. */
  readonly cpuMicrosPerPut: number;
  /** The number of rejected puts since the start, and the first error. */
  readonly refused: number;
  readonly refusal: string | undefined;
}

async function run({ folder, concurrency, warmUpMs, measureMs, keys }: PutsSpec): Promise<PutsResult> {
  const host = await openReplica(folder);
  const load = new PutLoad(host, keys);
  const loops = Array.from({ length: concurrency }, () => load.loop());
  await sleep(warmUpMs);
  const cpu = process.cpuUsage();
  const startMs = performance.now();
  load.latency = new Histogram();
  await sleep(measureMs);
  const seconds = (performance.now() - startMs) / 1000;
  const { user, system } = process.cpuUsage(cpu);
  const { latency } = load;
  load.isStopped = true;
  await Promise.all(loops);
  await host.close();
  return {
    putsPerSecond: latency.count / seconds,
    p50Ms: latency.quantile(0.5) / 1000,
    p99Ms: latency.quantile(0.99) / 1000,
    cpuMicrosPerPut: (user + system) / latency.count,
    refused: load.refused,
    refusal: load.refusal,
  };
}

class PutLoad {
  readonly #host: ReplicaHost;
  readonly #message = putMessage(keyText(0));
  readonly #digitsAt = digitsIn(this.#message);
  readonly #nextKey: () => number | undefined;
  latency = new Histogram();
  isStopped = false;
  refused = 0;
  refusal: string | undefined;

  constructor(host: ReplicaHost, keys: number) {
    this.#host = host;
    this.#nextKey = keyChooser({ kind: "random", count: keys }, 1);
  }

  /** Sends puts sequentially, as one client. */
  async loop(): Promise<void> {
    while (!this.isStopped) {
      // Copy the buffer, as receiving a request from the network would.
      const bytes = Buffer.from(this.#message);
      putDigits(bytes, this.#digitsAt, this.#nextKey()!);
      const sentMs = performance.now();
      try {
        const { result } = await this.#host.replica.propose(decodePut(new WireReader(bytes)), bytes);
        if (result.kind !== "put") throw new Error(`a put came out as ${result.kind}`);
        this.latency.add((performance.now() - sentMs) * 1000);
      } catch (error) {
        if (!(error instanceof ReplicaError)) throw error;
        this.refused += 1;
        this.refusal ??= error.code;
        // Rejections are immediate, so retrying without a delay would starve the event loop.
        await sleep(1);
      }
    }
  }
}

process.once("message", (spec: PutsSpec) => {
  run(spec).then(
    (result) => process.send?.(result, () => process.disconnect()),
    (error: unknown) => {
      process.stderr.write(`${(error as Error).stack}\n`);
      // process.exit() would wait for the store's writer thread, which may be busy.
      process.kill(process.pid, "SIGKILL");
    },
  );
});
