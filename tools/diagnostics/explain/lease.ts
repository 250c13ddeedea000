// Explains a lease: its remaining TTL and attached keys.

import { identify, readLease } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { finding } from "../finding.ts";
import { type ExplainContext, type Explanation, maxListed } from "./explanation.ts";
import { commandFor } from "./names.ts";

const maxId = 2n ** 63n;

/** The name is a hexadecimal lease ID, as printed by `quorate lease list`. */
export async function explainLease(context: ExplainContext): Promise<Explanation> {
  const { client, name, signal } = context;
  const answer = (isThere: boolean, findings: Explanation["findings"]): Explanation => ({
    kind: "lease",
    name,
    isThere,
    findings,
    parties: [],
  });
  const digits = /^(?:0x)?([\da-f]{1,16})$/i.exec(name)?.[1];
  const id = digits === undefined ? 0n : BigInt(`0x${digits}`);
  if (id === 0n || id >= maxId) {
    return answer(false, [finding("warning", "lease.badName", { name }, "quorate lease list")]);
  }
  const lease = await readLease(client, id, signal);
  if (lease === undefined)
    return answer(false, [finding("warning", "lease.none", { lease: name }, "quorate lease list")]);
  const listed = await Promise.all(
    lease.keys.slice(0, maxListed).map(async (key) => {
      const known = await identify(client, key, signal);
      const next = known && commandFor(known);
      return finding("note", "lease.key", { key }, next);
    }),
  );
  const count = lease.keys.length - listed.length;
  // The other lease commands do not accept a 0x prefix.
  const typable = formatLeaseId(id);
  const values = { lease: name, leftSeconds: lease.remainingMs / 1000, ttlSeconds: lease.grantedTtlMs / 1000 };
  if (lease.areKeysHidden) {
    const hidden = finding("note", "lease.hidden", {}, `quorate explain lease ${typable} --user=root`);
    return answer(true, [finding("good", "lease.left", values), hidden]);
  }
  return answer(true, [
    finding("good", "lease.left", values),
    ...(lease.keys.length + lease.outsideKeyCount === 0 ? [finding("note", "lease.empty", {})] : listed),
    ...(count > 0 ? [finding("note", "lease.moreKeys", { count }, `quorate lease timetolive ${typable} --keys`)] : []),
    lease.outsideKeyCount > 0
      ? finding("note", "lease.outside", { namespace: client.namespace })
      : finding("note", "lease.end", {}, `quorate lease revoke ${typable}`),
  ]);
}
