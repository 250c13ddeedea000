// A program of the bench's own in another process, which is told things and reports over the channel that Node gives a
// forked process.
import type { ChildProcess } from "node:child_process";
import { launchNode } from "../../support/process.ts";

/** What any such program says when it cannot go on. */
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
  /** Rejects when the process says that it failed, or ends unasked. */
  readonly failure: Promise<never>;
  /** Hears every report that nobody waits for. */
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
    // Whoever waits for a report sees it; a failure that nobody waits for any more is of no interest.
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

  /** The first report of a kind, or one that has come already. */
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
