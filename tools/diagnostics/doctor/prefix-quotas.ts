// Checks the usage of prefix quotas.
import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import { clusterCommand } from "./advice.ts";
import type { CheckContext } from "./check-context.ts";

const warningShare = 0.9;

export function checkPrefixQuotas({ report }: CheckContext): readonly Finding[] {
  const quotas = report.members.find(({ isLeader }) => isLeader)?.metrics?.prefixQuotas ?? [];
  return quotas.flatMap(({ prefix, keys, maxKeys, bytes, maxBytes }) => {
    const isKeysLow = maxKeys > 0 && keys >= maxKeys * warningShare;
    const isBytesLow = maxBytes > 0 && bytes >= maxBytes * warningShare;
    if (!isKeysLow && !isBytesLow) return [];
    // `quota set` replaces both limits, so pass both. The usage may exceed a quota, so double the larger one.
    const newMaxKeys = isKeysLow ? 2 * Math.max(keys, maxKeys) : maxKeys;
    const newMaxBytes = isBytesLow ? 2 * Math.max(bytes, maxBytes) : maxBytes;
    const command = clusterCommand(report, `quota set --max-keys=${newMaxKeys} --max-bytes=${newMaxBytes}`);
    // The label does not preserve a prefix that is not UTF-8.
    const advice = prefix.includes("\ufffd") ? undefined : `${command} ${shellQuotePositional(prefix)}`;
    const isRejecting = report.members.some(({ metrics }) => metrics?.rejectedPrefixes.includes(prefix));
    const level =
      isRejecting || (isKeysLow && keys >= maxKeys) || (isBytesLow && bytes >= maxBytes) ? "problem" : "warning";
    const name = JSON.stringify(prefix);
    return [
      isKeysLow
        ? finding(level, "quota.keys", { prefix: name, keys, maxKeys }, advice)
        : finding(level, "quota.bytes", { prefix: name, usedBytes: bytes, maxBytes }, advice),
    ];
  });
}
