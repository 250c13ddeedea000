// The members of the error family (sdk/errors.ts) that only recipes throw.

import { inspect } from "node:util";
import {
  AbortError,
  type ErrorDetails,
  IndeterminateError,
  type Outcome,
  QuorateError,
  type SessionLostReason,
  TimeoutError,
} from "../sdk/index.ts";
import { brand } from "../sdk/internal/copies.ts";

/** Returns the message of any thrown value, including values that are not errors. */
export function reasonOf(error: unknown): string {
  // Node.js reports a failure to connect to a host with several addresses in this form.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(reasonOf).join("; ");
  return error instanceof Error ? error.message : typeof error === "string" ? error : inspect(error);
}

/** Returns `error` if it is a `QuorateError`, and otherwise an `INTERNAL` one with the same message that it caused. */
export function toQuorateError(error: unknown): QuorateError {
  return error instanceof QuorateError ? error : new QuorateError("INTERNAL", reasonOf(error), { cause: error });
}

/**
 * The session has expired, may have expired, or was closed. Everything held under it is lost. Sessions never recover.
 */
export class SessionLostError extends QuorateError {
  static {
    brand(SessionLostError, "SessionLostError");
  }

  override readonly name = "SessionLostError";
  /** ID of the lease. */
  readonly leaseId: bigint;
  /** Why the lease was lost. */
  readonly reason: SessionLostReason;

  constructor(leaseId: bigint, reason: SessionLostReason, message: string, details: ErrorDetails = {}) {
    super("SESSION_LOST", message, details);
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

/** @internal */
export type OwnershipLostReason = OwnershipLostError["reason"];

/** @internal */
export type OwnershipKind = OwnershipLostError["kind"];

/**
 * A leadership (`LEADERSHIP_LOST`), or a lock, permit, barrier handle, queue item or shard (`LOCK_LOST`), is no longer held. Also
 * used as the abort reason of its `signal`. `outcome` is `unknown` if a callback was running under it.
 */
export class OwnershipLostError extends QuorateError {
  static {
    brand(OwnershipLostError, "OwnershipLostError");
  }

  override readonly name = "OwnershipLostError";
  /** What was held. */
  readonly kind: "lock" | "read lock" | "write lock" | "permit" | "barrier" | "queue item" | "shard" | "election";
  /** Name of the lock or election. */
  readonly subject: string;
  /** Fencing token of the ownership that ended. */
  readonly token: bigint;
  /**
   * Why ownership ended.
   * - `session`: its session was lost; see `cause`.
   * - `deleted`: its key was deleted or recreated, by another client or by a lease expiry that the session had not
   *   detected.
   * - `released`: the holder released it.
   */
  readonly reason: "session" | "deleted" | "released";

  constructor(
    kind: OwnershipLostError["kind"],
    subject: string,
    token: bigint,
    reason: OwnershipLostError["reason"],
    details: ErrorDetails = {},
  ) {
    const { cause } = details;
    const why =
      reason === "session" && cause instanceof Error ? `: ${cause.message.replace(/^session lost: /, "")}` : "";
    const text = `${owned[kind]} ${subject} (token ${token}) ${endings[reason]}${why}`;
    super(kind === "election" ? "LEADERSHIP_LOST" : "LOCK_LOST", text, details);
    this.kind = kind;
    this.subject = subject;
    this.token = token;
    this.reason = reason;
  }
}

/** Returns a loss as the error of a call whose work or write may have taken effect before it. */
export const withUnknownOutcome = ({ kind, subject, token, reason, cause }: OwnershipLostError): OwnershipLostError =>
  new OwnershipLostError(kind, subject, token, reason, { cause, outcome: "unknown" });

const owned: { readonly [K in OwnershipKind]: string } = {
  lock: "lock",
  "read lock": "read lock",
  "write lock": "write lock",
  permit: "permit of semaphore",
  barrier: "handle of barrier",
  "queue item": "queue item",
  shard: "shard",
  election: "leadership of election",
};

const endings: { readonly [R in OwnershipLostReason]: string } = {
  session: "was lost: its session ended",
  deleted: "was lost: its key was deleted",
  released: "was released",
};

/**
 * Returns the error of a wait whose `timeout` elapsed. `subject` completes the phrase "waiting for ...", and `cause` is
 * the last failure, if the cluster was unavailable.
 */
export function waitTimeoutError(subject: string, timeoutMs: number, cause?: unknown): TimeoutError {
  const reason = cause === undefined ? "" : `: ${reasonOf(cause)}`;
  return new TimeoutError(`timed out after ${timeoutMs} ms waiting for ${subject}${reason}`, { cause });
}

/**
 * Returns the error of a call whose write may have been applied. `ending` is the error that ended the call. A timeout or
 * an abort keeps its class, as in the client, and anything else becomes an `IndeterminateError`.
 */
export function unconfirmedError(ending: unknown, message: string, cause: unknown = ending): QuorateError {
  if (ending instanceof TimeoutError) return new TimeoutError(message, { cause, outcome: "unknown" });
  if (ending instanceof AbortError) return new AbortError(message, { cause: ending.cause, outcome: "unknown" });
  return new IndeterminateError(message, { cause });
}

/** Whether `error` leaves open whether a write was applied. */
export const isUnconfirmed = (error: unknown): error is QuorateError =>
  error instanceof QuorateError && error.outcome === "unknown";

/**
 * Returns a rejection handler for a wait whose change is not undone when the caller stops waiting. It gives a timeout or
 * an abort that `outcome` unless its own is unknown, and rethrows any other error.
 */
export const withOutcome =
  (outcome: Outcome) =>
  (error: unknown): never => {
    if (isUnconfirmed(error)) throw error;
    if (error instanceof TimeoutError) throw new TimeoutError(error.message, { cause: error.cause, outcome });
    if (error instanceof AbortError) throw new AbortError(error.message, { cause: error.cause, outcome });
    throw error;
  };
