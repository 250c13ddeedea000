// Compares a release with a draft, with another release, or with a release of another configuration. Writes nothing.
import { findMoved } from "./known-secrets.ts";
import type { Publisher } from "./publisher.ts";
import { compareReleases } from "./release-copy.ts";
import { type Drafter, differencesOf, draftStored, validateDraft } from "./release-draft.ts";
import { readSourceRelease } from "./release-read.ts";
import { encryptedPaths } from "./release-secrets.ts";
import { stableVersionOf } from "./release-snapshot.ts";
import type { ReleaseStore } from "./release-store.ts";
import type { DiffOptions, ReleaseDiff } from "./release-types.ts";
import type { DraftContext } from "./release-validation.ts";

/** `to` is the version of a stored release, or drafts new values. */
export function diffRelease(publisher: Publisher, to: number | Drafter, options: DiffOptions): Promise<ReleaseDiff> {
  return publisher.withStore(options, async (store) => {
    const snapshot = await store.readForDraft();
    const baseVersion = options.from ?? stableVersionOf(snapshot);
    const before = baseVersion === 0 ? {} : (await store.requireRelease(baseVersion)).release.values;
    const context = publisher.draftContext(store, snapshot);
    const { after, draft } = await readTarget(context, store, to, options);
    const { objections, warnings } = await validateDraft(context, draft);

    // The diff must mask a secret that the old release has in plain text, even if the new one stores it at another path.
    const moved = findMoved(before, after, draft.secrets).map(({ path }) => path);
    for (const path of [...encryptedPaths(before), ...moved]) draft.hidden.add(path);
    return {
      baseVersion,
      differences: differencesOf(before, after, draft.hidden),
      issues: [...draft.problems, ...objections],
      ...(warnings.length > 0 && { warnings }),
    };
  });
}

/** Returns the values to show, and what publishing them would store. */
async function readTarget(context: DraftContext, store: ReleaseStore, to: number | Drafter, options: DiffOptions) {
  if (typeof to === "function") {
    const draft = await to(context);
    return { after: draft.values, draft };
  }
  // The draft may encrypt secrets again, which would show them as changed.
  const { values } = (await store.requireRelease(to)).release;
  return { after: values, draft: await draftStored(context, values, options) };
}

export async function compareConfigs(own: Publisher, other: Publisher, options: DiffOptions): Promise<ReleaseDiff> {
  const [before, after] = await Promise.all([
    readSourceRelease(own, options.from, options),
    readSourceRelease(other, options.version, options),
  ]);
  const comparison = await compareReleases(before, after);
  return { baseVersion: before.info.version, version: after.info.version, issues: [], ...comparison };
}
