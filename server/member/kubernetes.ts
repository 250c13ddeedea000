// What a member does with --kubernetes-statefulset. It records that its cluster exists in a ConfigMap, which no manifest
// lists, so no deployment tool prunes it and it outlives the volumes. It also follows the size of the StatefulSet.
import { ScaleDown } from "../core/replica/membership/scale-down.ts";
import { sleep } from "../lib/sleep.ts";
import { applyConfigMap, hasConfigMap, readReplicas } from "../lib/system/system-kubernetes.ts";
import type { MemberContext } from "./context.ts";
import type { MemberCore } from "./core.ts";

const recordOf = (statefulSet: string): string => `${statefulSet}-bootstrapped`;
const recordData = { purpose: "While this ConfigMap exists, pods with empty volumes do not create an empty cluster." };
const retryMs = 10_000;

/** Returns the reason why the StatefulSet must not create an empty cluster, if any. An unreadable record is one. */
export async function findClusterRecord(statefulSet: string | undefined): Promise<string | undefined> {
  if (statefulSet === undefined) return undefined;
  const name = recordOf(statefulSet);
  try {
    if (!(await hasConfigMap(name))) return undefined;
  } catch (error) {
    return `an earlier cluster may exist: failed to read the ConfigMap ${name}: ${(error as Error).message}`;
  }
  return (
    "this StatefulSet has had a cluster. Bring back its volumes, or restore a backup (restore.from in the Helm " +
    `chart); to create an empty cluster, run \`kubectl delete configmap ${name}\``
  );
}

/** Resolves after the first attempt. A failed one is repeated until the member closes. */
export async function writeClusterRecord({ env, config, logger, parts }: MemberContext): Promise<void> {
  if (config.statefulSet === undefined) return;
  const name = recordOf(config.statefulSet);
  const closed = new AbortController();
  parts.add(() => closed.abort());
  const retry = async (): Promise<void> => {
    await sleep(env.clock, retryMs, closed.signal);
    if (!closed.signal.aborted) await attempt();
  };
  const attempt = (): Promise<void> =>
    applyConfigMap(name, recordData).catch((error: Error) => {
      logger.child("member/kubernetes").log("warn", `failed to write the ConfigMap ${name}; retrying`, {
        error: error.message,
      });
      void retry();
    });
  await attempt();
}

/** Call it last, so that the member waits for a scale-down while everything else still runs. */
export function startScaleDown(context: MemberContext, { replica, transport }: MemberCore, removed: AbortSignal): void {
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
