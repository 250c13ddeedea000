// Checks the rules of `--check-allow`. Commands import this on demand, which loads less than the entry of the recipes.
import { ProbeAllowList } from "../../recipes/for-tools.ts";

/** @throws {InvalidArgumentError} A rule is malformed. */
export function checkAllowRules(rules: readonly string[]): void {
  new ProbeAllowList(rules);
}
