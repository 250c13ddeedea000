// Discovers the initial cluster at bootstrap, from DNS SRV records or from a discovery service.
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { MemberConfig } from "../../../../server/config.ts";
import { dataFiles } from "../../../../server/lib/data-files.ts";
import { StartError } from "../../../../server/lifecycle/datadir/identity.ts";
import { clusterOf } from "../initial-cluster.ts";
import { clusterFromRegistry } from "./registry.ts";
import type { Discovery } from "./settings.ts";
import { clusterFromRecords } from "./srv-records.ts";

/**
 * Returns `config` with the discovered initial cluster. Discovery is skipped if the data directory is already
 * initialized.
 *
 * @throws StartError
 */
export async function discover(
  config: MemberConfig,
  discovery: Discovery,
  logger: StructuredLogger,
): Promise<MemberConfig> {
  if (existsSync(join(config.dataDir, dataFiles.member.name, dataFiles.identity.name))) return config;
  const initialCluster =
    discovery.kind === "srv"
      ? await clusterFromRecords(discovery, config)
      : clusterOf((await clusterFromRegistry(discovery, config, logger)).split(","));
  const urls = initialCluster.flatMap(({ peerUrls }) => peerUrls);
  if (new Set(urls).size < urls.length)
    throw new StartError(`the discovered cluster has duplicate url: ${urls.join()}`);
  logger.log("info", "discovered initial cluster", {
    "initial-cluster": initialCluster.flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`)).join(),
  });
  return { ...config, initialCluster };
}
