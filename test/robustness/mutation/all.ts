import { abuseMutants } from "./abuse.ts";
import { appMutants } from "./apps.ts";
import { commandMutants } from "./commands.ts";
import { consoleMutants } from "./console.ts";
import { discoveryMutants } from "./discovery.ts";
import { importMutants } from "./imports.ts";
import { localApiMutants } from "./local-api.ts";
import { copyMutants, membershipMutants } from "./membership.ts";
import type { Mutant } from "./mutant.ts";
import { namespaceMutants } from "./namespaces.ts";
import { peersMutants } from "./peers.ts";
import { moveMutants, pkiMutants, renewalMutants, renewalStorageMutants, revocationMutants } from "./pki.ts";
import { raftMutants } from "./raft.ts";
import { recipeMutants } from "./recipes.ts";
import { repairMutants } from "./repair.ts";
import { replicaMutants } from "./replica.ts";
import { bootstrapMutants, forceMutants, restoreMutants } from "./restore.ts";
import { servicesMutants } from "./services.ts";
import { startMutants } from "./start.ts";
import { stateMutants } from "./state.ts";
import { storageMutants } from "./storage.ts";
import { walMutants } from "./wal.ts";
import { watchMutants } from "./watch.ts";

export const allMutants: readonly Mutant[] = [
  ...abuseMutants,
  ...appMutants,
  ...commandMutants,
  ...localApiMutants,
  ...consoleMutants,
  ...walMutants,
  ...discoveryMutants,
  ...importMutants,
  ...membershipMutants,
  ...copyMutants,
  ...namespaceMutants,
  ...peersMutants,
  ...pkiMutants,
  ...moveMutants,
  ...raftMutants,
  ...recipeMutants,
  ...renewalMutants,
  ...renewalStorageMutants,
  ...repairMutants,
  ...replicaMutants,
  ...restoreMutants,
  ...revocationMutants,
  ...bootstrapMutants,
  ...forceMutants,
  ...servicesMutants,
  ...startMutants,
  ...stateMutants,
  ...storageMutants,
  ...watchMutants,
];

/** @throws Error if the name is unknown. */
export function findMutant(name: string): Mutant {
  const mutant = allMutants.find((candidate) => candidate.name === name);
  if (mutant === undefined) throw new Error(`unknown mutant ${name}; known: ${allMutants.map((each) => each.name)}`);
  return mutant;
}
