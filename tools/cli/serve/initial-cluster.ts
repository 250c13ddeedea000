// Parses the `name=url` pairs of --initial-cluster.
import type { MemberConfig } from "../../../server/config.ts";

/** Groups the URLs by member name. A part without `=` gets an empty name. */
export function clusterOf(parts: readonly string[]): MemberConfig["initialCluster"] {
  const urlsByName = new Map<string, string[]>();
  for (const part of parts) {
    const at = part.indexOf("=");
    const name = at < 0 ? "" : part.slice(0, at);
    urlsByName.getOrInsert(name, []).push(part.slice(at + 1));
  }
  return [...urlsByName].map(([name, peerUrls]) => ({ name, peerUrls }));
}
