// Lists the configurations of a user who may not read the whole prefix.
import { listConfigs } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";

export type ConfigSummary = Awaited<ReturnType<typeof listConfigs>>[number];

export async function scanConfigs(
  client: Client,
  user: string,
  prefix: string,
  signal: AbortSignal,
): Promise<readonly ConfigSummary[]> {
  const configs: ConfigSummary[] = [];
  for (const root of await readablePrefixes(client, user, signal)) {
    if (root.startsWith(prefix)) configs.push(...(await listConfigs(client, { prefix: root, timeout: "10s", signal })));
  }
  return configs;
}
