// Explains a key: its value, its history and the recipe that it belongs to.
import { type Finding, finding } from "../finding.ts";
import { readHistory } from "../history.ts";
import type { KeyVersion, StoredValue } from "../history-types.ts";
import type { ExplainContext, Explanation } from "./explanation.ts";
import { identify, near } from "./names.ts";

const maxVersions = 8;
const maxLetters = 60;

/** Returns `undefined` if the key has not existed recently. */
export async function explainKey({ client, name, signal }: ExplainContext): Promise<Explanation | undefined> {
  const history = await readHistory(client, name, { maxVersions, signal });
  const [newest, ...older] = history.versions;
  if (newest === undefined) return undefined;
  const findings: Finding[] = [];
  if (newest.kind === "delete") findings.push(finding("warning", "key.none", { key: name }), versionFinding(newest));
  else {
    const { value, revision, version, leaseId: lease } = newest;
    findings.push(finding("good", "key.value", { key: name, value: shown(value), revision, version }));
    const info = lease === undefined ? undefined : await client.lease.timeToLive(BigInt(`0x${lease}`), { signal });
    if (lease !== undefined && info !== undefined) {
      const leftSeconds = info.remainingMs / 1000;
      findings.push(finding("note", "key.lease", { lease, leftSeconds }, `quorate explain lease ${lease}`));
    }
    const known = await identify(client, name, signal);
    if (known !== undefined && known.kind !== "key") findings.push(near(known));
  }
  findings.push(...older.map(versionFinding));
  if (history.before === "compacted") findings.push(finding("note", "history.compacted", {}));
  if (history.before === "more") findings.push(finding("note", "key.more", {}));
  return { kind: "key", name, isThere: true, findings, parties: [], history };
}

const versionFinding = (version: KeyVersion): Finding =>
  version.kind === "delete"
    ? finding("note", "key.deleted", { revision: version.revision })
    : finding("note", "key.before", { revision: version.revision, value: shown(version.value) });

/** Formats a value as one truncated line. */
function shown({ text, encoding, bytes: size }: StoredValue): string {
  const line = encoding === "base64" ? text : JSON.stringify(text);
  return line.length <= maxLetters ? line : `${line.slice(0, maxLetters)}… (${size} B)`;
}
