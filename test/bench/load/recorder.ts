// Records throughput and latency. The loads are closed-loop, so a server stall counts once per stream (coordinated
// omission). Percentiles describe this load, not a fixed request rate.
import { performance } from "node:perf_hooks";
import { Histogram } from "../lib/histogram.ts";
import type { LoadResult } from "./load-spec.ts";

export class Recorder {
  #latency = new Histogram();
  #operations = 0;
  #errors = 0;
  #firstError: string | undefined;
  #startedMs = performance.now();
  #startedCpu = process.cpuUsage();

  /** Resets the counters. Errors during the warm-up are kept. */
  measure(): void {
    this.#latency = new Histogram();
    this.#operations = 0;
    this.#startedMs = performance.now();
    this.#startedCpu = process.cpuUsage();
  }

  get operations(): number {
    return this.#operations;
  }

  /** Records one successful call or received event. */
  record(sentMs: number): void {
    this.#operations += 1;
    this.#latency.add((performance.now() - sentMs) * 1000);
  }

  error(message: string): void {
    this.#errors += 1;
    this.#firstError ??= message;
  }

  result(): LoadResult {
    const { user, system } = process.cpuUsage(this.#startedCpu);
    return {
      operations: this.#operations,
      seconds: (performance.now() - this.#startedMs) / 1000,
      latency: this.#latency.toData(),
      cpuSeconds: (user + system) / 1e6,
      errors: this.#errors,
      firstError: this.#firstError,
    };
  }
}
