// Mutants of peer verification.
import type { Mutant } from "./mutant.ts";

export const peersMutants: readonly Mutant[] = [
  {
    name: "peers/forgetful-voter-counted",
    description: "Peers accept a known member whose data directory was wiped.",
    file: "server/peers/peer-verifier.ts",
    line: 'return known === directoryId ? "welcome" : "emptied";',
    broken: 'return "welcome";',
  },
  {
    name: "peers/introduced-too-early",
    description: "A new member participates before a majority of the other voters has registered it.",
    file: "server/peers/peer-verifier.ts",
    line: "majoritySize(otherVoters.length);",
    broken: "majoritySize(otherVoters.length) - 1;",
  },
  {
    name: "peers/directory-not-written-down",
    description: "The directory IDs of peers are not persisted.",
    file: "server/peers/known-directories.ts",
    line: "await write(this.#disk, this.#dir, next);",
    broken: "",
  },
  {
    name: "peers/second-history-joins",
    description: "Members with divergent histories accept each other as peers.",
    file: "server/peers/peer-verifier.ts",
    line: "if (historyId !== own && historyId !== 0n && own !== 0n) return this.#rejectionFor(memberId, directoryId);",
    broken: "",
  },
  {
    name: "peers/removed-member-stops-new-cluster",
    description: "A removed member with the old history can stop the new cluster.",
    file: "server/peers/peer-verifier.ts",
    line: "if (this.#options.wasRemoved(memberId)) return;",
    broken: "",
  },
];
