// Every bug that can be planted.
import type { PlantedBug } from "./mutant.ts";
import { peersBugs } from "./peers.ts";
import { raftBugs } from "./raft.ts";
import { recipeBugs } from "./recipes.ts";
import { replicaBugs } from "./replica.ts";
import { servicesBugs } from "./services.ts";
import { stateBugs } from "./state.ts";
import { storageBugs } from "./storage.ts";
import { logBugs } from "./wal.ts";
import { watchBugs } from "./watch.ts";

export const plantedBugs: readonly PlantedBug[] = [
  ...logBugs,
  ...peersBugs,
  ...raftBugs,
  ...recipeBugs,
  ...replicaBugs,
  ...servicesBugs,
  ...stateBugs,
  ...storageBugs,
  ...watchBugs,
];

/** @throws Error when there is none of this name. */
export function plantedBug(name: string): PlantedBug {
  const bug = plantedBugs.find((candidate) => candidate.name === name);
  if (bug === undefined) throw new Error(`no planted bug ${name}; known: ${plantedBugs.map((each) => each.name)}`);
  return bug;
}
