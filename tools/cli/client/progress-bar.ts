// The progress bar of long-running commands, benchmarks and stress tests. It writes to stderr, so stdout stays clean.

import type { Writable } from "node:stream";
import { escapeControlsInLines } from "../../../lib/text/escape-controls.ts";

const barWidth = 30;
const redrawIntervalMs = 100;
const logIntervalMs = 10_000;
const eraseLine = "\r\u001b[K";

export interface ProgressBarOptions {
  /** Default: `process.stderr`. */
  readonly stream?: Writable & { readonly isTTY?: boolean; readonly columns?: number };
  /** If the stream is not a terminal, print nothing instead of a line every 10 seconds. */
  readonly isTerminalOnly?: boolean;
}

export class ProgressBar {
  readonly #title: string;
  readonly #stream: NonNullable<ProgressBarOptions["stream"]>;
  readonly #isTerminalOnly: boolean;
  readonly #startMs = performance.now();
  #shownAtMs = Number.NEGATIVE_INFINITY;

  constructor(title: string, { stream = process.stderr, isTerminalOnly = false }: ProgressBarOptions = {}) {
    this.#title = title;
    this.#stream = stream;
    this.#isTerminalOnly = isTerminalOnly;
  }

  /** Shows that `fraction` (0 to 1) of the work is done. Calls are throttled, so it is safe to call this often. */
  update(fraction: number, detail: string): void {
    const { isTTY, columns } = this.#stream;
    const nowMs = performance.now();
    if (nowMs - this.#shownAtMs < (isTTY ? redrawIntervalMs : logIntervalMs)) return;
    this.#shownAtMs = nowMs;
    if (isTTY) {
      const line = `${this.#title} ${progressLine(fraction, detail, nowMs - this.#startMs)}`;
      // Stay within the terminal's width, because a line that wraps cannot be erased.
      this.#stream.write(eraseLine + line.slice(0, (columns || 100) - 1));
    } else if (!this.#isTerminalOnly)
      this.#stream.write(`${this.#title}: ${Math.floor(fraction * 100)} %, ${detail}\n`);
  }

  /** Prints a permanent line above the bar. */
  log(line: string): void {
    this.clear();
    this.#stream.write(`${escapeControlsInLines(line)}\n`);
  }

  /** Erases the bar. The next update draws it again. */
  clear(): void {
    if (!this.#stream.isTTY) return;
    this.#stream.write(eraseLine);
    this.#shownAtMs = Number.NEGATIVE_INFINITY;
  }
}

/** Formats the bar, the percentage, `detail` and the estimated time remaining. */
export function progressLine(fraction: number, detail: string, elapsedMs: number): string {
  const done = fraction < 1 ? fraction : 1;
  const filled = Math.round(done * barWidth);
  const remaining = done === 0 ? "" : `, ${Math.ceil((elapsedMs / done - elapsedMs) / 1000)} s left`;
  return `${"█".repeat(filled).padEnd(barWidth, "░")} ${Math.floor(done * 100)} %  ${detail}${remaining}`;
}
