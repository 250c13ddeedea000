// The revision at which a restored cluster starts.
//
// A snapshot does not know how far its cluster got afterwards, or whether it has been restored before. The only value that
// every restore can compare is the time, so the revision is read from one line that rises with the wall clock. A cluster
// that writes more slowly than the line rises stays below it, and each restore therefore lands above all earlier
// revisions. Bumps do not add up, so the number of restores does not matter.
import { maxRevision } from "./bbolt/rows.ts";

/** Revisions per second in the clock-based bump. Clusters must average less. Reaches `maxRevision` in 2317. */
export const maxRevisionsPerSecond = 30_000;
const epochMs = Date.UTC(2020, 0, 1);

/** The requested revision is impossible or unsafe. The message includes the remedy. */
export class RevisionError extends Error {
  override readonly name = "RevisionError";
}

/**
 * Returns the amount to add to a snapshot's revision.
 *
 * @param requested The value of `--bump-revision`, or `"auto"` to derive it from `wallMs`.
 * @throws RevisionError
 */
export function bumpOf(snapshotRevision: number, requested: number | "auto", wallMs: number): number {
  const revision =
    requested === "auto" ? Math.floor(wallMs - epochMs) * (maxRevisionsPerSecond / 1000) : snapshotRevision + requested;
  const now = new Date(wallMs).toISOString();
  if (requested === "auto" && revision <= snapshotRevision) {
    throw new RevisionError(
      `failed to choose a revision: the snapshot's revision ${snapshotRevision} is ahead of this machine's clock (${now}). ` +
        "Correct the clock, or pass --bump-revision N --mark-compacted with N above the number of writes since the snapshot",
    );
  }
  if (revision > maxRevision) {
    const remedy = requested === "auto" ? `Correct this machine's clock (${now})` : "Lower --bump-revision";
    throw new RevisionError(`failed to bump the revision: ${revision} exceeds the maximum, ${maxRevision}. ${remedy}`);
  }
  return revision - snapshotRevision;
}
