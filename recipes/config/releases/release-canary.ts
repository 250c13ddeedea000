// Lets a canary reach more instances at the caller's request, without waiting for its bake time.
import { isDeepStrictEqual } from "node:util";
import type { CallOptions } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import {
  canaryResult,
  type Publisher,
  readResult,
  releasedResult,
  unprotectedWarning,
  type Verb,
} from "./publisher.ts";
import { audienceOf } from "./release-audience.ts";
import { secretsOf } from "./release-draft.ts";
import type { Canary } from "./release-layout.ts";
import { asStored, type DraftSnapshot, type Snapshot } from "./release-snapshot.ts";
import { listIds, pendingCanaries, statusOf } from "./release-status.ts";
import type { ReleaseStore } from "./release-store.ts";
import type { CanarySelector, PublishResult } from "./release-types.ts";
import { validateValues } from "./release-validation.ts";

export interface CanaryOptions extends CallOptions {
  /** The version that the canary must have. */
  readonly version?: number | undefined;
}

interface PromoteOptions extends CanaryOptions {
  readonly force?: boolean | undefined;
  readonly wait?: boolean | undefined;
}

export function widenCanary(
  publisher: Publisher,
  selector: CanarySelector,
  options: CanaryOptions,
): Promise<PublishResult> {
  return publisher.withStore(options, async (store) => {
    let snapshot = asStored(await store.readForDraft());
    // A retry must not widen a canary that has replaced this one.
    const { version } = requireCanary(publisher, "widen", snapshot, options.version).release;
    for (;;) {
      requireCanary(publisher, "widen", snapshot, version);
      const wider = widenedBy(selector, snapshot);
      // The call is a repetition, or an attempt whose response was lost has succeeded.
      if (wider === undefined) return canaryResult(version, snapshot);
      await throwIfUnproven(publisher, "widen", store, snapshot);
      if (await store.widen(snapshot, wider)) return canaryResult(version, snapshot);
      snapshot = asStored(await store.readForDraft());
    }
  });
}

export function promoteCanary(publisher: Publisher, options: PromoteOptions): Promise<PublishResult> {
  const { force: isForced = false, wait: isAwaited = false } = options;
  return publisher.withStore(options, async (store) => {
    let snapshot = asStored(await store.readForDraft());
    const {
      release,
      earlierVersions = [],
      oldSecrets = [],
    } = requireCanary(publisher, "promote", snapshot, options.version);
    const { version } = release;
    const { stable } = snapshot.current;
    const canUndo = stable === undefined || (earlierVersions.includes(stable.version) && oldSecrets.length === 0);
    const isUnprotected = !isForced && !isAwaited && !canUndo;
    const warnings = isUnprotected ? { warnings: [unprotectedWarning] } : {};
    do {
      if (!isForced) await throwIfUnproven(publisher, "promote", store, snapshot);
      if (await store.promote(snapshot, { isForced, isAwaited })) return { ...releasedResult(version), ...warnings };
      snapshot = asStored(await store.readForDraft());
    } while (snapshot.current.canary?.release.version === version);

    // The canary is gone. Another publisher, or an attempt whose response was lost, may have promoted it.
    const result = await readResult(store, snapshot, version);
    if (result.state === "released") return { ...result, ...warnings };
    throw noCanaryError(publisher, "promote", version);
  });
}

/** Returns the canary, which must have the `expected` version if one is given. */
export function requireCanary(
  publisher: Publisher,
  verb: Verb,
  { current: { canary } }: Snapshot,
  expected: number | undefined,
): Canary {
  if (canary !== undefined && (expected === undefined || canary.release.version === expected)) return canary;
  throw noCanaryError(publisher, verb, expected);
}

function noCanaryError(publisher: Publisher, verb: Verb, version: number | undefined): Error {
  const subject = version === undefined ? "no canary" : `no canary of version ${version}`;
  return publisher.error("FAILED_PRECONDITION", verb, `${subject} is in progress`);
}

/**
 * Returns the canary of `snapshot` with the instances of `selector` added, or `undefined` if that changes nothing. Throws
 * if `selector` selects no instance or would narrow the canary.
 */
export function widenedBy(selector: CanarySelector, { current, reports }: Snapshot): Canary | undefined {
  const canary = current.canary!;
  const wider = { ...canary, ...audienceOf(selector, reports, canary.release.version, canary) };
  return isDeepStrictEqual(wider, canary) ? undefined : wider;
}

/** Throws unless every canary has applied the release, and no application would reject it. */
async function throwIfUnproven(
  publisher: Publisher,
  verb: Verb,
  store: ReleaseStore,
  snapshot: DraftSnapshot,
): Promise<void> {
  const status = statusOf(publisher.name, snapshot);
  if (snapshot.failure !== undefined)
    throw publisher.error("FAILED_PRECONDITION", verb, `the canary was rolled back: ${snapshot.failure}`);
  if (status.rollout?.verdict === "failed")
    throw publisher.error("FAILED_PRECONDITION", verb, `${status.rollout.reason}; roll it back`);
  const pending = pendingCanaries(status);
  if (pending.length > 0)
    throw publisher.error("FAILED_PRECONDITION", verb, `the canary has not been applied by ${listIds(pending)}`);
  if (!status.instances.some(({ isCanary }) => isCanary))
    throw publisher.error("FAILED_PRECONDITION", verb, "no instance runs the canary");
  publisher.throwIfIssues(verb, await objectionsToCanary(publisher, store, snapshot));
}

/** Validates the canary again, because other versions of the application may have started since it was published. */
export async function objectionsToCanary(
  publisher: Publisher,
  store: ReleaseStore,
  snapshot: DraftSnapshot,
): Promise<readonly ConfigIssue[]> {
  const { canary } = snapshot.current;
  if (canary === undefined || canary.isForced) return [];
  const { values } = canary.release;
  const { tree: plain } = await publisher.keyring.decrypt(values);
  const context = publisher.draftContext(store, snapshot);
  const { objections } = await validateValues(context, values, plain, secretsOf(snapshot, []));
  return objections;
}
