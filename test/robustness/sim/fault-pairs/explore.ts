// Enumerates the cases of a scenario, shortest first, and groups their violations.
import { type FaultKind, faultsOf } from "./injector.ts";
import { runCase } from "./run-case.ts";
import { type ScenarioName, scenarios } from "./scenarios.ts";

export interface Exploration {
  readonly cases: number;
  /** One paragraph per violated invariant, with a shortest case. */
  readonly failures: readonly string[];
}

/**
 * Runs every single fault, and every pair of the kinds in `paired`, each with all of its late arrivals. Stops early at a
 * violation whose name starts with `stopAt`.
 */
export async function explore(name: ScenarioName, paired: readonly FaultKind[], stopAt?: string): Promise<Exploration> {
  const found = new Map<string, { count: number; readonly example: string }>();
  const queue: (readonly string[])[] = [[]];
  const isIncluded = (choices: readonly string[]): boolean => {
    const faults = faultsOf(choices);
    return faults.length === 1 || (faults.length === 2 && faults.every((kind) => paired.includes(kind)));
  };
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
    queue.push(...extensions.map((choice) => [...choices, choice]).filter(isIncluded));
  }
  const failures = [...found].map(([invariant, { count, example }]) => `${invariant} (${count} cases): ${example}`);
  return { cases, failures: failures.sort() };
}
