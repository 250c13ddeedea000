// Rolls a release back. A canary is withdrawn. A stable release is replaced by a new one with earlier values, so that the
// history is never rewritten.
import { ConfigError } from "../../config/config-error.ts";
import { withRestoredSecrets } from "../../config/config-tree.ts";
import { decideOldSecrets, findOldSecrets } from "./old-secrets.ts";
import { type Base, type Publisher, publisherText, readResult, unchangedResult } from "./publisher.ts";
import { type Draft, draftStored, draftUndo, issueOf, selectEarlier } from "./release-draft.ts";
import type { Current, EarlierRelease, StoredRelease } from "./release-layout.ts";
import { asStored, type DraftSnapshot, infoIn, type Snapshot, stableVersionOf } from "./release-snapshot.ts";
import type { ReleaseStore } from "./release-store.ts";
import type { PublishResult, RollbackOptions } from "./release-types.ts";

/** What the rollback of the first release restores. */
const noRelease: EarlierRelease = { version: 0, values: {}, previous: 0 };

/** Rolls back at the caller's request. */
export function rollBack(publisher: Publisher, options: RollbackOptions): Promise<PublishResult> {
  return publisher.withStore(options, async (store) => {
    const reason = options.message || `requested by ${publisherText(publisher.authorship)}`;
    const read = () => store.readForDraft({ mayOmitReports: true });
    let snapshot = await read();
    const base: Base = { stableVersion: stableVersionOf(snapshot), latest: snapshot.latest };
    // The first snapshot decides what is rolled back. Otherwise, a retry that finds the canary gone would go on to roll
    // back the stable release.
    const canary = options.to === undefined ? snapshot.current.canary?.release : undefined;
    // A caller that has not seen the automatic rollback means the failed release, not the one before it.
    const failed = snapshot.undone?.release.version;
    if (failed !== undefined && options.to === undefined && (options.version ?? failed) === failed) {
      await store.recordUndone(snapshot);
      return readResult(store, snapshot, failed);
    }
    for (;;) {
      throwIfNotNewest(publisher, snapshot, options.version);
      const result =
        canary === undefined
          ? await restoreOnRequest(publisher, store, snapshot, options, reason)
          : await withdrawOnRequest(publisher, store, snapshot, options, reason);
      if (result !== undefined) return result;

      snapshot = await read();
      publisher.throwIfReplaced("roll back", base, snapshot);
      if (canary !== undefined && snapshot.current.canary === undefined) {
        return readResult(store, snapshot, canary.version);
      }
    }
  });
}

function throwIfNotNewest(publisher: Publisher, { current }: Snapshot, expected: number | undefined): void {
  const newest = current.canary?.release ?? current.stable;
  if (expected === undefined || expected === newest?.version) return;
  throw publisher.error("CONFLICT", "roll back", `version ${expected} is no longer the newest release in effect`);
}

/** Returns `undefined` after a lost race. */
async function withdrawOnRequest(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: Snapshot,
  { plainText = [] }: RollbackOptions,
  reason: string,
): Promise<PublishResult | undefined> {
  if (plainText.length > 0)
    throw publisher.error("FAILED_PRECONDITION", "roll back", "withdrawing a canary takes no `plainText`");
  if (!(await store.withdrawCanary(snapshot, reason))) return undefined;
  const { version } = snapshot.current.canary!.release;
  return { state: "rolledBack", version, stableVersion: stableVersionOf(snapshot), reason };
}

/** Validates the earlier values like new ones, and restores them. Returns `undefined` after a lost race. */
async function restoreOnRequest(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: DraftSnapshot,
  options: RollbackOptions,
  reason: string,
): Promise<PublishResult | undefined> {
  publisher.throwIfCanary("roll back", snapshot);
  const { stable } = snapshot.current;
  const { to = stable?.previous ?? 0, force: isForced = false } = options;
  if (to === 0) throw publisher.error("NOT_FOUND", "roll back", "there is no earlier release");
  if (to === stable?.version) return unchangedResult(snapshot);

  const { release, info: entry } = await store.requireRelease(to);
  const info = infoIn(snapshot, entry);
  if (info.state === "rolledBack" && !isForced) {
    const cause = `version ${to} was itself rolled back (${info.reason})`;
    throw publisher.error("FAILED_PRECONDITION", "roll back", `${cause}; use force to restore it`);
  }
  const context = publisher.draftContext(store, snapshot);
  // These paths include the plain-text values that have since become secrets under another name.
  const { hidden } = await draftStored(context, release.values, options);
  const { values, problems } = await decideOldSecrets(context, release.values, hidden, options);
  publisher.throwIfIssues("roll back", problems.map(issueOf));
  const draft = await draftStored(context, values, options);
  await publisher.checkDraft("roll back", context, draft, isForced);
  return restore(publisher, store, snapshot, { release, draft, reason });
}

/**
 * Rolls back the failed rollout of `snapshot`. After a lost race it does nothing, and the caller judges the rollout
 * again. The previous values are not validated: they were in effect before, and the failed ones must not stay.
 */
export async function undoRollout(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: Snapshot,
  reason: string,
): Promise<void> {
  const { canary, stable } = snapshot.current;
  if (canary !== undefined) {
    await store.withdrawCanary(snapshot, reason);
    return;
  }
  const complete = asStored(await store.readForDraft());
  // The verdict applies only to the rollout that `snapshot` shows.
  if (complete.revision !== snapshot.revision) return;

  const release = stable?.previous ? (await store.requireRelease(stable.previous)).release : noRelease;
  const { draft, unreadable } = await draftUndo(publisher.draftContext(store, complete), release.values);
  if (draft.problems.length > 0) {
    const subject = `failed to roll back ${publisher.name}, so version ${stable?.version} is still stable (${reason})`;
    throw ConfigError.of(draft.problems, subject);
  }
  // A new secret may be what has failed, so the previous one is restored too.
  const old = await findOldSecrets(publisher.keyring, release.values, stable?.values ?? {}, draft.hidden);
  const remark = unreadable.length === 0 ? "" : `; ${describeUnreadable(unreadable, release.version)}`;
  const fullReason = withRestoredSecrets(reason, old) + remark;
  await restore(publisher, store, complete, { release, draft, reason: fullReason });
}

function describeUnreadable(paths: readonly string[], version: number): string {
  const remedy = `deploy the key, or roll back to version ${version} with \`plainText\` (--plain-text)`;
  return `some instances cannot decrypt ${paths.join(", ")} in the restored values either; ${remedy}`;
}

interface Restoration {
  /** The release whose values are restored. */
  readonly release: EarlierRelease & Pick<StoredRelease, "restores">;
  /** Those values, with the present secrets encrypted. */
  readonly draft: Draft;
  readonly reason: string;
}

/** Publishes earlier values as the stable release. Returns `undefined` after a lost race. */
async function restore(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: DraftSnapshot,
  { release, draft, reason }: Restoration,
): Promise<PublishResult | undefined> {
  // The new release inherits the predecessor of the restored one, so that another rollback goes further back.
  const { previous } = release;
  // A release that stands for no release must stay recognizable, so that `copy` rejects it.
  const restores = release.restores === 0 ? 0 : release.version;
  const stable = publisher.newRelease(snapshot, draft, { previous, restores, message: reason });
  const earlier = { of: stable.version, releases: selectEarlier(snapshot, draft, previous) };
  const next: Current = { ...snapshot.current, stable, earlier, rollout: undefined, undo: undefined };
  if (!(await store.add(snapshot, next, stable, draft.record, reason))) return undefined;
  return { state: "rolledBack", version: stableVersionOf(snapshot), stableVersion: stable.version, reason };
}
