// What a member does with --kubernetes-statefulset. It records the ID of its cluster in a ConfigMap, which no manifest
// lists, so no deployment tool prunes it and it outlives the volumes. Only a restore replaces that ID. The member also
// follows the size of the StatefulSet.

import { sleepUnref } from "../../lib/time/sleep.ts";
import { ScaleDown } from "../core/replica/membership/scale-down.ts";
import { readConfigMap, readReplicas, setConfigMapKey } from "../lib/system/system-kubernetes.ts";
import type { ClusterCore, MemberContext } from "./context.ts";
import { type Identity, StartError } from "./datadir/identity.ts";

const recordOf = (statefulSet: string): string => `${statefulSet}-bootstrapped`;
const purpose = "While this ConfigMap exists, pods with empty volumes do not create an empty cluster.";
const idKey = "cluster-id";
const retryMs = 10_000;

/** Returns the reason why the StatefulSet must not create an empty cluster, if any. An unreadable record is one. */
export async function findClusterRecord(statefulSet: string | undefined): Promise<string | undefined> {
  if (statefulSet === undefined) return undefined;
  const name = recordOf(statefulSet);
  try {
    if ((await readConfigMap(name)) === undefined) return undefined;
  } catch (error) {
    return `an earlier cluster may exist: failed to read the ConfigMap ${name}: ${(error as Error).message}`;
  }
  return (
    "this StatefulSet has had a cluster. Bring back its volumes, or restore a backup (restore.from in the Helm " +
    `chart); to create an empty cluster, run \`kubectl delete configmap ${name}\``
  );
}

/** Creates the record without naming a cluster. */
export function preventEmptyCluster(context: MemberContext): Promise<void> {
  return updateRecord(context, (name) => setConfigMapKey(name, "purpose", purpose));
}

/**
 * Records the cluster of a restored member that has not served yet. Call it only if no other cluster is running, because
 * the members of that one could not restart afterwards.
 *
 * @throws StartError if it fails: the member would be rejected later.
 */
export async function replaceClusterRecord({ config }: MemberContext, identity: Identity): Promise<void> {
  if (config.statefulSet === undefined) return;
  const name = recordOf(config.statefulSet);
  await setConfigMapKey(name, idKey, identity.clusterId.toString(16)).catch((cause: Error) => {
    const message = `failed to record the restored cluster in the ConfigMap ${name}: ${cause.message}`;
    throw new StartError(`${message}; let the pod reach the API server`, { cause });
  });
}

/**
 * Keeps the volumes of a replaced cluster from starting. Call it before the member listens for peers.
 *
 * @throws StartError
 */
export async function checkClusterRecord({ config }: MemberContext, identity: Identity): Promise<void> {
  if (config.statefulSet === undefined) return;
  const name = recordOf(config.statefulSet);
  // A member with data must start without the API server. `writeClusterRecord` reports that, and repeats the check.
  const record = await readConfigMap(name).catch(() => undefined);
  checkSameCluster(name, record?.[idKey], identity);
}

/**
 * Call it once the member has a quorum, so that a single leftover volume cannot claim the record.
 *
 * @throws StartError if the record names another cluster.
 */
export function writeClusterRecord(context: MemberContext, identity: Identity): Promise<void> {
  return updateRecord(context, async (name) => {
    const recordedId = (await readConfigMap(name))?.[idKey];
    checkSameCluster(name, recordedId, identity);
    if (recordedId !== undefined) return;
    await setConfigMapKey(name, "purpose", purpose);
    await setConfigMapKey(name, idKey, identity.clusterId.toString(16));
  });
}

function checkSameCluster(name: string, recordedId: string | undefined, { clusterId }: Identity): void {
  if (recordedId === undefined || recordedId === clusterId.toString(16)) return;
  throw new StartError(
    `failed to start the member: its volume belongs to cluster ${clusterId.toString(16)}, which cluster ${recordedId} ` +
      "has replaced. Delete its claim and its pod; to return to the old cluster instead, delete the claims and pods " +
      `of the new one, and run \`kubectl delete configmap ${name}\``,
  );
}

/** Resolves after the first attempt. A failed one is repeated until the member closes, but a StartError is fatal. */
async function updateRecord(context: MemberContext, update: (name: string) => Promise<void>): Promise<void> {
  const { env, config, logger, parts, onFailed } = context;
  if (config.statefulSet === undefined) return;
  const name = recordOf(config.statefulSet);
  const closed = new AbortController();
  parts.add(() => closed.abort());
  const retry = async (): Promise<void> => {
    await sleepUnref(env.clock, retryMs, closed.signal);
    if (!closed.signal.aborted) await attempt();
  };
  const attempt = (): Promise<void> =>
    update(name).catch((error: Error) => {
      if (error instanceof StartError) throw error;
      logger.child("member/kubernetes").log("warn", `failed to update the ConfigMap ${name}; retrying`, {
        error: error.message,
      });
      retry().catch(onFailed);
    });
  await attempt();
}

/** Call it last, so that the member waits for a scale-down while everything else still runs. */
export function startScaleDown(
  context: MemberContext,
  { replica, transport }: ClusterCore,
  removed: AbortSignal,
): void {
  const { env, config, logger, parts, onFailed } = context;
  const { statefulSet } = config;
  if (statefulSet === undefined) return;
  const scaleDown = new ScaleDown({
    statefulSet,
    readReplicas: () => readReplicas(statefulSet),
    replica,
    transport,
    removed,
    clock: env.clock,
    logger: logger.child("replica/scale-down"),
    onFailed,
  });
  parts.add(() => scaleDown.close());
}
