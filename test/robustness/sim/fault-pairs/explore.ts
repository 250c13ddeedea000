// Enumerates the cases of a scenario, shortest first, and groups their violations.
import { isFault } from "./injector.ts";
import { runCase } from "./run-case.ts";
import { type ScenarioName, scenarios } from "./scenarios.ts";

export interface Exploration {
  readonly cases: number;
  /** One paragraph per violated invariant, with a shortest case. */
  readonly failures: readonly string[];
}

/** Runs every case with up to `maxFaults` faults, or stops at the first violation whose name starts with `stopAt`. */
export async function explore(name: ScenarioName, maxFaults: number, stopAt?: string): Promise<Exploration> {
  const found = new Map<string, { count: number; readonly example: string }>();
  const queue: (readonly string[])[] = [[]];
  let cases = 0;
  for (const choices of queue) {
    cases++;
    const { violations, extensions } = await runCase(scenarios[name], choices);
    for (const [invariant, details] of violations) {
      const example = `${details}\n    npm run tool -- fault-pairs ${name} --case "${choices.join(" ")}"`;
      const group = found.get(invariant) ?? { count: 0, example };
      group.count++;
      found.set(invariant, group);
    }
    if (stopAt !== undefined && [...violations.keys()].some((invariant) => invariant.startsWith(stopAt))) break;
    const canAddFault = choices.filter(isFault).length < maxFaults;
    for (const choice of extensions) if (canAddFault || !isFault(choice)) queue.push([...choices, choice]);
  }
  const failures = [...found].map(([invariant, { count, example }]) => `${invariant} (${count} cases): ${example}`);
  return { cases, failures: failures.sort() };
}
