// Names and passwords of HTTP's basic authentication, which the old API's clients, and `curl -u`, send with every request. Checking one
// costs a tenth of a second by design, so the token that it gives is remembered for a while.
import { createHash } from "node:crypto";
import { Metadata, ServerError, Status } from "nice-grpc-common";
import { AuthDefinition, AuthenticateRequest, AuthenticateResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Clock } from "../lib/clock.ts";
import type { LocalCaller, LocalCalls } from "./local-calls.ts";

interface CachedToken {
  readonly token: Promise<string | undefined>;
  readonly untilMs: number;
}

const maxCachedTokens = 1000;
/** Less than a token lives without being used. */
const cacheTtlMs = 60_000;

export class BasicAuth {
  readonly #calls: LocalCalls;
  readonly #clock: Clock;
  /** By a digest of the header: no password stays in memory. The oldest first. */
  readonly #tokens = new Map<string, CachedToken>();

  constructor(calls: LocalCalls, clock: Clock) {
    this.#calls = calls;
    this.#clock = clock;
  }

  /**
   * The same caller with a token in place of its name and password.
   * @throws ServerError when they are wrong.
   */
  async resolve(caller: LocalCaller, authorization: string | undefined): Promise<LocalCaller> {
    const credentials = /^Basic +(.+)$/i.exec(authorization ?? "")?.[1];
    if (credentials === undefined) return caller;
    const token = await this.#tokenFor(credentials, caller);
    const metadata = Metadata(caller.metadata);
    metadata.delete("token");
    if (token !== undefined) metadata.set("token", token);
    return { ...caller, metadata };
  }

  /** After a token was refused: the next request asks for another one. */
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
    for (const oldest of this.#tokens.keys()) {
      if (this.#tokens.size <= maxCachedTokens) break;
      this.#tokens.delete(oldest);
    }
    return token;
  }

  async #authenticate(credentials: string, caller: LocalCaller): Promise<string | undefined> {
    const text = Buffer.from(credentials, "base64").toString();
    const colon = text.indexOf(":");
    const request = AuthenticateRequest.encode({
      name: text.slice(0, colon),
      password: text.slice(colon + 1),
    }).finish();
    // Others may wait for the same token: it does not end with this caller.
    const detached = { ...caller, metadata: Metadata(), signal: new AbortController().signal };
    try {
      const response = await this.#calls.unary(`/${AuthDefinition.fullName}/Authenticate`, request, detached);
      return AuthenticateResponse.decode(response).token;
    } catch (error) {
      // Names do not matter where there are no accounts.
      const isAuthDisabled =
        error instanceof ServerError && error.details === "etcdserver: authentication is not enabled";
      if (isAuthDisabled) return undefined;
      throw error;
    }
  }
}

/** Asks for a name and a password; browsers show a form for them. */
export const challenge = { "www-authenticate": 'Basic realm="etcd"' } as const;

/** Whether the member does not know who asks: a name, a password or both are missing or wrong. */
export function isUnknownCaller({ code, details }: Pick<ServerError, "code" | "details">): boolean {
  return code === Status.UNAUTHENTICATED || unknownCallerTexts.has(details);
}

const unknownCallerTexts = new Set([
  "etcdserver: user name is empty",
  "etcdserver: authentication failed, invalid user ID or password",
]);

const digestOf = (credentials: string): string => createHash("sha256").update(credentials).digest("base64");
