// Maps a request's Consul token to a cluster client with that user's identity. Registrations and KV reads use only
// these clients, so the cluster enforces RBAC and no caller acts with the registry server's own permissions.
import { createHash } from "node:crypto";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import { isDenied } from "../../../../sdk/for-recipes.ts";
import { type Client, type ClientOptions, QuorateError } from "../../../../sdk/index.ts";
import type { HttpRequest } from "../request.ts";
import { HttpError, unavailable } from "../response.ts";

export type CallerOptions = Pick<ClientOptions, "credentials" | "token" | "middleware" | "maxReceiveBytes">;

export interface CallersOptions {
  /** Creates a lazily connecting client. It must have no credentials or token other than those in `options`. */
  connect(options: CallerOptions): Promise<Client>;
  /** Whether those clients may present a TLS client certificate. */
  readonly hasCertificate: boolean;
  readonly clock: Clock;
}

interface Caller {
  readonly client: Promise<Client>;
  activeRequests: number;
  idleTimer?: Timer;
}

const maxCallers = 500;
/** Longer than the intervals of heartbeats, so that regular callers do not log in again. */
const idleTimeoutMs = 600_000;
/** Concurrent logins are limited per address, so that one attacker cannot lock out other users. */
const maxLoginsPerAddress = 5;
const maxLogins = 50;
/** A login waits for its turn, because many services can share an address and clients do not retry a registration. */
const loginWaitMs = 10_000;
const loginPollMs = 100;
/** Delay before a failed login is reported, to slow down password guessing. */
const failedLoginDelayMs = 1_000;
const maxReceiveBytes = 16 * 1024 * 1024;

/**
 * A cluster authenticates a request without a token as the user named in the client certificate, which is the discovery
 * server's. Such requests therefore get an invalid token, which the cluster ignores only while auth is disabled. This
 * includes callers with credentials, who have no token if they connected before auth was enabled.
 */
const denyCertificateIdentity: NonNullable<ClientOptions["middleware"]>[number] = async function* (call, options) {
  const isHandshake = /\/(Authenticate|Status|Check)$/.test(call.method.path);
  if (!isHandshake && !options.metadata!.has("token")) options.metadata!.set("token", "nobody");
  return yield* call.next(call.request, options);
};

export class Callers {
  readonly #options: CallersOptions;
  /** Keyed by a hash of the token, least recently used first. */
  readonly #callers = new Map<string, Caller>();
  /** The remote address of each login in flight. */
  readonly #pendingLogins: string[] = [];
  #isClosed = false;

  constructor(options: CallersOptions) {
    this.#options = options;
  }

