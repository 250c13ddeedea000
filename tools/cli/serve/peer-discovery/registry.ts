// etcd's v3 discovery protocol. An operator stores the expected cluster size under a token in any existing cluster. Each new
// member registers there, and the first `size` members form the cluster.
//
//   /_etcd/registry/TOKEN/_config/size     3
//   /_etcd/registry/TOKEN/members/ID       name=http://10.0.1.10:2380

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { type Backoff, backoffMs } from "../../../../lib/time/backoff.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { sleep } from "../../../../lib/time/timers.ts";
import { AuthError, type Client, connect, type KeyValue, QuorateError } from "../../../../sdk/index.ts";
import type { MemberConfig } from "../../../../server/config.ts";
import { memberIdOf } from "../../../../server/core/state/cluster/member-id.ts";
import { StartError } from "../../../../server/lifecycle/datadir/identity.ts";
import type { RegistryDiscovery } from "./settings.ts";

type Own = Pick<MemberConfig, "name" | "initialAdvertisePeerUrls">;

const backoff: Backoff = { initialMs: 500, maxMs: 30_000 };

/**
 * Registers this member and waits until the cluster is complete. Retries while the discovery service is unavailable.
 *
 * @returns The cluster in the format of --initial-cluster.
 *
 * @throws StartError if the size key is missing or invalid, the cluster is full, or authentication fails.
 */
export async function clusterFromRegistry(
  settings: RegistryDiscovery,
  own: Own,
  logger: StructuredLogger,
): Promise<string> {
  await using client = await connect({ ...settings.readClientOptions(), lazy: true });
  for (let attempt = 1; ; attempt++) {
    const delayMs = Math.round(backoffMs(backoff, attempt));
    try {
      return await join(client, settings.token, own, logger);
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      if (error instanceof AuthError)
        throw new StartError(`failed to authenticate with the discovery service: ${error.message}`, { cause: error });
      logger.log("warn", "retry connecting to discovery service", {
        "discovery-endpoints": settings.endpoints.join(),
        reason: error.message,
        backoff: `${delayMs}ms`,
      });
    }
    await sleep(systemClock, delayMs);
  }
}

async function join(client: Client, token: string, own: Own, logger: StructuredLogger): Promise<string> {
  const dir = `/_etcd/registry/${token}`;
  const sizeKey = `${dir}/_config/size`;
  const size = await client.kv.get(sizeKey);
  if (size === undefined) {
    throw new StartError(
      `discovery: size key not found. Set the expected cluster size first, for example: put ${sizeKey} 3`,
    );
  }
  const maxSize = Number(size.value.trim());
  if (!Number.isSafeInteger(maxSize) || maxSize <= 0) {
    throw new StartError(`discovery: size key is bad: ${sizeKey} is ${JSON.stringify(size.value)}`);
  }
  // The ID is deterministic, so a member that restarts before the cluster is complete reuses its key.
  const id = memberIdOf(own.initialAdvertisePeerUrls, token).toString(16);
  const ownKey = `${dir}/members/${id}`;
  const text = own.initialAdvertisePeerUrls.map((url) => `${own.name}=${url}`).join(",");
  const registered = new Map<string, KeyValue<string>>();
  const first = (): readonly KeyValue<string>[] =>
    [...registered.values()].sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1)).slice(0, maxSize);
  let isRegistered = false;
  await using watch = client.watch({ prefix: `${dir}/members/` }, { snapshot: true });
  for await (const batch of watch) {
    for (const event of batch.events) {
      // The first registration of a key counts; later updates and deletes are ignored.
      if (event.type !== "put" || registered.has(event.key) || !event.kv.value.includes("=")) continue;
      registered.set(event.key, event.kv);
    }
    const members = first();
    const entries = members.map(({ value }) => value.trim());
    const hasPlace = members.some(({ key }) => key === ownKey);
    if (members.length === maxSize && !hasPlace) {
      throw new StartError(`discovery: cluster is full: ${entries.join(",")}`);
    }
    if (!isRegistered) {
      await client.kv.put(ownKey, text);
      isRegistered = true;
      logger.log("info", "registered with the discovery service", { key: ownKey, value: text });
    }
    if (members.length === maxSize) {
      const names = entries.map((entry) => entry.split("=", 1)[0]);
      if (new Set(names).size === maxSize) return entries.join(",");
      throw new StartError(`discovery: member names must be unique (--name), got ${names.join(", ")}`);
    }
    logger.log("info", "waiting for peers from discovery service", {
      "cluster-size": maxSize,
      "found-peers": members.length,
    });
  }
  throw new StartError("discovery: the watch on the member keys was closed");
}
