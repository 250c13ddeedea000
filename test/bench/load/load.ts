import type { Shape } from "../lib/shape.ts";
import type { H2Client } from "./h2-client.ts";
import type { Recorder } from "./recorder.ts";

/** A load that is connected and set up. */
export interface Load {
  /** Sends the first calls. Each response triggers the next call. */
  start(): void;
  /** Stops sending. */
  stop(): void;
}

export interface LoadContext {
  readonly shape: Shape;
  readonly seed: number;
  readonly recorder: Recorder;
  readonly connect: () => Promise<H2Client>;
  /** Called when the load has nothing left to send and all responses have arrived. */
  readonly onExhausted: () => void;
}

/** Opens the shape's connections in small batches, to avoid overflowing the accept queue. */
export async function connectAll({ shape, connect }: LoadContext): Promise<readonly H2Client[]> {
  const atOnceMax = 50;
  const clients: H2Client[] = [];
  while (clients.length < shape.connections) {
    const count = Math.min(atOnceMax, shape.connections - clients.length);
    clients.push(...(await Promise.all(Array.from({ length: count }, connect))));
  }
  return clients;
}
