// Finds the configurations that have releases.

import type { CallOptions, Client, KeyInfo, KeyRange } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { readVerifiedUsers } from "../../internal/authorship.ts";
import { checkClient } from "../../internal/check-client.ts";
import { retryRead, type WaitDeadline, waitForCluster } from "../../internal/waiting.ts";
import {
  type Current,
  codecs,
  currentSuffix,
  type HistoryEntry,
  historyEntryOf,
  infoOf,
  ReleaseKeys,
  revocableVersion,
  versionKey,
  withoutFailed,
} from "./release-layout.ts";
import type { ReleaseInfo } from "./release-types.ts";

const pageSize = 5000;

/**
 * Returns the configurations with at least one release whose names start with `prefix` (default: all), sorted by key.
 * It lists every key under the prefix, without values, and needs read permission on all of them.
 */
export async function listConfigs(
  client: Client,
  options: CallOptions & { readonly prefix?: string | undefined } = {},
): Promise<
  readonly {
    /** Name of the configuration. */
    readonly name: string;
    /** The stable release; `undefined` if only a canary has been published. */
    readonly stable: ReleaseInfo | undefined;
    /** The canary in progress, if any. */
    readonly canary: ReleaseInfo | undefined;
  }[]
> {
  checkClient(client);
  checkOptions(options, ["prefix", "timeout", "signal"], "listConfigs");
  const { prefix = "", ...callOptions } = options;
  return waitForCluster(client, "the list of configurations", callOptions, async (deadline) => {
    const configs = [];
    for await (const key of keysUnder(client, prefix, deadline)) {
      if (!key.endsWith(currentSuffix)) continue;
      const stored = await retryRead(deadline, (signal) => client.kv.get(key, { codec: codecs.current, signal }));
      // Any application may have a key with this suffix.
      if (stored?.value === undefined) continue;
      const name = key.slice(0, -currentSuffix.length);
      const isValidName = name !== "" && !name.endsWith("/");
      const { stable, canary } = isValidName
        ? await afterRollbacks(client, new ReleaseKeys(name), stored.value, deadline)
        : stored.value;
      const verified = (entry: HistoryEntry): Promise<ReleaseInfo> | ReleaseInfo =>
        isValidName ? withVerifiedUser(client, new ReleaseKeys(name), infoOf(entry), deadline) : infoOf(entry);
      configs.push({
        name,
        stable: stable && (await verified(historyEntryOf(stable, "released"))),
        canary: canary && (await verified(historyEntryOf(canary.release, "canary"))),
      });
    }
    return configs;
  });
}

function withVerifiedUser(
  client: Client,
  keys: ReleaseKeys,
  info: ReleaseInfo,
  deadline: WaitDeadline,
): Promise<ReleaseInfo> {
  return retryRead(deadline, async (signal) => {
    const entries = await client.kv.keys(versionKey(keys.history, info.version), { signal });
    const writes = entries.map(({ key, createRevision }) => ({ key, revision: createRevision }));
    const userAt = await readVerifiedUsers(client, writes, signal);
    return { ...info, ...userAt(writes[0]?.revision) };
  });
}

async function afterRollbacks(
  client: Client,
  keys: ReleaseKeys,
  current: Current,
  deadline: WaitDeadline,
): Promise<Current> {
  const version = revocableVersion(current);
  if (version === undefined) return current;
  const failures = await retryRead(deadline, (signal) => client.kv.count(keys.failure(version), { signal }));
  return failures === 0 ? current : afterRollbacks(client, keys, withoutFailed(current), deadline);
}

/** Each page is read at the latest revision and retried on its own, so that a compaction does not restart the scan. */
async function* keysUnder(client: Client, prefix: string, deadline: WaitDeadline): AsyncIterable<string> {
  // UTF-8 has no byte 0xff, so incrementing the last byte cannot overflow.
  const to = Buffer.from(prefix).map((byte, index, all) => (index === all.length - 1 ? byte + 1 : byte));
  const readPage = (range: KeyRange): Promise<readonly KeyInfo[]> =>
    retryRead(deadline, (signal) => client.kv.keys(range, { limit: pageSize, signal }));
  let page = await readPage({ prefix });
  for (;;) {
    for (const { key } of page) yield key;
    if (page.length < pageSize) return;
    const from = Uint8Array.from([...page.at(-1)!.keyBytes, 0]);
    page = await readPage(prefix === "" ? { from } : { from, to });
  }
}
