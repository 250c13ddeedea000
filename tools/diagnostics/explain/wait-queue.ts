// The present and former contenders of a name, for the explanations of locks and elections.
import { type FormerEntry, formerEntries, type LockLine, type NameRead, readLock } from "../../../recipes/for-tools.ts";
import { type Finding, finding } from "../finding.ts";
import { type ExplainContext, readPast } from "./explanation.ts";

/** Maximum number of keys scanned under a name. */
const maxKeys = 100_000;

interface ReadLine extends Pick<NameRead, "keys"> {
  /** `undefined` if no contender was found. */
  readonly line: LockLine | undefined;
  /** Contains a warning if contenders may be missing. */
  readonly truncation: readonly Finding[];
}

export async function readLine({ client, name, signal }: ExplainContext): Promise<ReadLine> {
  const { locks, keys, isTruncated } = await readLock(client, name, { maxKeys, signal });
  const truncation = isTruncated ? [finding("warning", "name.truncated", { prefix: `${name}/`, count: maxKeys })] : [];
  // A leased key at the name itself has the form of a lock too, but the contenders below the name do not wait for it.
  const line = locks.find(({ holders }) => holders[0]!.key !== name) ?? locks[0];
  return { line, keys, truncation };
}

/** Returns the contenders that have left, most recent first. `remarks` say why there may be none. */
export async function readFormer(
  context: ExplainContext,
  line: LockLine | undefined,
): Promise<{ readonly former: readonly FormerEntry[]; readonly remarks: readonly Finding[] }> {
  const { departures, remarks } = await readPast(context, `${context.name}/`);
  return { former: formerEntries(context.name, line, departures), remarks };
}
