// Errors of the recipes. Like the SDK's errors, each has a stable `code`, the `outcome` of the requested change, and
// the underlying failure as `cause`.
import { inspect } from "node:util";
import type { LeaseLostReason, Outcome } from "../sdk/index.ts";

/**
 * Error codes of the recipes. Unlike messages, they are stable across releases.
 * - `CONFIG_INVALID`: the configuration failed validation.
 * - `CONFIG_UNAVAILABLE`: a configuration source could not be read.
 * - `CONFLICT`: the operation conflicts with the stored state or with another operation.
 * - `LEADERSHIP_LOST`: the leadership is no longer held.
 * - `LOCK_LOST`: the lock, permit, barrier handle or queue item is no longer held.
 * - `NO_ENDPOINTS`: the service has no instance to pick.
 * - `REMOVED`: the waiter's key was deleted while it was waiting.
 * - `REPLACED`: another process registered or joined with the same ID.
 * - `SESSION_LOST`: the session expired or was closed.
 * - `STALE`: the resolver's list is older than `maxStale`.
 * - `UNCONFIRMED`: the outcome of a write or delete is unknown.
 * - `WAIT_TIMEOUT`: the `timeout` elapsed.
 */
export type RecipeErrorCode =
  /** The configuration is malformed or does not satisfy its schema. */
  | "CONFIG_INVALID"
  /** A configuration source could not be read, and there is no valid fallback. */
  | "CONFIG_UNAVAILABLE"
  /** The stored state conflicts with the call, such as a semaphore with a different number of permits. */
  | "CONFLICT"
  /** The leadership has ended. */
  | "LEADERSHIP_LOST"
  /** The lock, permit, barrier handle or queue item is no longer held. */
  | "LOCK_LOST"
  /** The service has no usable instance. */
  | "NO_ENDPOINTS"
  /** The caller's key was deleted by another client. */
  | "REMOVED"
  /** Another process registered or joined with the same ID. */
  | "REPLACED"
  /** The session has expired, or must be assumed to have. */
  | "SESSION_LOST"
  /** The resolver's list is older than `maxStale`. */
  | "STALE"
  /** The cluster did not confirm a change, so it may have been applied. */
  | "UNCONFIRMED"
  /** The call's `timeout` elapsed. */
  | "WAIT_TIMEOUT";

/** Returns the message of any thrown value, including values that are not errors. */
export function reasonOf(error: unknown): string {
  // Node.js reports a failure to connect to a host with several addresses in this form.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(reasonOf).join("; ");
  return error instanceof Error ? error.message : typeof error === "string" ? error : inspect(error);
}

export interface RecipeErrorDetails {
  readonly outcome?: Outcome;
  readonly cause?: unknown;
}

/** Base class of the errors raised by recipes. Recipes also pass through the SDK's `ClientError`. */
export class RecipeError extends Error {
  override readonly name: string = "RecipeError";
  /** Stable error code. */
  readonly code: RecipeErrorCode;
  /** Whether the requested change was applied. `unknown` for {@link UnconfirmedError}. */
  readonly outcome: Outcome;

  constructor(code: RecipeErrorCode, message: string, details: RecipeErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.outcome = details.outcome ?? "notApplied";
  }
}

/**
 * The session has expired, may have expired, or was closed. Everything held under it is lost. Sessions never recover.
 */
export class SessionLostError extends RecipeError {
  override readonly name = "SessionLostError";
  /** ID of the lease. */
  readonly leaseId: bigint;
  /** Why the lease was lost. */
  readonly reason: LeaseLostReason;

  constructor(leaseId: bigint, reason: LeaseLostReason, message: string, details: RecipeErrorDetails = {}) {
    super("SESSION_LOST", message, details);
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

/**
 * Why a lock or leadership ended.
 * - `session`: its session was lost; see the error's `cause`.
 * - `deleted`: its key was deleted or recreated, by another client or by a lease expiry that the session had not
 *   detected.
 * - `released`: the holder released it.
 */
export type OwnershipLostReason = "session" | "deleted" | "released";

/** The kinds of resources that can be held. */
export type OwnershipKind = "lock" | "read lock" | "write lock" | "permit" | "barrier" | "queue item" | "election";

/** A lock or leadership is no longer held. Also used as the abort reason of its `signal`. */
export class OwnershipLostError extends RecipeError {
  override readonly name: string = "OwnershipLostError";
  /** Name of the lock or election. */
  readonly subject: string;
  /** Fencing token of the ownership that ended. */
  readonly token: bigint;
  /** Why ownership ended. */
  readonly reason: OwnershipLostReason;

  constructor(
    kind: OwnershipKind,
    subject: string,
    token: bigint,
    reason: OwnershipLostReason,
    details: RecipeErrorDetails = {},
  ) {
    const { cause } = details;
    const why =
      reason === "session" && cause instanceof Error ? `: ${cause.message.replace(/^session lost: /, "")}` : "";
    const text = `${owned[kind]} ${subject} (token ${token}) ${endings[reason]}${why}`;
    super(kind === "election" ? "LEADERSHIP_LOST" : "LOCK_LOST", text, details);
    this.subject = subject;
    this.token = token;
    this.reason = reason;
  }
}

const owned: { readonly [K in OwnershipKind]: string } = {
  lock: "lock",
  "read lock": "read lock",
  "write lock": "write lock",
  permit: "permit of semaphore",
  barrier: "handle of barrier",
  "queue item": "queue item",
  election: "leadership of election",
};

const endings: { readonly [R in OwnershipLostReason]: string } = {
  session: "was lost: its session ended",
  deleted: "was lost: its key was deleted",
  released: "was released",
};

/** A lock, semaphore permit, barrier handle or queue item is no longer held. Code `LOCK_LOST`. */
export class LockLostError extends OwnershipLostError {
  override readonly name = "LockLostError";
}

/** The leadership is no longer held. Code `LEADERSHIP_LOST`. */
export class LeadershipLostError extends OwnershipLostError {
  override readonly name = "LeadershipLostError";
}

/**
 * The `timeout` elapsed. The caller's key has been removed from the wait queue. If the cluster was unavailable, `cause`
 * holds the last error and the message includes it.
 */
export class WaitTimeoutError extends RecipeError {
  override readonly name = "WaitTimeoutError";
  /** `subject` completes the phrase "waiting for ...". */
  constructor(subject: string, timeoutMs: number, cause?: unknown) {
    const text = `timed out after ${timeoutMs} ms waiting for ${subject}${cause === undefined ? "" : `: ${reasonOf(cause)}`}`;
    super("WAIT_TIMEOUT", text, { cause });
  }
}

/**
 * The outcome of a write or delete is unknown, because the cluster did not confirm it in time.
 *
 * If the call was leaving a wait queue, its key is still being deleted in the background and expires with the session
 * at the latest. Until then it may reach the head of the queue and block other waiters.
 */
export class UnconfirmedError extends RecipeError {
  override readonly name = "UnconfirmedError";
  constructor(message: string, details: RecipeErrorDetails = {}) {
    super("UNCONFIRMED", message, { ...details, outcome: "unknown" });
  }
}
