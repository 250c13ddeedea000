// Load generator for `check`: writes keys at a fixed or unlimited rate and records the latencies.

import { randomBytes } from "node:crypto";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { bytesCodec, type Client } from "../../../sdk/index.ts";

export interface LoadOptions {
  readonly client: Client;
  readonly prefix: Uint8Array;
  /** Key length, excluding the prefix. */
  readonly keyBytes: number;
  readonly valueBytes: number;
  /** Maximum number of writes in flight. */
  readonly callers: number;
  /** Target write rate; unlimited if undefined. */
  readonly perSecond?: number;
  /** The run stops starting writes after `writes` writes or `durationMs`, whichever comes first. */
  readonly writes?: number;
  readonly durationMs?: number;
  readonly signal: AbortSignal;
  /** Called after each write. */
  readonly onProgress: (writes: number, elapsedMs: number) => void;
}

const paceIntervalMs = 5;
const uniqueBytes = 12;
/** Long timeout, so that slow writes are measured instead of failing. */
const writeTimeoutMs = 60_000;

/** Resolves when all started writes have completed. Failed writes are counted, not thrown. */
export async function runLoad(options: LoadOptions): Promise<Latencies> {
  const { perSecond = Number.POSITIVE_INFINITY, writes = Number.POSITIVE_INFINITY, callers, signal } = options;
  const { durationMs = Number.POSITIVE_INFINITY, onProgress } = options;
  const latencies = new Latencies();
  const value = Buffer.alloc(options.valueBytes, "v");
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  let begun = 0;

  const write = async (): Promise<void> => {
    const beganMs = performance.now();
    const key = Buffer.alloc(options.prefix.length + options.keyBytes, "0");
    key.set(options.prefix);
    key.write(randomBytes(uniqueBytes).toString("hex"), options.prefix.length);
    try {
      await options.client.kv.put(key, value, { codec: bytesCodec, timeout: writeTimeoutMs });
      latencies.add(performance.now() - beganMs);
    } catch (error) {
      latencies.fail(error as Error);
    }
    onProgress(latencies.count, elapsedMs());
  };
  /** Token bucket: the number of writes allowed so far. Bursts are capped at the concurrency. */
  let allowed = 0;
  let allowedAtMs = 0;
  const isDue = (): boolean => {
    if (perSecond === Number.POSITIVE_INFINITY) return true;
    const nowMs = elapsedMs();
    allowed = Math.min(begun + callers, allowed + ((nowMs - allowedAtMs) / 1000) * perSecond);
    allowedAtMs = nowMs;
    return begun < allowed;
  };
  const call = async (): Promise<void> => {
    while (!signal.aborted && begun < writes && elapsedMs() < durationMs) {
      if (isDue()) {
        begun += 1;
        await write();
      } else await sleep(systemClock, paceIntervalMs);
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  latencies.elapsedMs = elapsedMs();
  return latencies;
}

// Streaming request statistics in constant memory: throughput, maximum latency and standard deviation.

const maxErrorTexts = 20;

export class Latencies {
  /** Duration of the whole run. */
  elapsedMs = 0;
  /** Failure counts by error message. */
  readonly errors = new Map<string, number>();
  count = 0;
  #meanMs = 0;
  /** Sum of squared deviations from the mean (Welford's algorithm). */
  #squares = 0;
  slowestMs = 0;

  get perSecond(): number {
    return this.elapsedMs === 0 ? 0 : (this.count / this.elapsedMs) * 1000;
  }

  get deviationMs(): number {
    return this.count === 0 ? 0 : Math.sqrt(this.#squares / this.count);
  }

  add(latencyMs: number): void {
    this.count += 1;
    const distance = latencyMs - this.#meanMs;
    this.#meanMs += distance / this.count;
    this.#squares += distance * (latencyMs - this.#meanMs);
    this.slowestMs = Math.max(this.slowestMs, latencyMs);
  }

  fail(error: Error): void {
    const text = this.errors.size < maxErrorTexts || this.errors.has(error.message) ? error.message : "others";
    this.errors.set(text, (this.errors.get(text) ?? 0) + 1);
  }
}
