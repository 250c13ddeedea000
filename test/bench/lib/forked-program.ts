// A benchmark child process that receives commands and sends reports over IPC.
import type { ChildProcess } from "node:child_process";
import { launchNode } from "../../support/process.ts";

/** The report of a fatal error. */
export interface Failed {
  readonly kind: "failed";
  readonly message: string;
}

type ReportOf<Report extends { readonly kind: string }, K extends Report["kind"]> = Extract<
  Report,
  { readonly kind: K }
>;

export class ForkedProgram<Command extends object, Report extends { readonly kind: string }> {
  readonly #child: ChildProcess;
  readonly #reports = new Map<string, Report>();
  readonly #waiting = new Map<string, (report: Report) => void>();
  /** Rejects if the process reports a failure or exits unexpectedly. */
  readonly failure: Promise<never>;
  /** Called for each report that has no waiter. */
  onReport: ((report: Report) => void) | undefined;
  #isEnding = false;

  /** @param file The compiled program. */
  constructor(file: string) {
    this.#child = launchNode([file], { ipc: true, stdout: "inherit", stderr: "inherit" }).child;
    this.failure = new Promise((_, reject) => {
      this.#child.on("message", (report: Report | Failed) => {
        if (report.kind === "failed") reject(new Error(`the load failed: ${(report as Failed).message}`));
        else this.#onReport(report as Report);
      });
      this.#child.once("error", reject);
      this.#child.once("exit", (code, signal) => {
        if (!this.#isEnding) reject(new Error(`the load generator ended with ${signal ?? `status ${code}`}`));
      });
    });
    // Waiters observe the failure. Avoid an unhandled rejection when there are none.
    this.failure.catch(() => undefined);
  }

  #onReport(report: Report): void {
    const waiting = this.#waiting.get(report.kind);
    if (waiting !== undefined) {
      waiting(report);
      return;
    }
    this.#reports.set(report.kind, report);
    this.onReport?.(report);
  }

  send(command: Command): void {
    this.#child.send(command);
  }

  /** Waits for a report of the given kind, or returns one that has already arrived. */
  async until<K extends Report["kind"]>(kind: K, timeoutMs: number): Promise<ReportOf<Report, K>> {
    let timer: NodeJS.Timeout | undefined;
    try {
      const report = await Promise.race([
        this.failure,
        new Promise<Report>((resolve) => {
          const known = this.#reports.get(kind);
          if (known === undefined) this.#waiting.set(kind, resolve);
          else resolve(known);
        }),
        new Promise<never>((_, reject) => {
          timer = setTimeout(() => reject(new Error(`the load was not ${kind} within ${timeoutMs} ms`)), timeoutMs);
        }),
      ]);
      return report as ReportOf<Report, K>;
    } finally {
      clearTimeout(timer);
      this.#waiting.delete(kind);
    }
  }

  end(): void {
    this.#isEnding = true;
    this.#child.kill("SIGKILL");
  }
}
