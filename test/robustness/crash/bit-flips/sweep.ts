// Flips one bit at a time in a real store, and compares every answer with that of the intact store.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { launchNode, type TestProcess } from "../../../support/process.ts";
import { createSampleStore } from "./sample-store.ts";
import type { Report, Trial } from "./trial.ts";

/** In order of precedence. `crashed` includes a process that hangs. */
const outcomes = ["wrong", "crashed", "unnamed", "detected", "harmless"] as const;

export interface TrialResult extends Trial {
  readonly bit: number;
  readonly outcome: (typeof outcomes)[number];
  readonly detail: string;
}

const moments = ["closed", "read", "flush"] as const;
const hangMs = 60_000;

class TrialProcess {
  readonly process: TestProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(pristine: string, dir: string) {
    this.process = launchNode([join(import.meta.dirname, "trial.ts"), pristine, dir], { ipc: true });
    this.#lines = createInterface({ input: this.process.child.stdout! })[Symbol.asyncIterator]();
  }

  /** Returns the first detail of each outcome. */
  async run(trial: Trial): Promise<Map<string, string>> {
    const seen = new Map<string, string>();
    const timer = setTimeout(() => this.process.signal("SIGKILL"), hangMs);
    this.process.child.send(trial);
    for (;;) {
      const { done, value } = await this.#lines.next();
      const report = done ? { kind: "crashed", detail: "" } : (JSON.parse(value) as Report);
      if (report.kind !== "done" && !seen.has(report.kind)) seen.set(report.kind, report.detail);
      if (done || report.kind === "done") break;
    }
    clearTimeout(timer);
    return seen;
  }
}

/** Half of the flips are uniform. The others aim at what describes the structure: a meta page, or the start of any page. */
function chooseBit(random: SeededRandom, file: Buffer): number {
  if (random.below(2) === 0) return random.below(file.length * 8);
  const pageBytes = file.readUInt32LE(48);
  const anyPages = file.length / pageBytes;
  const targets = [
    [2, 160],
    [anyPages, 24],
    [anyPages, 128],
    [anyPages, 128],
  ] as const;
  const [pages, bytes] = targets[random.below(targets.length)]!;
  return (random.below(pages) * pageBytes + random.below(bytes)) * 8 + random.below(8);
}

/** @param onResult Gets the damaged file as it was before the trial wrote to it. */
export async function sweep(
  dir: string,
  flips: number,
  random: SeededRandom,
  onResult: (result: TrialResult, damaged: Buffer) => Promise<void> | void,
): Promise<void> {
  const pristine = join(dir, "pristine");
  await createSampleStore(pristine);
  const file = readFileSync(join(pristine, "store", "gen-1", "data.mdb"));
  let runner: TrialProcess | undefined;
  try {
    for (let count = 0; count < flips; count++) {
      if (runner === undefined) {
        runner = new TrialProcess(pristine, join(dir, "trial"));
        for (const when of moments) {
          const seen = await runner.run({ bit: undefined, when });
          if (seen.size > 0) throw new Error(`the intact store failed: ${JSON.stringify([...seen])}`);
        }
      }
      const trial = { bit: chooseBit(random, file), when: moments[count % moments.length]! };
      const seen = await runner.run(trial);
      if (seen.has("crashed")) runner = undefined;
      const outcome = outcomes.find((each) => seen.has(each)) ?? "harmless";
      const damaged = Buffer.from(file);
      damaged[trial.bit >>> 3]! ^= 1 << (trial.bit & 7);
      await onResult({ ...trial, outcome, detail: seen.get(outcome) ?? "" }, damaged);
    }
  } finally {
    await runner?.process.kill();
  }
}
