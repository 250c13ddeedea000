// Authenticates console users. If auth is disabled, all requests share one anonymous client. If it is enabled, each
// session has its own client with the user's credentials.

import { setMaxListeners } from "node:events";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import type { Credentials } from "../../sdk/for-recipes.ts";
import { ignoreDenial } from "../../sdk/for-recipes.ts";
import { type Client, type ClientOptions, QuorateError } from "../../sdk/index.ts";
import { ApiError, toApiError } from "./http/api-error.ts";
import { type SessionLimits, SessionStore } from "./sessions.ts";

export type Identity = Pick<ClientOptions, "credentials" | "token">;

/**
 * A request without a token is authenticated as the user named in the console's client certificate. To prevent that,
 * anonymous requests carry this invalid token, which the cluster ignores if auth is disabled and rejects otherwise.
 * etcd before 3.5.10 always rejects it, so it is sent only if a certificate is configured.
 */
const anonymous: Identity = { token: "nobody" };

export interface AuthenticatorOptions {
  /** Creates a client with the given identity. It may connect lazily. */
  connect(identity: Identity): Promise<Client>;
  /** Whether those clients may present a TLS client certificate. */
  readonly hasCertificate: boolean;
  readonly limits: SessionLimits;
  readonly clock: Clock;
}

/** The user behind a request. `user` is `undefined` if auth is disabled. */
export interface Principal {
  readonly client: Client;
  readonly user: string | undefined;
}

/** How long the cluster's auth status is cached. */
const authStatusTtlMs = 5_000;
/** Timeout of the auth status request, and of its single-member fallback. */
const authStatusTimeoutMs = 2_000;
/** How long a request waits for a refresh before it uses the cached auth status. */
const authStatusWaitMs = 500;
/** Delay before a failed login is reported, to slow down password guessing. */
const failedLoginDelayMs = 1_000;
/** Concurrent logins are limited per address, so that one attacker cannot lock out other users. */
const maxLoginsPerAddress = 5;
const maxLogins = 50;
/** A cluster without quorum cannot verify a password, so logins need a timeout. */
const loginTimeoutMs = 10_000;

const versionRequirement = "the console requires etcd 3.5 or later, or 3.5.10 or later with --cert";

export class Authenticator {
  readonly #options: AuthenticatorOptions;
  readonly #sessions: SessionStore;
  readonly #anonymousClient: Promise<Client>;
  #refresh: Promise<boolean> | undefined;
  #authStatus: { readonly isEnabled: boolean; readonly atMs: number } | undefined;
  /** The remote address of each login in flight. */
  readonly #pendingLogins: string[] = [];
  readonly #abort = new AbortController();

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
    // Every waiting request adds a short-lived listener.
    setMaxListeners(0, this.#abort.signal);
    this.#sessions = new SessionStore(options.clock, options.limits);
    this.#anonymousClient = options.connect(options.hasCertificate ? anonymous : {});
    this.#anonymousClient.catch(() => undefined);
  }

  /** @throws {ApiError} `LOGIN_REQUIRED` if auth is enabled and there is no valid session. */
  async authenticate(sessionId: string | undefined, isUserActivity: boolean): Promise<Principal> {
    const session = this.#sessions.find(sessionId, isUserActivity);
    if (session !== undefined) return session;
    if (await this.isAuthEnabled()) throw new ApiError("LOGIN_REQUIRED", "authentication required; log in");
    return { client: await this.#anonymousClient, user: undefined };
  }

  /** Falls back to the cached status if a refresh is slow or fails: the console must stay usable without quorum. */
  async isAuthEnabled(): Promise<boolean> {
    const { clock } = this.#options;
    const cached = this.#authStatus;
    if (cached !== undefined && clock.nowMs() - cached.atMs < authStatusTtlMs) return cached.isEnabled;
    this.#refresh ??= this.#fetchAuthStatus().finally(() => {
      this.#refresh = undefined;
    });
    if (cached === undefined) return this.#refresh;
    // A stale status is safe: if auth was enabled since, the cluster itself rejects anonymous requests.
    const refreshed = this.#refresh.catch(() => cached.isEnabled);
    const fallback = sleepUnref(clock, authStatusWaitMs, this.#abort.signal).then(() => cached.isEnabled);
    return Promise.race([refreshed, fallback]);
  }

