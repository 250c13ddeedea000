// Writes many keys at a given pace or as fast as a number of callers can, and tells how long the answers took.
import { randomBytes } from "node:crypto";
import { bytes, type Client } from "../../../sdk/index.ts";
import { pause } from "../client/pause.ts";
import { Latencies } from "./latencies.ts";

export interface LoadOptions {
  readonly client: Client;
  readonly prefix: Uint8Array;
  /** What follows the prefix, and the value. */
  readonly keyBytes: number;
  readonly valueBytes: number;
  /** Writes under way at once. */
  readonly callers: number;
  /** Writes to begin in a second; undefined for as many as the callers can. */
  readonly perSecond?: number;
  /** When no further write begins: after so many, or after so long. */
  readonly writes?: number;
  readonly durationMs?: number;
  readonly signal: AbortSignal;
  /** Called now and then. */
  readonly onProgress: (writes: number, elapsedMs: number) => void;
}

const pacedEveryMs = 5;
const uniqueBytes = 12;
/** How slow an answer is, is what is asked here: none is given up early. */
const patientMs = 60_000;

/** Resolves when every write that was begun is answered. Writes that fail are counted, not thrown. */
export async function runLoad(options: LoadOptions): Promise<Latencies> {
  const { perSecond = Number.POSITIVE_INFINITY, writes = Number.POSITIVE_INFINITY, callers, signal } = options;
  const { durationMs = Number.POSITIVE_INFINITY, onProgress } = options;
  const latencies = new Latencies();
  const value = Buffer.alloc(options.valueBytes, "v");
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  let begun = 0;
  let isOver = false;

  const write = async (): Promise<void> => {
    const beganMs = performance.now();
    const key = Buffer.alloc(options.prefix.length + options.keyBytes, "0");
    key.set(options.prefix);
    key.write(randomBytes(uniqueBytes).toString("hex"), options.prefix.length);
    try {
      await options.client.kv.put(key, value, { codec: bytes, timeout: patientMs });
      latencies.add(performance.now() - beganMs);
    } catch (error) {
      latencies.fail(error as Error);
    }
    onProgress(latencies.count, elapsedMs());
  };
  /** How many may have begun by now. What the callers could not take in time is not made up for in one go. */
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
    for (;;) {
      isOver ||= signal.aborted || begun >= writes || elapsedMs() >= durationMs;
      if (isOver) return;
      if (isDue()) {
        begun += 1;
        await write();
      } else await pause(pacedEveryMs);
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  latencies.elapsedMs = elapsedMs();
  return latencies;
}