  /**
   * Runs `work` with the caller's client.
   *
   * @throws {HttpError} 403 if the cluster rejects the token or denies access, and 503 at a limit.
   */
  async run<T>(request: HttpRequest, work: (client: Client) => Promise<T>): Promise<T> {
    const { remoteAddress, signal } = request;
    const token = tokenOf(request);
    const key = createHash("sha256").update(token).digest("base64");
    for (let waitedMs = 0; !this.#callers.has(key) && !this.#mayLogIn(remoteAddress); waitedMs += loginPollMs) {
      if (waitedMs >= loginWaitMs || signal.aborted) throw unavailable("too many concurrent logins; retry later");
      await sleepUnref(this.#options.clock, loginPollMs);
    }
    if (this.#isClosed) throw unavailable("server is shutting down");
    const caller = this.#callers.get(key) ?? this.#startLogin(key, token, remoteAddress);
    this.#callers.delete(key);
    this.#callers.set(key, caller);
    caller.idleTimer?.cancel();
    caller.activeRequests += 1;
    try {
      return await work(await caller.client);
    } catch (error) {
      if (isRejectedToken(error)) {
        this.#forget(key, caller);
        // Use the server's message: the SDK's remedy refers to client options.
        const { message, cause: original } = error as Error;
        const cause = original instanceof Error ? original.message : message;
        throw new HttpError(403, `Permission denied: ${cause}; set the token to USER:PASSWORD of a cluster user`);
      }
      if (isDenied(error)) throw new HttpError(403, `Permission denied: ${(error as Error).message}`);
      throw error;
    } finally {
      if (--caller.activeRequests === 0) this.#onIdle(key, caller);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const callers = [...this.#callers.values()];
    this.#callers.clear();
    await Promise.all(callers.map(closeCaller));
  }

  #mayLogIn(address: string): boolean {
    const pending = this.#pendingLogins;
    return pending.length < maxLogins && pending.filter((other) => other === address).length < maxLoginsPerAddress;
  }

  #startLogin(key: string, token: string, address: string): Caller {
    const pending = this.#pendingLogins;
    pending.push(address);
    const client = this.#logIn(token).finally(() => pending.splice(pending.indexOf(address), 1));
    const caller: Caller = { client, activeRequests: 0 };
    client.catch(() => this.#forget(key, caller));
    return caller;
  }

  async #logIn(token: string): Promise<Client> {
    const { connect, hasCertificate, clock } = this.#options;
    const middleware = hasCertificate ? [denyCertificateIdentity] : [];
    const client = await connect({ ...identityOf(token), middleware, maxReceiveBytes });
    try {
      // Any read verifies the token. A denied one shows that the user is authenticated.
      await client.kv.count("/", { serializable: true }).catch((error: unknown) => {
        if (!isDenied(error)) throw error;
      });
      // Evict only now, so that invalid tokens cannot displace valid ones.
      if (this.#callers.size > maxCallers) this.#evict();
      return client;
    } catch (error) {
      await client.close();
      if (token !== "" && isRejectedToken(error)) await sleepUnref(clock, failedLoginDelayMs);
      throw error;
    }
  }

  #evict(): void {
    const idle = [...this.#callers].find(([, { activeRequests }]) => activeRequests === 0);
    if (idle === undefined) throw unavailable(`too many tokens in use (limit ${maxCallers}); retry later`);
    this.#forget(...idle);
  }

  /** Stops reusing a caller. Its client is closed when its last request ends. */
  #forget(key: string, caller: Caller): void {
    if (this.#callers.get(key) === caller) this.#callers.delete(key);
    if (caller.activeRequests === 0) void closeCaller(caller);
  }

  #onIdle(key: string, caller: Caller): void {
    if (this.#callers.get(key) !== caller) void closeCaller(caller);
    else caller.idleTimer = this.#options.clock.setTimer(idleTimeoutMs, () => this.#forget(key, caller));
  }
}

async function closeCaller({ client, idleTimer }: Caller): Promise<void> {
  idleTimer?.cancel();
  // A failed login has closed its client and reported its error.
  await (await client.catch(() => undefined))?.close();
}

/** Returns an empty string for an anonymous request. Some clients send an empty `?token=`. */
function tokenOf({ query, headers }: HttpRequest): string {
  const [scheme = "", value = ""] = (headers.authorization ?? "").split(/ +(.*)/);
  const bearer = scheme.toLowerCase() === "bearer" ? value : "";
  // Node.js decodes header values as Latin-1.
  return query.get("token") || Buffer.from(String(headers["x-consul-token"] || bearer), "latin1").toString();
}

/** A token with a colon is `USER:PASSWORD`. Any other is an auth token of the cluster, such as a JWT. */
function identityOf(token: string): Pick<ClientOptions, "credentials" | "token"> {
  if (token === "") return {};
  const at = token.indexOf(":");
  if (at > 0) return { credentials: { username: token.slice(0, at), password: token.slice(at + 1) } };
  if (!/^[\w.+/=-]+$/.test(token)) throw new HttpError(403, "Permission denied: malformed token; use USER:PASSWORD");
  return { token };
}

const isRejectedToken = (error: unknown): boolean =>
  error instanceof QuorateError && (error.code === "AUTH_FAILED" || error.code === "UNAUTHENTICATED");
