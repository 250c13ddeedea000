// Finds the configurations that have releases.
import type { CallOptions, Client, KeyInfo, KeyRange } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { retryRead, waitForCluster } from "../../internal/waiting.ts";
import { codecs, currentSuffix, infoOf } from "./release-layout.ts";
import type { ConfigSummary } from "./release-types.ts";

const pageSize = 5000;

/**
 * Returns the configurations with at least one release whose names start with `prefix` (default: all), sorted by key.
 * It lists every key under the prefix, without values, and needs read permission on all of them.
 */
export async function listConfigs(
  client: Client,
  options: { readonly prefix?: string | undefined } & CallOptions = {},
): Promise<readonly ConfigSummary[]> {
  checkOptions(options, ["prefix", "timeout", "signal"], "listConfigs");
  const { prefix = "", ...wait } = options;
  // UTF-8 has no byte 0xff, so incrementing the last byte cannot overflow.
  const to = Buffer.from(prefix).map((byte, index, all) => (index === all.length - 1 ? byte + 1 : byte));
  return waitForCluster(client, "the list of configurations", wait, async (deadline) => {
    const configs: ConfigSummary[] = [];
    for (let range: KeyRange | undefined = { prefix }; range !== undefined; ) {
      const keys: KeyRange = range;
      const page: readonly KeyInfo[] = await retryRead(deadline, (signal) =>
        client.kv.keys(keys, { limit: pageSize, signal }),
      );
      for (const { key } of page.filter(({ key }) => key.endsWith(currentSuffix))) {
        const stored = await retryRead(deadline, (signal) => client.kv.get(key, { codec: codecs.current, signal }));
        if (stored?.value === undefined) continue;
        const { stable, canary } = stored.value;
        configs.push({
          name: key.slice(0, -currentSuffix.length),
          stable: stable && infoOf(stable, "released"),
          canary: canary && infoOf(canary.release, "canary"),
        });
      }
      const last = page[pageSize - 1]?.keyBytes;
      range = last && { from: Uint8Array.from([...last, 0]), ...(prefix !== "" && { to }) };
    }
    return configs;
  });
}
