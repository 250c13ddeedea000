// Mutants of the rule that a command uses all that it was given, and touches nothing else. Each names the test in
// test/tools/cli that kills it.
import type { Mutant } from "./mutant.ts";

export const commandMutants: readonly (Mutant & { readonly killedBy: readonly [file: string, title: string] })[] = [
  {
    name: "commands/repeated-flag-dropped",
    description: "Of a repeated flag that names input, only the last value is used.",
    file: "tools/cli/repeated-flags.ts",
    line: "return !isRemoved && new Set(values).size > 1;",
    broken: "return false;",
    killedBy: ["client/repeated-flags", "a member drops no value"],
  },
  {
    name: "commands/unterminated-namespace-accepted",
    description: "A client accepts the namespace prod, which contains the keys of production/.",
    file: "sdk/internal/namespace.ts",
    line: "if (override.isSet || !",
    broken: "if (true || !",
    killedBy: ["client/unterminated-namespaces", "connect needs the option"],
  },
  {
    name: "commands/foreign-export-replaced",
    description: "An export replaces that of another user.",
    file: "tools/cli/credentials/export-directory.ts",
    line: "if (oldUser !== user && !isUnfinished)",
    broken: "if (false)",
    killedBy: ["commands/foreign-files", "no command replaces the credentials"],
  },
];
