// Maintenance.Downgrade. Etcd's members write another format with each minor version, so a cluster must be prepared before
// older ones may join. Here there is nothing to prepare: the way to an older etcd is a snapshot, which every version since
// 3.5 takes. What is left of a downgrade is what clients see: while it is enabled, the cluster says that it is of the target
// version, so that whoever looks uses nothing newer.
import { type DowngradeRequest, DowngradeRequest_DowngradeAction } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Replica } from "../../replica/replica.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import type { Caller } from "../auth/caller.ts";
import { RequestError } from "./checks.ts";
import { expectResult } from "./kv-service.ts";

/** The version that the cluster shows. */
export function clusterVersionOf(machine: StateMachine, apiVersion: string): string {
  return machine.downgradeTarget === "" ? minorVersionOf(apiVersion) : machine.downgradeTarget;
}

/** Clusters and what they store have a version for each minor one: 3.6.0 for 3.6.5. */
export const minorVersionOf = (version: string): string => version.replace(/^(\d+\.\d+)\..*$/, "$1.0");

/**
 * Carries a request out and returns the cluster's version as it was before.
 * @throws RequestError ReplicaError StateError
 */
export async function downgrade(
  replica: Replica,
  apiVersion: string,
  { action, version }: Pick<DowngradeRequest, "action" | "version">,
  { principal: author }: Caller,
): Promise<string> {
  const { machine } = replica;
  const setTarget = async (target: string): Promise<void> => {
    expectResult((await replica.proposeInternal({ kind: "downgrade", target }, author)).result, "downgrade");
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
