// Mutants of peer verification.
import type { Mutant } from "./mutant.ts";

export const peersMutants: readonly Mutant[] = [
  {
    name: "peers/forgetful-voter-counted",
    description: "A member whose disk was emptied is let in by those who remember it.",
    file: "server/peers/peer-verifier.ts",
    line: 'return known === directoryId ? "welcome" : "emptied";',
    broken: 'return "welcome";',
  },
  {
    name: "peers/introduced-too-early",
    description: "A new member takes part when fewer than a majority of the others know it.",
    file: "server/peers/peer-verifier.ts",
    line: "majoritySize(otherVoters.length);",
    broken: "majoritySize(otherVoters.length) - 1;",
  },
  {
    name: "peers/directory-not-written-down",
    description: "Whom a member has dealt with is forgotten when it ends.",
    file: "server/peers/known-directories.ts",
    line: "await write(this.#disk, this.#dir, next);",
    broken: "",
  },
  {
    name: "peers/second-history-joins",
    description: "Members whose states went different ways deal with each other.",
    file: "server/peers/peer-verifier.ts",
    line: "if (historyId !== own && historyId !== 0n && own !== 0n) return this.#rejectionFor(memberId, directoryId);",
    broken: "",
  },
  {
    name: "peers/removed-member-stops-new-cluster",
    description: "A member of the old history can stop the cluster that removed it.",
    file: "server/peers/peer-verifier.ts",
    line: "if (this.#options.wasRemoved(memberId)) return;",
    broken: "",
  },
];
