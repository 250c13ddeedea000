// Starts and controls the generator processes of one load.
import { fileURLToPath } from "node:url";
import { ForkedProgram } from "../lib/forked-program.ts";
import type { Shape } from "../lib/shape.ts";
import type { GeneratorCommand, GeneratorReport, LoadResult, LoadSpec, LoadTarget, Work } from "./load-spec.ts";

const program = fileURLToPath(new URL("generator.js", import.meta.url));
const startTimeoutMs = 60_000;
const finishTimeoutMs = 30_000;

export interface RunLoadOptions {
  readonly target: LoadTarget;
  readonly shape: Shape;
  readonly work: Work;
  readonly seed: number;
  /** The number of generator processes, among which the connections are divided. Default: 1. */
  readonly processes?: number;
}

type Generator = ForkedProgram<GeneratorCommand, GeneratorReport>;

function startGenerator(spec: LoadSpec): Generator {
  const generator: Generator = new ForkedProgram(program);
  generator.send({ kind: "start", spec });
  return generator;
}

export class LoadRun {
  readonly #generators: readonly Generator[];

  private constructor(generators: readonly Generator[]) {
    this.#generators = generators;
  }

  /** Resolves when the load is running. */
  static async start(options: RunLoadOptions): Promise<LoadRun> {
    const { shape, work, seed } = options;
    // A watch load correlates puts with events, so it must run in one process.
    const isDivisible = work.kind === "unary" || work.kind === "txn" || work.kind === "keep-alive";
    const count = isDivisible ? Math.min(options.processes ?? 1, shape.connections) : 1;
    const specs = Array.from({ length: count }, (_, i): LoadSpec => {
      const connections =
        Math.floor(((i + 1) * shape.connections) / count) - Math.floor((i * shape.connections) / count);
      return { ...options.target, shape: { connections, streams: shape.streams }, work, seed: seed + i };
    });
    const generators = specs.map(startGenerator);
    try {
      await Promise.all(generators.map((generator) => generator.until("running", startTimeoutMs)));
    } catch (error) {
      for (const generator of generators) generator.end();
      throw error;
    }
    return new LoadRun(generators);
  }

  measure(): void {
    for (const generator of this.#generators) generator.send({ kind: "measure" });
  }

  /** Stops the load and returns one result per process. */
  async finish(): Promise<readonly LoadResult[]> {
    try {
      for (const generator of this.#generators) generator.send({ kind: "finish" });
      const reports = await Promise.all(
        this.#generators.map((generator) => generator.until("result", finishTimeoutMs)),
      );
      return reports.map(({ result }) => result);
    } finally {
      this.end();
    }
  }

  /** Resolves when a sequential load has written all its keys. */
  async untilExhausted(timeoutMs: number, onProgress?: (operations: number) => void): Promise<void> {
    await Promise.all(
      this.#generators.map((generator) => {
        generator.onReport = (report) => {
          if (report.kind === "progress") onProgress?.(report.operations);
        };
        return generator.until("exhausted", timeoutMs);
      }),
    );
  }

  /** Rejects when a generator fails; never resolves. */
  failure(): Promise<never> {
    return Promise.race(this.#generators.map((generator) => generator.failure));
  }

  end(): void {
    for (const generator of this.#generators) generator.end();
  }
}
