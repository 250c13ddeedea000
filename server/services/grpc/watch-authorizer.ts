// Authorizes the watchers of one stream: at creation, after every auth change, and for every message with events.
//
// The last check guarantees that no event committed after a revocation is delivered: the member has applied the
// revocation before it can send such an event, whether that comes from the apply loop, from history or from a snapshot.

import { assert } from "../../../lib/assert.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { describeRange, loggedText } from "../../core/replica/describe-command.ts";
import type { WatchCreate, WatchHub } from "../../core/watch/watch-hub.ts";
import type { Watcher, WatcherOptions, WatchMessage, WatchStream } from "../../core/watch/watch-stream.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { Access } from "../auth/access.ts";
import { AccessError } from "../auth/access-error.ts";
import type { Caller } from "../auth/caller.ts";
import { withCertificateRemedy } from "../auth/http-identity.ts";
import { denialTextOf } from "./errors.ts";
import type { Interceptor } from "./interceptor.ts";

/** The watch ID of a progress notification for the whole stream. */
const everyWatch = -1n;

export class WatchAuthorizer {
  readonly #hub: WatchHub;
  readonly #access: Access;
  readonly #logger: StructuredLogger;
  readonly #stream: WatchStream;
  readonly #context: CallContext;
  /** The caller's identity when the last watcher was created. */
  #caller: Caller | undefined;
  #unsubscribe: (() => void) | undefined;
  /** Watch IDs whose events were dropped, until their cancellation has been sent. */
  readonly #revoked = new Set<bigint>();

  constructor(
    { hub, interceptor, logger }: { hub: WatchHub; interceptor: Interceptor; logger: StructuredLogger },
    stream: WatchStream,
    context: CallContext,
  ) {
    this.#hub = hub;
    this.#logger = logger;
    this.#access = interceptor.access;
    this.#stream = stream;
    this.#context = context;
  }

  /** Authorizes a new watcher. Returns etcd's cancel reason if it is denied, or undefined. May return a promise. */
  denialOf(create: WatchCreate): string | undefined | Promise<string | undefined> {
    this.#unsubscribe ??= this.#access.changes.subscribe(() => this.#reauthorizeAll());
    try {
      const caller = this.#access.callerOf(this.#context);
      const authorize = (known: Caller) => this.#access.retryIfDenied(() => this.#authorize(known, create));
      const result = caller instanceof Promise ? caller.then(authorize) : authorize(caller);
      return result instanceof Promise ? result.catch((error: unknown) => this.#deny(error, create)) : result;
    } catch (error) {
      return this.#deny(error, create);
    }
  }

  /** Returns the cancel reason. The stream stays open, so the denial is audited here and not with the RPC. */
  #deny(error: unknown, { range }: WatcherOptions): string {
    const reason = reasonOf(error);
    const { user, peer } = this.#context;
    const event = { outcome: "denied", user: user && loggedText(user), address: peer, error: reason };
    this.#logger.log("debug", "denied a watch", { audit: "Watch/Watch", ...event, ...describeRange(range) });
    return withCertificateRemedy(reason, this.#context.connection);
  }

  #authorize(caller: Caller, { range, wantsPrevious }: WatcherOptions): undefined {
    caller.check({ kind: "watch", range, wantsPrevious });
    this.#caller = caller;
  }

  /** Takes the stream's next message, skipping events that the caller may no longer read. */
  take(): WatchMessage | undefined {
    for (;;) {
      const message = this.#stream.take();
      if (message === undefined || this.#mayDeliver(message)) return message;
    }
  }

  #mayDeliver(message: WatchMessage): boolean {
    switch (message.kind) {
      case "events":
        if (this.#revoked.has(message.watchId)) return false;
        if (this.#reauthorize(message.watcher)) return true;
        this.#revoked.add(message.watchId);
        return false;
      case "progress":
        // Drop progress for a revoked watcher: a client that resumed from it would skip the events that were dropped.
        return message.watchId === everyWatch ? this.#revoked.size === 0 : !this.#revoked.has(message.watchId);
      case "canceled":
        this.#revoked.delete(message.watchId);
        return true;
      case "created":
        return true;
    }
  }

  *#reauthorizeAll(): Iterable<void> {
    for (const watcher of [...this.#stream.watchers.values()]) {
      this.#reauthorize(watcher);
      yield;
    }
  }

  /** Returns whether the caller may still read the watcher's range, and cancels the watcher if not. */
  #reauthorize({ id, state, options }: Watcher): boolean {
    if (this.#access.isAuthDisabled) return true;
    try {
      const caller = this.#caller;
      assert(caller !== undefined, "a watcher was created without authorization");
      const { range, wantsPrevious } = options;
      if (caller.principal === undefined) this.#authorize(this.#identify() ?? caller, options);
      else caller.recheck({ kind: "watch", range, wantsPrevious });
      return true;
    } catch (error) {
      const reason = this.#deny(error, options);
      // The ID of a closed watcher may already belong to another one.
      if (state !== "closed") this.#hub.cancel(this.#stream, id, reason);
      return false;
    }
  }

  /** Identifies a client that opened its stream while auth was disabled, by its certificate or a token that is still valid. */
  #identify(): Caller | undefined {
    try {
      const caller = this.#access.callerOf(this.#context);
      if (!(caller instanceof Promise)) return caller;
      // Sending cannot wait for token verification, so the watcher is cancelled regardless of the result.
      caller.catch(() => undefined);
    } catch (error) {
      if (!(error instanceof AccessError)) throw error;
    }
    return undefined;
  }

  close(): void {
    this.#unsubscribe?.();
  }
}

/** Returns the cancel reason for an auth failure. Rethrows any other error. */
function reasonOf(error: unknown): string {
  const reason = denialTextOf(error);
  if (reason === undefined) throw error;
  return reason;
}
