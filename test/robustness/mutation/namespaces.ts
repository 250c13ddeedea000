// Mutants of namespaces and contexts.
import type { Mutant } from "./mutant.ts";

export const namespaceMutants: readonly Mutant[] = [
  {
    name: "namespaces/open-range-escapes",
    description: "A range without an end continues beyond the namespace.",
    file: "sdk/keys/wire-namespace.ts",
    line: "isOpen ? prefixEnd(this.#prefix) :",
    broken: "isOpen ? rangeEnd :",
  },
  {
    name: "namespaces/context-goes-anywhere",
    description: "The credentials of a context are sent to endpoints that it does not list.",
    file: "sdk/context.ts",
    line: "context.endpoints.includes(url)",
    broken: "true",
  },
];
