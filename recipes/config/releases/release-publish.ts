// Publishes a release: reads a snapshot, drafts and validates the values against it, and writes them in a transaction that
// compares the snapshot. The caller may then wait for the rollout.

import { toMs } from "../../../sdk/for-recipes.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import { withOutcome } from "../../errors.ts";
import {
  type Base,
  CallTimeout,
  canaryResult,
  type Publisher,
  releasedResult,
  unchangedResult,
  unprotectedWarning,
} from "./publisher.ts";
import { audienceOf } from "./release-audience.ts";
import { type Draft, type Drafter, isUnchanged, selectEarlier } from "./release-draft.ts";
import {
  type Canary,
  type Current,
  type Report,
  retainedUndo,
  type StoredRelease,
  type Undo,
  undoFor,
} from "./release-layout.ts";
import { followRollout, goalOf } from "./release-rollout.ts";
import { replacedSecrets, undoTargets } from "./release-secrets.ts";
import { type DraftSnapshot, type Snapshot, stableVersionOf } from "./release-snapshot.ts";
import type { ReleaseStore } from "./release-store.ts";
import type { CanarySelector, PublishOptions, PublishResult } from "./release-types.ts";
import { waitForReports } from "./release-watch.ts";

const defaultCanaryBakeTime = "15s";

/** What to publish, with the defaults applied. */
interface PublishRequest {
  readonly drafter: Drafter;
  readonly message: string;
  readonly baseVersion: number | undefined;
  /** `undefined` releases to all instances at once. */
  readonly selector: CanarySelector | undefined;
  readonly bakeTimeMs: number;
  /** `undefined` keeps the stored limit. */
  readonly maxHistory: number | undefined;
  readonly mayCreate: boolean;
  readonly isForced: boolean;
  readonly isAwaited: boolean;
}

/** What the write has achieved. */
interface Publication {
  readonly result: PublishResult;
  readonly warnings: readonly ConfigIssue[];
  /** The values were already stable, and their rollout had finished. */
  readonly isSettled: boolean;
}

export async function publishRelease(
  publisher: Publisher,
  drafter: Drafter,
  options: PublishOptions,
): Promise<PublishResult> {
  const request = requestOf(drafter, options);
  const timeout = new CallTimeout(publisher, options);
  const publication = await publisher.withStore(options, (store) => write(publisher, store, request));

  let { result } = publication;
  if (request.isAwaited) {
    // A settled release is never rolled back, but the caller still learns which instances reject it.
    const waiting = publication.isSettled
      ? waitForReports(publisher, timeout.remaining(), result)
      : followRollout(publisher, result.version, goalOf(options), timeout.remaining());
    result = await waiting.catch(withOutcome("applied"));
  }
  const { warnings } = publication;
  return warnings.length > 0 ? { ...result, warnings } : result;
}

function requestOf(drafter: Drafter, options: PublishOptions): PublishRequest {
  const defaultBakeTime = options.canary === undefined ? 0 : defaultCanaryBakeTime;
  return {
    drafter,
    message: options.message ?? "",
    baseVersion: options.baseVersion,
    selector: options.canary,
    bakeTimeMs: toMs(options.bakeTime ?? defaultBakeTime, "bakeTime"),
    maxHistory: options.maxHistory,
    mayCreate: options.create !== false,
    isForced: options.force ?? false,
    isAwaited: options.wait ?? false,
  };
}

/** Attempts the write until it succeeds, or until another release has been published. */
async function write(publisher: Publisher, store: ReleaseStore, request: PublishRequest): Promise<Publication> {
  // Only the selection of canaries needs every report.
  const read = () => store.readForDraft({ mayOmitReports: request.selector === undefined });
  let snapshot = await read();
  const base: Base = { stableVersion: request.baseVersion ?? stableVersionOf(snapshot), latest: snapshot.latest };
  for (;;) {
    publisher.throwIfReplaced("publish", base, snapshot);
    const publication = await attemptWrite(publisher, store, snapshot, request);
    if (publication !== undefined) return publication;
    snapshot = await read();
  }
}

