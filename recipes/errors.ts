// The members of the error family (sdk/errors.ts) that only recipes throw.

import { inspect } from "node:util";
import { type LeaseLostReason, QuorateError, TimeoutError } from "../sdk/index.ts";
import { brand } from "../sdk/internal/copies.ts";
import type { ErrorDetails } from "../sdk/internal.ts";

/** Returns the message of any thrown value, including values that are not errors. */
export function reasonOf(error: unknown): string {
  // Node.js reports a failure to connect to a host with several addresses in this form.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(reasonOf).join("; ");
  return error instanceof Error ? error.message : typeof error === "string" ? error : inspect(error);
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
  readonly reason: LeaseLostReason;

  constructor(leaseId: bigint, reason: LeaseLostReason, message: string, details: ErrorDetails = {}) {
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
export class OwnershipLostError extends QuorateError {
  static {
    brand(OwnershipLostError, "OwnershipLostError");
  }

  override readonly name = "OwnershipLostError";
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
    details: ErrorDetails = {},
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

/**
 * Returns the error of a wait whose `timeout` elapsed. `subject` completes the phrase "waiting for ...", and `cause` is
 * the last failure, if the cluster was unavailable.
 */
export function waitTimeoutError(subject: string, timeoutMs: number, cause?: unknown): TimeoutError {
  const reason = cause === undefined ? "" : `: ${reasonOf(cause)}`;
  return new TimeoutError(`timed out after ${timeoutMs} ms waiting for ${subject}${reason}`, { cause });
}
