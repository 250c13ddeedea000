// etcd's discovery service, version 3. Any cluster that runs can be the registry: somebody puts the size of the new
// cluster under a token, each member adds itself, and the first ones to come, as many as the size says, are the cluster.
//
//   /_etcd/registry/TOKEN/_config/size     3
//   /_etcd/registry/TOKEN/members/ID       name=http://10.0.1.10:2380
import { readFileSync } from "node:fs";
import { AuthError, type Client, ClientError, type ClientOptions, connect } from "../../../sdk/index.ts";
import type { MemberConfig } from "../../config.ts";
import { StartError } from "../../datadir/identity.ts";
import type { Logger } from "../../lib/logger.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { memberIdOf } from "../../state/cluster/member-id.ts";
import type { RegistryDiscovery } from "./settings.ts";

type Own = Pick<MemberConfig, "name" | "initialAdvertisePeerUrls">;

interface Registered {
  readonly key: string;
  /** `name=url,name=url` */
  readonly text: string;
  readonly createRevision: bigint;
}

/** Pause after a failure of the registry: doubled each time, up to the latter. */
const retryMs = { first: 500, last: 30_000 } as const;

/**
 * Registers this member and resolves with the cluster once it is complete, as the value of --initial-cluster. The registry
 * may be away for a while.
 * @throws StartError when there is nothing to wait for.
 */
export async function clusterFromRegistry(settings: RegistryDiscovery, own: Own, logger: Logger): Promise<string> {
  const client = await connect({ ...clientOptions(settings), lazy: true });
  try {
    for (let pauseMs: number = retryMs.first; ; pauseMs = Math.min(pauseMs * 2, retryMs.last)) {
      try {
        return await join(client, settings.token, own, logger);
      } catch (error) {
        if (!(error instanceof ClientError)) throw error;
        if (error instanceof AuthError)
          throw new StartError(`the discovery service: ${error.message}`, { cause: error });
        logger.log("warn", "retry connecting to discovery service", {
          "discovery-endpoints": settings.endpoints.join(),
          reason: error.message,
          backoff: `${pauseMs}ms`,
        });
      }
      await new Promise<void>((resolve) => systemClock.setTimer(pauseMs, resolve));
    }
  } finally {
    await client.close();
  }
}

async function join(client: Client, token: string, own: Own, logger: Logger): Promise<string> {
  const folder = `/_etcd/registry/${token}`;
  const sizeKey = `${folder}/_config/size`;
  const size = await client.kv.get(sizeKey);
  if (size === undefined) {
    throw new StartError(`discovery: size key not found. Say how many members there will be: put ${sizeKey} 3`);
  }
  const sizeMax = Number(size.value.trim());
  if (!Number.isSafeInteger(sizeMax) || sizeMax <= 0) {
    throw new StartError(`discovery: size key is bad: ${sizeKey} is ${JSON.stringify(size.value)}`);
  }
  // The id that it would have alone, by which it is known again should it be started anew before the cluster is complete.
  const id = memberIdOf(own.initialAdvertisePeerUrls, token).toString(16);
  const ownKey = `${folder}/members/${id}`;
  const text = own.initialAdvertisePeerUrls.map((url) => `${own.name}=${url}`).join(",");
  const registered = new Map<string, Registered>();
  const first = (): readonly Registered[] =>
    [...registered.values()].sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1)).slice(0, sizeMax);
  let isRegistered = false;
  await using watch = client.watch({ prefix: `${folder}/members/` }, { snapshot: true });
  for await (const batch of watch) {
    for (const event of batch.events) {
      // Who has registered has a place, whatever becomes of its key.
      if (event.type !== "put" || registered.has(event.key) || !event.kv.value.includes("=")) continue;
      registered.set(event.key, {
        key: event.key,
        text: event.kv.value.trim(),
        createRevision: event.kv.createRevision,
      });
    }
    const members = first();
    const hasPlace = members.some(({ key }) => key === ownKey);
    if (members.length === sizeMax && !hasPlace) {
      throw new StartError(`discovery: cluster is full: ${members.map((member) => member.text).join(",")}`);
    }
    if (!isRegistered) {
      await client.kv.put(ownKey, text);
      isRegistered = true;
      logger.log("info", "registered with the discovery service", { key: ownKey, value: text });
    }
    if (members.length === sizeMax) {
      const names = members.map((member) => member.text.split("=", 1)[0]);
      if (new Set(names).size === sizeMax) return members.map((member) => member.text).join(",");
      throw new StartError(`discovery: members need names of their own (--name), and these are ${names.join(", ")}`);
    }
    logger.log("info", "waiting for peers from discovery service", {
      "cluster-size": sizeMax,
      "found-peers": members.length,
    });
  }
  throw new StartError("the discovery service ended the watch");
}

function clientOptions(settings: RegistryDiscovery): ClientOptions {
  const { endpoints, usesTls, certFile, keyFile, caFile, user, password } = settings;
  const scheme = usesTls ? "https" : "http";
  return {
    endpoints: endpoints.map((endpoint) => (endpoint.includes("://") ? endpoint : `${scheme}://${endpoint}`)),
    connectTimeout: settings.connectTimeoutMs,
    requestTimeout: settings.requestTimeoutMs,
    liveness: { probeAfter: settings.keepaliveMs, deadAfter: settings.keepaliveMs + settings.keepaliveTimeoutMs },
    tls: {
      ...(caFile === "" ? {} : { ca: readFileSync(caFile) }),
      ...(certFile === "" ? {} : { cert: readFileSync(certFile), key: readFileSync(keyFile) }),
      ...(settings.skipsVerification ? { rejectUnauthorized: false } : {}),
    },
    ...(user === "" ? {} : { credentials: { username: user, password } }),
  };
}