/** Returns `undefined` if another publisher has written since `snapshot`. */
async function attemptWrite(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: DraftSnapshot,
  request: PublishRequest,
): Promise<Publication | undefined> {
  const { current } = snapshot;
  if (!request.mayCreate) throwIfMissing(publisher, snapshot);
  publisher.throwIfCanary("publish", snapshot);

  const context = publisher.draftContext(store, snapshot);
  const draft = await request.drafter(context);
  const warnings = await publisher.checkDraft("publish", context, draft, request.isForced);

  const maxHistory = request.maxHistory ?? current.maxHistory;
  if (isUnchanged(snapshot, draft) && maxHistory === current.maxHistory) {
    // A repeated call finds its values already stable, but their rollout may be unfinished.
    return { result: unchangedResult(snapshot), warnings, isSettled: current.rollout === undefined };
  }

  const previous = stableVersionOf(snapshot);
  const release = publisher.newRelease(snapshot, draft, { message: request.message, previous });
  const next = currentWith(release, draft, snapshot, request);
  const isWritten = await store.add(snapshot, { ...next, maxHistory }, release, draft.record);
  if (!isWritten) return undefined;

  const { version } = release;
  const result = next.canary === undefined ? releasedResult(version) : canaryResult(version, snapshot);
  const isUnprotected = snapshot.instanceCount > 0 && (next.rollout ?? next.undo) === undefined;
  return { result, warnings: isUnprotected ? [...warnings, unprotectedWarning] : warnings, isSettled: false };
}

function throwIfMissing(publisher: Publisher, { latest, schemas }: DraftSnapshot): void {
  if (latest > 0 || schemas.size > 0) return;
  const remedy = "check the name, or create it with `create` (--create)";
  throw publisher.error(
    "NOT_FOUND",
    "publish",
    `it has no release, and no application has registered for it; ${remedy}`,
  );
}

/** Returns the record `current` with `release` as its canary or as its stable release. */
function currentWith(release: StoredRelease, draft: Draft, snapshot: Snapshot, request: PublishRequest): Current {
  const { version } = release;
  const { selector, bakeTimeMs, isForced, isAwaited } = request;
  const rollout = { version, bakeTimeMs };
  const earlier = selectEarlier(snapshot, draft, release.previous);
  const { stable } = snapshot.current;
  const oldSecrets = replacedSecrets(stable?.values, release.values, draft.hidden);
  if (selector === undefined) {
    const targets = undoTargets(earlier, release, draft.hidden, isAwaited);
    // Without instances, none can fail the release, and those that start later need not watch for that.
    const undo = snapshot.instanceCount === 0 ? undefined : undoFor(rollout, stable, targets, oldSecrets);
    return {
      ...snapshot.current,
      stable: release,
      earlier: { of: version, releases: earlier },
      // A rollout that no publisher waits for would stay unfinished, and block later edits.
      rollout: isAwaited ? rollout : undefined,
      undo: undo && { ...undo, next: isAwaited ? undefined : retainedUndo(pendingUndo(snapshot), targets) },
    };
  }
  const canary: Canary = {
    release,
    isForced,
    ...audienceOf(selector, snapshot.reports, version),
    earlierVersions: earlier.map((other) => other.version),
    oldSecrets,
  };
  return { ...snapshot.current, canary, rollout, undo: undefined };
}

/**
 * Returns the undo of the stable release if an instance has yet to pass it. A sample of the reports is enough, because
 * instances report a failure at once and a success with a delay.
 */
function pendingUndo({ current: { stable, undo }, reports }: Snapshot): Undo | undefined {
  if (undo === undefined || undo.version !== stable?.version) return undefined;
  const hasDecided = ({ version, isBaked, rejected }: Report): boolean =>
    version === undo.version ? isBaked : rejected?.version === undo.version;
  return reports.every(hasDecided) ? undefined : undo;
}
