// Checks that the tasks of a set of shards run. Shards without an owner are left out: a move or a stopped application has them too.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { shardStatusOf, watchShards } from "../../../recipes/for-tools.ts";
import type { ExplainContext } from "../explain/explanation.ts";
import { type Finding, finding } from "../finding.ts";

export async function checkShards({ client, name, signal, nowMs }: ExplainContext): Promise<readonly Finding[]> {
  await using map = await watchShards(client, name, { signal });
  const { ids, members } = map.keys;
  const count = [...ids].filter((id) => ["failing", "stuck"].includes(shardStatusOf(map.keys, id, nowMs))).length;
  const blocked = [...members.values()].filter(({ isBlocked }) => isBlocked).length;
  if (count + blocked === 0) return [];
  const advice = `quorate explain shards ${shellQuotePositional(name)}`;
  return [finding("warning", "shards.unhealthy", { name, count, total: ids.size, blocked }, advice)];
}
