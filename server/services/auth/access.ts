// Authenticates and authorizes RPCs for the interceptor. While auth is disabled, this costs one boolean check.

import { ServerError, Status } from "nice-grpc-common";
import type { Clock } from "../../../lib/time/clock.ts";
import type { Principal } from "../../core/state/auth/auth-command.ts";
import type { AuthState } from "../../core/state/auth/authorize.ts";
import { nameOfText } from "../../core/state/auth/user-role-codec.ts";
import { StateError } from "../../core/state/errors.ts";
import type { CallContext, ConnectionInfo } from "../../transport/call-context.ts";
import { AccessError } from "./access-error.ts";
import type { AccessRule } from "./access-table.ts";
import { AuthChangePoller } from "./auth-change-poller.ts";
import { AnonymousUser, AuthenticatedUser, type Caller } from "./caller.ts";
import type { TokenProvider } from "./tokens.ts";

export interface AccessOptions {
  readonly clock: Clock;
  readonly state: AuthState;
  readonly tokens: TokenProvider;
  /** See {@link Replica.readBarrier}. */
  readonly readBarrier: () => Promise<void> | undefined;
}

export class Access {
  readonly changes: AuthChangePoller;
  readonly #state: AuthState;
  readonly #tokens: TokenProvider;
  readonly #anonymous: AnonymousUser;
  readonly #readBarrier: AccessOptions["readBarrier"];
  /** Caches the users that are identified by their connection's client certificate. */
  readonly #byConnection = new WeakMap<ConnectionInfo, Caller>();

  constructor({ state, tokens, clock, readBarrier }: AccessOptions) {
    this.changes = new AuthChangePoller(state.auth, clock);
    this.#state = state;
    this.#tokens = tokens;
    this.#anonymous = new AnonymousUser(state);
    this.#readBarrier = readBarrier;
  }

  /** Whether auth is disabled, in which case every request is allowed. */
  get isAuthDisabled(): boolean {
    return !this.#state.auth.isEnabled;
  }

  /**
   * Authenticates the caller and applies `rule`. Returns a promise only if it has to wait for token verification or a
   * read barrier.
   *
   * @throws AccessError if the token is invalid.
   * @throws StateError if the caller is anonymous or lacks permission.
   * @throws ServerError if the caller has too many connections.
   */
  admit(rule: AccessRule, request: unknown, context: CallContext): Caller | Promise<Caller> {
    if (!this.#state.auth.isEnabled) return this.#anonymous;
    // Only the logs need the user here. The calls that the handler makes report any failure to authenticate.
    if (rule === "delegated") this.principalOf(context).catch(() => undefined);
    if (rule === "anyone" || rule === "delegated" || rule === "per-message") return this.#anonymous;
    const caller = this.callerOf(context);
    if (caller instanceof Promise) return caller.then((known) => this.#admitKnown(known, rule, request, context));
    return this.#admitKnown(caller, rule, request, context);
  }

  #admitKnown(caller: Caller, rule: AccessRule, request: unknown, context: CallContext): Caller | Promise<Caller> {
    checkConnection(context);
    return this.retryIfDenied(() => authorize(caller, rule, request));
  }

  /**
   * Runs `decide`, and if it denies permission, runs it again after a linearizable read barrier. This member may not
   * have applied a recently granted permission yet.
   */
  retryIfDenied<T>(decide: () => T): T | Promise<T> {
    try {
      return decide();
    } catch (error) {
      const isDenial = error instanceof StateError && error.code === "permission-denied";
      const caughtUp = isDenial ? this.#readBarrier() : undefined;
      if (caughtUp === undefined) throw error;
      return caughtUp.then(decide, () => Promise.reject(error));
    }
  }

  /**
   * Identifies the caller by its token or, without one, by its client certificate. Notes the user on the context, for
   * the audit log.
   *
   * @throws AccessError `invalid-token`, synchronously or as a rejection.
   */
  callerOf(context: Pick<CallContext, "metadata" | "connection" | "user">): Caller | Promise<Caller> {
    if (!this.#state.auth.isEnabled) return this.#anonymous;
    const caller = this.#identify(context);
    return caller instanceof Promise ? caller.then((known) => recordUser(context, known)) : recordUser(context, caller);
  }

  #identify(context: Pick<CallContext, "metadata" | "connection">): Caller | Promise<Caller> {
    const { metadata } = context;
    const token = metadata.get("token") ?? metadata.get("authorization");
    if (token !== undefined) return this.#tokens.callerOf(token.startsWith("Bearer ") ? token.slice(7) : token);
    return this.#callerByCertificate(context.connection);
  }

  /** Returns the caller's user name, for cleanup after the call ends. Undefined if the caller is not authenticated. */
  async principalOf(context: CallContext): Promise<Principal> {
    try {
      return (await this.callerOf(context)).principal;
    } catch (error) {
      if (error instanceof AccessError) return undefined;
      throw error;
    }
  }

  #callerByCertificate(connection: ConnectionInfo | undefined): Caller {
    const commonName = connection?.clientCertificate?.commonName ?? "";
    if (connection === undefined || commonName === "") return this.#anonymous;
    const known = this.#byConnection.get(connection);
    if (known !== undefined) return known;
    const caller = new AuthenticatedUser(this.#state, nameOfText(commonName));
    this.#byConnection.set(connection, caller);
    return caller;
  }
}

function recordUser(context: Pick<CallContext, "connection" | "user">, caller: Caller): Caller {
  context.user = caller.principal;
  if (caller.principal !== undefined && isCurrent(caller)) context.connection?.account?.identify(caller.principal);
  return caller;
}

/** A JWT still names its user after a password change, but must no longer take that user's share. */
function isCurrent(caller: Caller): boolean {
  try {
    caller.check("user");
    return true;
  } catch {
    return false;
  }
}

/** @throws ServerError if the connection is one more than its user may have. */
export function checkConnection({ connection }: Pick<CallContext, "connection">): void {
  const rejection = connection?.account?.rejection;
  // Another member may have room, and etcd's clients retry only this status.
  if (rejection !== undefined) throw new ServerError(Status.UNAVAILABLE, rejection);
}

function authorize(caller: Caller, rule: AccessRule, request: unknown): Caller {
  caller.check(typeof rule === "function" ? rule(request as never) : rule === "root" ? "root" : "user");
  return caller;
}
