// Implements Maintenance.Downgrade. In etcd, a downgrade converts the storage format for an older version. Quorate has
// nothing to convert, because migration to etcd uses a snapshot that 3.5 and later can restore. Only the client-visible
// part remains: while a downgrade is enabled, the cluster reports the target version.
import { type DowngradeRequest, DowngradeRequest_DowngradeAction } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Replica } from "../../core/replica/replica.ts";
import type { StateMachine } from "../../core/state/state-machine.ts";
import type { Caller } from "../auth/caller.ts";
import { RequestError } from "./checks.ts";
import { expectResult } from "./kv-service.ts";

/** Returns the cluster version that is reported to clients. */
export function clusterVersionOf(machine: StateMachine, apiVersion: string): string {
  return machine.downgradeTarget === "" ? minorVersionOf(apiVersion) : machine.downgradeTarget;
}

/** Zeroes the patch version, as etcd does for cluster and storage versions: 3.6.5 becomes 3.6.0. */
export const minorVersionOf = (version: string): string => version.replace(/^(\d+\.\d+)\..*$/, "$1.0");

/**
 * Validates, enables or cancels a downgrade, and returns the previous cluster version.
 *
 * @throws RequestError if the action or target version is invalid, or a downgrade is in progress.
 */
export async function downgrade(
  replica: Replica,
  apiVersion: string,
  { action, version }: Pick<DowngradeRequest, "action" | "version">,
  { principal }: Caller,
): Promise<string> {
  const { machine } = replica;
  const setTarget = async (target: string): Promise<void> => {
    expectResult((await replica.proposeInternal({ kind: "downgrade", target }, principal)).result, "downgrade");
  };
  if (action === DowngradeRequest_DowngradeAction.CANCEL) {
    const before = clusterVersionOf(machine, apiVersion);
    await setTarget("");
    return before;
  }
  const isEnabling = action === DowngradeRequest_DowngradeAction.ENABLE;
  if (!isEnabling && action !== DowngradeRequest_DowngradeAction.VALIDATE) throw new RequestError("unknown-method");
  const target = /^(\d+\.\d+)(?:\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?)?$/.exec(version)?.[1];
  if (target === undefined) throw new RequestError("downgrade-version-malformed");
  await replica.readBarrier();
  const before = clusterVersionOf(machine, apiVersion);
  if (target !== oneMinorBelow(apiVersion)) throw new RequestError("downgrade-target-invalid");
  if (machine.downgradeTarget !== "") throw new RequestError("downgrade-in-progress");
  if (isEnabling) await setTarget(`${target}.0`);
  return before;
}

function oneMinorBelow(version: string): string {
  const [major, minor] = version.split(".");
  return `${major}.${Number(minor) - 1}`;
}
