// The desired content of a leased key, with the history needed to roll back a change that the server rejects.
import { type ErrorCode, QuorateError } from "../../../sdk/index.ts";
import { SessionLostError } from "../../errors.ts";
import { isRetryable } from "../waiting.ts";

/**
 * Maximum rollback history: the accepted content and the newest changes. Changes accumulate while the key is
 * unpublished.
 */
const maxBefore = 8;

export class DesiredValue<C> {
  #content: C;
  #isAccepted = false;
  /** Earlier contents, oldest first. The first is the one that the server accepted, if any. */
  readonly #before: C[] = [];
  #version = 0;

  constructor(content: C) {
    this.#content = content;
  }

  get content(): C {
    return this.#content;
  }

  /** Incremented whenever a write is requested. */
  get version(): number {
    return this.#version;
  }

  change(content: C): void {
    // There is nothing to roll back to until some content has been accepted.
    if (this.#isAccepted || this.#before.length > 0) this.#before.push(this.#content);
    if (this.#before.length > maxBefore) this.#before.splice(1, 1);
    this.#isAccepted = false;
    this.#content = content;
    this.renew();
  }

  /** Requests another write of the same content. */
  renew(): void {
    this.#version += 1;
  }

  /** Records that `content` was written. A newer change may have superseded it in the meantime. */
  accept(content: C): void {
    this.#isAccepted = content === this.#content;
    if (this.#isAccepted) this.#before.length = 0;
    else this.#before.splice(0, Math.max(1, this.#before.indexOf(content) + 1), content);
  }

  /**
   * Rolls back `content` after the server rejected it. Returns the status of the resulting content:
   * - `accepted`: it has been written before.
   * - `pending`: it still has to be written. This includes a newer change that superseded the rejected one.
   * - `none`: there is nothing to roll back to.
   */
  withdraw(content: C): "accepted" | "pending" | "none" {
    if (content !== this.#content) {
      const at = this.#before.indexOf(content);
      if (at !== -1) this.#before.splice(at, 1);
      return "pending";
    }
    const before = this.#before.pop();
    if (before === undefined) return "none";
    this.#content = before;
    this.#isAccepted = this.#before.length === 0;
    return this.#isAccepted ? "accepted" : "pending";
  }
}

/** Errors that are also transient here: the lease expired, space may be freed, or a lost session aborted the call. */
const transientCodes: ReadonlySet<ErrorCode> = new Set(["LEASE_NOT_FOUND", "NO_SPACE", "QUOTA_EXCEEDED", "ABORTED"]);

/** Returns whether retrying alone cannot help. That excludes a lost session, because a new one is opened. */
export function isRejection(error: unknown): boolean {
  if (error instanceof SessionLostError) return false;
  if (!(error instanceof QuorateError)) return true;
  return !transientCodes.has(error.code) && !isRetryable(error);
}
