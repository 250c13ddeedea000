// Builds and runs the Go program in driver/.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { describeExit, launch, mustRun, type TestProcess } from "../../support/process.ts";
import type { Figures } from "./results.ts";

/** The clock of the driver's `sentMs` and `atMs`. */
export const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** Resolves with the path of the program. It is named after its sources, so that checkouts can share a directory. */
export async function buildDriver(directory: string): Promise<string> {
  const cwd = join(repositoryRoot, "test/bench/realistic/driver");
  const digest = createHash("sha256");
  for (const name of readdirSync(cwd)) digest.update(readFileSync(join(cwd, name)));
  const program = resolve(directory, `driver-${digest.digest("hex").slice(0, 8)}`);
  if (!existsSync(program)) await mustRun("go", ["build", "-trimpath", "-buildvcs=false", "-o", program, "."], { cwd });
  return program;
}

/** A running driver. It limits its own run time. */
export class Driver implements AsyncDisposable {
  readonly #process: TestProcess;
  readonly #reports = new Map<string, Figures>();
  onReport: ((name: string, figures: Figures) => void) | undefined;

  constructor(program: string, args: readonly string[]) {
    this.#process = launch(program, args, { stdin: "pipe" });
    this.#process.onLine("stdout", (line) => {
      const { name, figures } = JSON.parse(line) as { name: string; figures: Figures | null };
      this.#reports.set(name, figures ?? {});
      this.onReport?.(name, figures ?? {});
    });
  }

  /** Resolves when a step waits for the caller to start a member. */
  ready(timeoutMs?: number): Promise<void> {
    return this.#process.waitForOutput('"ready"', timeoutMs);
  }

  /** Writes a line to the driver's input. */
  send(line: string): void {
    this.#process.child.stdin?.write(`${line}\n`);
  }

  /**
   * Closes the driver's input and resolves with the figures of each step.
   * @throws Error if a request failed or a response was wrong.
   */
  async finish(): Promise<ReadonlyMap<string, Figures>> {
    this.#process.child.stdin?.end();
    const exit = await this.#process.closed;
    if (exit[0] === 0) return this.#reports;
    const command = this.#process.child.spawnargs.join(" ");
    const done = [...this.#reports.keys()].join(", ");
    throw new Error(`${command} exited with ${describeExit(exit)} after [${done}]: ${this.#process.stderr}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process.kill();
  }
}
