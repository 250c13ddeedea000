// Mutants of the rules for importing records. Each names the test in import-records.nightly-test.ts that kills it.
import type { Mutant } from "./mutant.ts";

export const importMutants: readonly (Mutant & { readonly killedBy: string })[] = [
  {
    name: "import/joins-other-records",
    description: "New records are added to a recipe that has others.",
    file: "tools/console/transfer/import-records.ts",
    line: "return stored > same ?",
    broken: "return false ?",
    killedBy: "importing a set of shards",
  },
  {
    name: "import/ignores-ties",
    description: "A secret is imported under a name for which it was not encrypted.",
    file: "recipes/inspect/record-table.ts",
    line: "found !== undefined && found !== name",
    broken: "false",
    killedBy: "importing a configuration with a secret",
  },
  {
    name: "import/names-are-proof",
    description: "A key that only has the layout of a record counts as one.",
    file: "recipes/inspect/record-match.ts",
    line: "return parts.some(standsAlone) ||",
    broken: "return true ||",
    killedBy: "keys that only have the names of records",
  },
  {
    name: "import/unchecked-write",
    description: "Records are added to a recipe that was created after the preview.",
    file: "tools/console/transfer/import-keys.ts",
    line: "for (const one of wanted) records.check(one);",
    broken: "",
    killedBy: "an import stops at a recipe",
  },
];
