// Mutants of `quorate app`. Each names the test in test/tools/cli/app that kills it.
import type { Mutant } from "./mutant.ts";

export const appMutants: readonly (Mutant & { readonly killedBy: readonly [file: string, title: string] })[] = [
  {
    name: "apps/file-before-role",
    description: "The credentials are delivered before the user has its role.",
    file: "tools/cli/app/carry-out.ts",
    line: "await updateRole(client, change);",
    broken: "await deliver?.(); await updateRole(client, change);",
    and: [{ file: "tools/cli/app/carry-out.ts", line: "  }\n  await deliver?.();", broken: "  }" }],
    killedBy: ["interruptions", "certificates: create converges"],
  },
  {
    name: "apps/pending-password-ignored",
    description: "A run does not resume with the password of an interrupted one.",
    file: "tools/cli/app/credentials-file.ts",
    line: "if (resumed !== undefined) return",
    broken: "if (false) return",
    killedBy: ["interruptions", "passwords on quorate: create converges"],
  },
  {
    name: "apps/stale-password-revived",
    description: "A pending file sets a password that has been revoked.",
    file: "tools/cli/app/credentials-file.ts",
    line: "return request.hasRole && (await isRejected(",
    broken: "return false && (await isRejected(",
    killedBy: ["apply", "passwords on quorate: a pending file does not bring back"],
  },
  {
    name: "apps/prune-crosses-namespaces",
    description: "Without a namespace, --prune deletes the applications of all namespaces.",
    file: "tools/cli/app/plan.ts",
    line: "prunes && namespace === scope.namespace &&",
    broken: "prunes &&",
    killedBy: ["apply", "certificates: nothing is taken away"],
  },
  {
    name: "apps/export-trusts-declaration",
    description: "An export has a stored name that the role does not grant.",
    file: "tools/cli/app/export.ts",
    line: "needsOfName(scope, kind, each).every(isHeld)",
    broken: "true",
    killedBy: ["apply", "certificates: a stored declaration grants nothing"],
  },
  {
    name: "apps/prefix-without-slash",
    description: "A name also grants the names that start with it.",
    file: "tools/cli/app/uses.ts",
    line: '[below("readwrite", name)];\nconst keyAndPrefix',
    broken: '[{ access: "readwrite", prefix: name }];\nconst keyAndPrefix',
    killedBy: ["recipes", "certificates: locks allows"],
  },
];
