// Mutants of the decision how a member starts. Each names the test in test/server/lifecycle that kills it.
import type { Mutant } from "./mutant.ts";

const file = "server/lifecycle/start-plan.ts";

export const startMutants: readonly (Mutant & { readonly killedBy: readonly [file: string, title: string] })[] = [
  {
    name: "start/founds-over-data",
    description: "A member that has lost its identity derives one from its flags, and keeps its data.",
    file,
    line: "if (!hasIdentity && (hasStore || hasDirectoryId))",
    broken: "if (false)",
    killedBy: ["start-plan", "a member that has had data"],
  },
  {
    name: "start/founds-over-set-aside-data",
    description: "A member founds a cluster, which deletes the data that its repair has set aside.",
    file,
    line: "if (hasSetAside) return",
    broken: "if (false) return",
    killedBy: ["start-plan", "a member that has had data"],
  },
  {
    name: "start/founds-unconfirmed",
    description: "A wiped initial member with --join founds a cluster without asking the others.",
    file,
    line: '{ kind: "found", unless: "unconfirmed" }',
    broken: '{ kind: "found" }',
    killedBy: ["start-plan", "a member with --join founds"],
  },
  {
    name: "start/every-member-restores",
    description: "Each initial member restores a cluster of its own.",
    file,
    line: 'return flags.position === "first" ?',
    broken: "return true ?",
    killedBy: ["start-plan", "only the first initial member restores"],
  },
  {
    name: "start/superseded-resumes",
    description: "A member of a superseded cluster starts again.",
    file,
    line: 'files.quarantine === "other" && !isForced',
    broken: "false",
    killedBy: ["start-plan", "a member resumes only"],
  },
  {
    name: "start/suspect-wal-repaired",
    description: "A damaged member sets aside a WAL that may be another member's.",
    file,
    line: 'if (files.wal === "suspect")',
    broken: 'if (files.wal === "suspect" && files.quarantine === "none")',
    killedBy: ["start-plan", "a repair needs the rejoin file"],
  },
  {
    name: "start/forced-with-lost-files",
    description: "A member that has lost its WAL supersedes its cluster.",
    file,
    line: 'loss === undefined ? { kind: "force" }',
    broken: 'true ? { kind: "force" }',
    killedBy: ["start-plan", "a member is forced only"],
  },
  {
    name: "start/plaintext-after-tls",
    description: "A member whose PKI directory is not mounted serves its data in plaintext.",
    file,
    line: 'files.requiresTls && flags.tls === "plaintext"',
    broken: "false",
    killedBy: ["start-plan", "data that was used with managed certificates"],
  },
  {
    name: "start/added-member-ignored",
    description: "A member with a rejoin file asks for a new ID, although `member add` has created one for it.",
    file,
    line: 'joinBy("look-up-or-ask")',
    broken: 'joinBy("ask")',
    killedBy: ["start-plan", "every start has its recorded decision"],
  },
  {
    name: "start/unlisted-file",
    description: "A member creates a file that the table lacks, and deletes it before it serves.",
    file: "server/lifecycle/bootstrap/force-fence.ts",
    line: "= dataFiles.forceFence.name;",
    broken: '= "fence.json";',
    killedBy: ["data-files", "a member creates only files"],
  },
];
