// What a kept key is to say, what it said before in case the new is refused, and when something is refused for good.
import { ClientError, type ClientErrorCode } from "../../sdk/index.ts";
import { RecipeError, SessionLostError } from "../errors.ts";
import { mayPass } from "../internal/waiting.ts";

/** Contents to return to, the accepted one and the newest: while nothing is written, somebody may change their mind for long. */
const beforeMax = 8;

export class Statements<C> {
  #content: C;
  #isAccepted = false;
  /** Last what was to be said right before the content. The first was accepted, if anything was. */
  readonly #before: C[] = [];
  #version = 0;

  constructor(content: C) {
    this.#content = content;
  }

  get content(): C {
    return this.#content;
  }

  /** Counts the writes that are wanted. */
  get version(): number {
    return this.#version;
  }

  change(content: C): void {
    // Before anything was accepted there is nothing that a refusal could return to.
    if (this.#isAccepted || this.#before.length > 0) this.#before.push(this.#content);
    if (this.#before.length > beforeMax) this.#before.splice(1, 1);
    this.#isAccepted = false;
    this.#content = content;
    this.renew();
  }

  /** Has the content written again. */
  renew(): void {
    this.#version += 1;
  }

  /** This is written. It may have been overtaken meanwhile. */
  accept(content: C): void {
    this.#isAccepted = content === this.#content;
    if (this.#isAccepted) this.#before.length = 0;
    else this.#before.splice(0, Math.max(1, this.#before.indexOf(content) + 1), content);
  }

  /**
   * This was refused, and what came before it is to be said again.
   * - `accepted`: that had been written already;
   * - `promised`: it has to be written now, and so has what has overtaken the refused content;
   * - `none`: there is nothing.
   */
  withdraw(content: C): "accepted" | "promised" | "none" {
    if (content !== this.#content) {
      const at = this.#before.indexOf(content);
      if (at !== -1) this.#before.splice(at, 1);
      return "promised";
    }
    const before = this.#before.pop();
    if (before === undefined) return "none";
    this.#content = before;
    this.#isAccepted = this.#before.length === 0;
    return this.#isAccepted ? "accepted" : "promised";
  }
}

/** Beside what may pass at any time: the lease ended on the way, space may be made, a lost session ended the call. */
const mayPassLater: ReadonlySet<ClientErrorCode> = new Set(["LEASE_NOT_FOUND", "NO_SPACE", "ABORTED"]);

/** What will not get better by trying again. A session that is lost on the way does: there will be another. */
export function isFinal(error: unknown): boolean {
  if (error instanceof SessionLostError) return false;
  if (error instanceof RecipeError) return true;
  if (!(error instanceof ClientError)) return true;
  return !mayPassLater.has(error.code) && !mayPass(error);
}
