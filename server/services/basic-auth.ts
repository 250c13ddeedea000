// Exchanges HTTP Basic credentials for an auth token. v2 clients and `curl -u` send credentials with every request, and
// bcrypt is slow, so the token is cached.
import { createHash } from "node:crypto";
import { ServerError } from "nice-grpc-common";
import type { Clock } from "../../lib/time/clock.ts";
import { AuthDefinition, AuthenticateRequest, AuthenticateResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { statusTest } from "./grpc/errors.ts";
import type { LocalCaller, LocalCalls } from "./local-calls.ts";

const isAuthDisabled = statusTest("auth-not-enabled");

interface CachedToken {
  readonly token: Promise<string | undefined>;
  readonly untilMs: number;
}

const maxCachedTokens = 1000;
/** Shorter than the default idle TTL of a token. */
const cacheTtlMs = 60_000;

export class BasicAuth {
  readonly #calls: LocalCalls;
  readonly #clock: Clock;
  /** Keyed by a digest of the credentials, so that passwords are not retained. In insertion order. */
  readonly #tokens = new Map<string, CachedToken>();

  constructor(calls: LocalCalls, clock: Clock) {
    this.#calls = calls;
    this.#clock = clock;
  }

  /**
   * Returns `caller` with a token for the Basic credentials in `authorization`, or unchanged if there are none.
   *
   * @throws ServerError if the credentials are invalid.
   */
  async resolve(caller: LocalCaller, authorization: string | undefined): Promise<LocalCaller> {
    const credentials = /^Basic +(.+)$/i.exec(authorization ?? "")?.[1];
    if (credentials === undefined) return caller;
    const token = await this.#tokenFor(credentials, caller);
    const metadata = new Map(caller.metadata);
    metadata.delete("token");
    if (token !== undefined) metadata.set("token", token);
    return { ...caller, metadata };
  }

  /** Evicts the cached token after it was rejected, so that the next request authenticates again. */
  invalidate(authorization: string | undefined): void {
    const credentials = /^Basic +(.+)$/i.exec(authorization ?? "")?.[1];
    if (credentials !== undefined) this.#tokens.delete(digestOf(credentials));
  }

  #tokenFor(credentials: string, caller: LocalCaller): Promise<string | undefined> {
    const digest = digestOf(credentials);
    const known = this.#tokens.get(digest);
    if (known !== undefined && known.untilMs > this.#clock.nowMs()) return known.token;
    const token = this.#authenticate(credentials, caller);
    this.#tokens.delete(digest);
    this.#tokens.set(digest, { token, untilMs: this.#clock.nowMs() + cacheTtlMs });
    token.catch(() => this.#tokens.delete(digest));
    if (this.#tokens.size > maxCachedTokens) this.#tokens.delete(this.#tokens.keys().next().value!);
    return token;
  }

  async #authenticate(credentials: string, caller: LocalCaller): Promise<string | undefined> {
    const text = Buffer.from(credentials, "base64").toString();
    const colon = text.indexOf(":");
    const request = AuthenticateRequest.encode({
      name: text.slice(0, colon),
      password: text.slice(colon + 1),
    }).finish();
    // Other requests may share this token, so this caller's signal must not abort the login.
    const detached = { ...caller, metadata: new Map(), signal: new AbortController().signal };
    try {
      const response = await this.#calls.unary(`/${AuthDefinition.fullName}/Authenticate`, request, detached);
      return AuthenticateResponse.decode(response).token;
    } catch (error) {
      // Credentials are ignored while auth is disabled.
      if (error instanceof ServerError && isAuthDisabled(error)) return undefined;
      throw error;
    }
  }
}

/** The response header that makes browsers prompt for a user name and password. */
export const challenge = { "www-authenticate": 'Basic realm="etcd"' } as const;

const digestOf = (credentials: string): string => createHash("sha256").update(credentials).digest("base64");
