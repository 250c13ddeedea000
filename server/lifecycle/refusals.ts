// The error for each reason why a member does not start. Each gives the remedy.
import { join } from "node:path";
import { assert } from "../../lib/assert.ts";
import { dataFiles } from "../lib/data-files.ts";
import { noDataText, UnfinishedError, UnforceableError } from "./bootstrap/force-new-cluster.ts";
import { MissingDataError, missingStoreError, StartError } from "./datadir/identity.ts";
import { type Damage, quarantineError } from "./datadir/quarantine.ts";
import { describeSetAside } from "./datadir/set-aside.ts";
import type { FoundFiles, StartInputs } from "./start-inputs.ts";
import type { Loss, Refusal } from "./start-plan.ts";

export function refusalError(reason: Refusal, files: FoundFiles, { disk, dir, config }: StartInputs): StartError {
  switch (reason) {
    case "lost-identity":
      return new MissingDataError(`${dataFiles.identity.name} is missing from ${dir}`);
    case "lost-store":
      return missingStoreError(dir);
    case "lost-wal":
    case "suspect-wal":
      assert(files.walError !== undefined, "a WAL that is lost or suspect has an error");
      return files.walError;
    case "quarantined":
      return quarantineError(disk, dir);
    case "force-unfinished":
      return new UnfinishedError("this member has begun to set its data aside");
    case "force-without-data":
      return new UnforceableError(noDataText);
    case "tls-required":
      return new StartError(
        `failed to find the PKI directory: ${config.dataDir} was used with managed certificates. ` +
          `Set --pki-dir; to run without TLS for clients or peers, delete ${join(dir, dataFiles.requiresTls.name)}`,
      );
    case "pki-without-data": {
      const remedy = config.pki?.sharedCaDir ? `delete ${config.pki.dir}` : "run `quorate init`";
      return new StartError(
        `failed to start the member: ${config.dataDir} has no data, but its PKI directory belongs to a cluster. ` +
          `Restore a backup, or start with --join; to create an empty cluster, ${remedy}`,
      );
    }
    case "set-aside-without-cluster":
      return new StartError(
        `failed to rejoin the cluster: the rejoin file is missing; start with --join. ${describeSetAside(disk, dir)}`,
      );
  }
}

/** Describes the damage that a repair is asked for. */
export function damageOf(cause: Loss | "quarantined", files: FoundFiles, inputs: StartInputs): Damage {
  const error = refusalError(cause, files, inputs);
  if (error instanceof MissingDataError) return { cause: error.reason, isUsable: false };
  assert(files.recordedDamage !== undefined, "a quarantine that is repaired records damage");
  return files.recordedDamage;
}
