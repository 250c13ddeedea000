// Who calls, and whether it is let in: asked by the guard around every RPC. With accounts off that is one look at a boolean.
import type { CallContext } from "nice-grpc-common";
import type { Clock } from "../../lib/clock.ts";
import type { Principal } from "../../state/auth/auth-command.ts";
import type { AuthState } from "../../state/auth/authorize.ts";
import { nameOfText } from "../../state/auth/user-role-codec.ts";
import { StateError } from "../../state/errors.ts";
import type { ConnectionInfo } from "../../transport/call-context.ts";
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
  /** Users that are known by their connection's certificate. */
  readonly #byConnection = new WeakMap<ConnectionInfo, Caller>();

  constructor({ state, tokens, clock, readBarrier }: AccessOptions) {
    this.changes = new AuthChangePoller(state.auth, clock);
    this.#state = state;
    this.#tokens = tokens;
    this.#anonymous = new AnonymousUser(state);
    this.#readBarrier = readBarrier;
  }

  /** Accounts are off: whoever asks may do everything. */
  get isAuthDisabled(): boolean {
    return !this.#state.auth.isEnabled;
  }

  /**
   * Lets a call in, by its row in the table. A promise only where it takes a moment to find out who calls.
   * @throws AccessError StateError
   */
  admit(rule: AccessRule, request: unknown, context: CallContext): Caller | Promise<Caller> {
    if (!this.#state.auth.isEnabled) return this.#anonymous;
    if (rule === "anyone" || rule === "delegated" || rule === "per-message") return this.#anonymous;
    const caller = this.callerOf(context);
    if (caller instanceof Promise)
      return caller.then((known) => this.retryIfDenied(() => authorize(known, rule, request)));
    return this.retryIfDenied(() => authorize(caller, rule, request));
  }

  /**
   * Asks again before anyone is denied something, with all that any member has acknowledged: this one may not have heard
   * yet of a right that was just given.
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
   * Who calls, by its token or else by its certificate.
   * @throws AccessError `invalid-token`, at once or later.
   */
  callerOf(context: Pick<CallContext, "metadata">): Caller | Promise<Caller> {
    if (!this.#state.auth.isEnabled) return this.#anonymous;
    const { metadata } = context;
    const token = metadata.get("token") ?? metadata.get("authorization");
    if (token !== undefined) return this.#tokens.callerOf(token.startsWith("Bearer ") ? token.slice(7) : token);
    return this.#callerByCertificate((context as Partial<{ readonly connection: ConnectionInfo }>).connection);
  }

  /** Who calls, for what is done in its name when the call is over; undefined where nobody is known. */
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

function authorize(caller: Caller, rule: AccessRule, request: unknown): Caller {
  caller.check(typeof rule === "function" ? rule(request as never) : rule === "root" ? "root" : "user");
  return caller;
}
