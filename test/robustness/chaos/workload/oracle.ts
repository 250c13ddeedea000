// The history of revisions as reported by watches. The first report of a revision is recorded, and all later reports
// must match it.
import type { KeyValue, RevisionChanges } from "../../linearizability/operation.ts";
import type { WatchTruth } from "../../linearizability/watch-check.ts";

export class Oracle {
  readonly changes = new Map<number, RevisionChanges>();
  readonly compactions: { readonly revision: number; readonly time: number }[] = [];

  /** Records a revision. Returns true if it is new. */
  note(changes: RevisionChanges): boolean {
    if (this.changes.has(changes.revision)) return false;
    this.changes.set(changes.revision, changes);
    return true;
  }

  /** Records a compaction request, which may take effect at any time from now on. */
  noteCompaction(revision: number, time: number): void {
    this.compactions.push({ revision, time });
  }

  /** The highest revision up to which the history has no gaps. */
  get completeTo(): number {
    let revision = 1;
    while (this.changes.has(revision + 1)) revision++;
    return revision;
  }

  /** Returns the history in the form that the watch checker needs. */
  forChecker(): WatchTruth {
    const versions = new Map<string, { readonly revision: number; readonly keyValue: KeyValue | undefined }[]>();
    for (const revision of [...this.changes.keys()].sort((a, b) => a - b)) {
      for (const { kind, keyValue } of this.changes.get(revision)?.changes ?? []) {
        const list = versions.get(keyValue.key) ?? [];
        versions.set(keyValue.key, list);
        list.push({ revision, keyValue: kind === "put" ? keyValue : undefined });
      }
    }
    return {
      changes: this.changes,
      compactions: this.compactions,
      keyAt: (key, revision) => lastUpTo(versions.get(key) ?? [], revision)?.keyValue,
    };
  }
}

/** Uses binary search, because a key may have thousands of versions. */
function lastUpTo<T extends { readonly revision: number }>(versions: readonly T[], revision: number): T | undefined {
  let [low, high] = [0, versions.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((versions[middle] as T).revision <= revision) low = middle + 1;
    else high = middle;
  }
  return versions[low - 1];
}
