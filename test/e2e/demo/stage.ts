// Prints the demo's headings, text and checks. Uses colors only on a terminal.
const styles = { bold: "1", dim: "2", green: "32", red: "31", cyan: "36", yellow: "33" } as const;
type Style = keyof typeof styles;

/** A failed check. */
export class ClaimFailed extends Error {
  override readonly name = "ClaimFailed";
}

export class Stage {
  readonly #isColoured: boolean;
  readonly #write: (text: string) => void;
  readonly #startMs = performance.now();
  #acts = 0;
  #claims = 0;
  #isOver = false;

  constructor(output: NodeJS.WriteStream) {
    this.#isColoured = output.isTTY === true && process.env["NO_COLOR"] === undefined;
    this.#write = (text) => {
      if (!this.#isOver) output.write(text);
    };
  }

  /** The number of checks passed. */
  get claims(): number {
    return this.#claims;
  }

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  /** Applies a style if colors are enabled. */
  paint(style: Style, text: string): string {
    return this.#isColoured ? `\u001b[${styles[style]}m${text}\u001b[0m` : text;
  }

  title(text: string): void {
    this.#write(`\n${this.paint("bold", text)}\n`);
  }

  /** Prints the heading of the next scenario. */
  act(name: string): void {
    this.#acts += 1;
    this.#write(`\n${this.paint("cyan", `Step ${this.#acts}. ${name}`)}\n`);
  }

  say(text: string): void {
    this.#write(`  ${text}\n`);
  }

  /** Prints a side note. */
  aside(text: string): void {
    this.#write(`  ${this.paint("dim", text)}\n`);
  }

  /** Prints a line attributed to a process. */
  line(who: string, text: string): void {
    this.#write(`  ${this.paint("yellow", who.padEnd(10))} ${text}\n`);
  }

  /** Prints a check. Throws if it does not hold. */
  claim(text: string, holds: boolean): void {
    this.#write(`  ${holds ? this.paint("green", "✓") : this.paint("red", "✗")} ${text}\n`);
    if (!holds) throw new ClaimFailed(text);
    this.#claims += 1;
  }

  end(text: string): void {
    this.#write(`\n${this.paint("green", text)}\n\n`);
  }

  /** Reports a failure and suppresses further output, since scenarios may take a moment to stop. */
  failure(text: string): void {
    this.#write(`\n${this.paint("red", text)}\n\n`);
    this.#isOver = true;
  }
}

/** Formats milliseconds as seconds. */
export const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
