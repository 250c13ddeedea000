// Inflates the accounted size of unflushed data, so that backpressure on apply starts after a few writes instead of
// hundreds of megabytes.
import type { Backend } from "../../../server/core/storage/backend.ts";

/** Makes each unflushed byte count `weight` times. */
export function weigh(backend: Backend, weight: number): void {
  for (const name of ["bufferedBytes", "memoryBytes"] as const) {
    const own = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(backend), name)?.get;
    Object.defineProperty(backend, name, { get: () => weight * own?.call(backend) });
  }
}