  async #fetchAuthStatus(): Promise<boolean> {
    const isEnabled = await probeAuth(await this.#anonymousClient);
    this.#authStatus = { isEnabled, atMs: this.#options.clock.nowMs() };
    return isEnabled;
  }

  /** Reports whether an open stream must end, because its session has ended or auth has been enabled. */
  isRevoked({ client, user }: Principal): boolean {
    if (user !== undefined) return client.state === "closed";
    // Refresh in the background; the result applies to the next call.
    this.isAuthEnabled().catch(() => undefined);
    return this.#authStatus?.isEnabled === true;
  }

  userOf(sessionId: string | undefined): string | undefined {
    return this.#sessions.find(sessionId, false)?.user;
  }

  /**
   * Verifies credentials and returns the ID of a new session, which replaces `previousId`. Returns `undefined` if auth
   * is disabled, because the cluster would not have checked the password.
   */
  async logIn(credentials: Credentials, address: string, previousId?: string): Promise<string | undefined> {
    const pending = this.#pendingLogins;
    if (pending.filter((other) => other === address).length >= maxLoginsPerAddress || pending.length >= maxLogins) {
      throw new ApiError("UNAVAILABLE", "too many concurrent logins; try again");
    }
    pending.push(address);
    try {
      // Auth can be toggled at any time, so its status is checked both here and in `verifyLogin`.
      if (!(await this.#fetchAuthStatus())) {
        this.logOut(previousId);
        return undefined;
      }
      const client = await this.#options.connect({ credentials });
      try {
        await verifyLogin(client);
      } catch (error) {
        await client.close();
        if (toApiError(error)?.code !== "LOGIN_REQUIRED") throw error;
        await sleepUnref(this.#options.clock, failedLoginDelayMs, this.#abort.signal);
        throw new ApiError("LOGIN_FAILED", "failed to log in: invalid username or password");
      }
      if (previousId !== undefined) this.#sessions.delete(previousId);
      return this.#sessions.add(credentials.username, client).id;
    } finally {
      pending.splice(pending.indexOf(address), 1);
    }
  }

  logOut(sessionId: string | undefined): void {
    if (sessionId !== undefined) this.#sessions.delete(sessionId);
    // The user may have just disabled auth, in which case no login is required any more.
    this.#authStatus = undefined;
  }

  /** Ends a session whose credentials the cluster rejected, because the password changed or the user was deleted. */
  invalidate(sessionId: string | undefined): void {
    if (this.userOf(sessionId) !== undefined) this.logOut(sessionId);
  }

  async close(): Promise<void> {
    this.#abort.abort();
    await this.#sessions.close();
    await this.#anonymousClient.then(
      (client) => client.close(),
      () => undefined,
    );
  }
}

/** `PERMISSION_DENIED` counts as success: it means that the user authenticated but lacks the root role. */
async function verifyLogin(client: Client): Promise<void> {
  const status = await client.auth.status({ timeout: loginTimeoutMs }).catch(ignoreDenial);
  if (status === undefined || status.isEnabled) return;
  const remedy = `reload the page. If the error persists, note that ${versionRequirement}`;
  throw new ApiError("LOGIN_FAILED", `failed to log in: authentication is not enabled; ${remedy}`);
}

/** Determines whether auth is enabled. A cluster rejects the anonymous request only if it is. */
async function probeAuth(client: Client): Promise<boolean> {
  try {
    return (await client.auth.status({ timeout: authStatusTimeoutMs })).isEnabled;
  } catch (error) {
    if (isRejection(error)) return true;
    if (error instanceof QuorateError && error.code === "UNIMPLEMENTED") {
      throw new ApiError("FAILED", `unsupported server version: ${versionRequirement}`);
    }
    if (toApiError(error)?.code !== "UNAVAILABLE") throw error;
  }
  try {
    // A serializable read needs no quorum but does require authentication. The Status RPC would not work here, because
    // older etcd versions serve it to anonymous clients.
    await client.kv.count("/", { serializable: true, timeout: authStatusTimeoutMs });
    return false;
  } catch (error) {
    if (isRejection(error)) return true;
    throw error;
  }
}

function isRejection(error: unknown): boolean {
  const code = toApiError(error)?.code;
  return code === "FORBIDDEN" || code === "LOGIN_REQUIRED" || code === "INVALID";
}
