// Exchanges the username and password for an auth token. The token is shared by all calls and replaced when a member
// rejects it.

import { waitAtMost } from "../../lib/time/time-limit.ts";
import { QuorateError, TimeoutError } from "../errors.ts";
import { runDetached } from "../internal/async-context.ts";
import type { InternalCallOptions } from "../internal/options.ts";
import type { Logger } from "../logger.ts";
import type { Credentials } from "../options.ts";
import { authMethods } from "./methods.ts";
import { abortError } from "./server-errors.ts";
import { type TokenSource, timeoutMsOf, type UnaryInvoker } from "./unary-invoker.ts";

const timeoutsBeforeRenewal = 2;
/** A login costs a Raft entry and a bcrypt check, and the timeouts may be caused by overload. */
const minRenewalIntervalMs = 5000;

export function createTokenSource(
  invoker: UnaryInvoker,
  credentials: Credentials,
  logger: Logger | undefined,
): TokenSource {
  let token: string | undefined;
  let fetching: Promise<string> | undefined;
  const request = { name: credentials.username, password: credentials.password };
  const { clock } = invoker;
  let timeouts = 0;
  let nextRenewalMs = 0;

  const fetchToken = async (isBackground: boolean): Promise<string> => {
    try {
      // Urgent, because keepalives may be waiting for the token.
      const policy = { isAnonymous: true, isUrgent: true, isBackground };
      const response = await invoker.unary(authMethods.authenticate, request, {}, policy);
      token = response.token;
    } catch (error) {
      // Credentials may be configured before auth is enabled. Once it is, the empty token is rejected, which triggers a
      // login.
      if (!(error instanceof QuorateError) || !error.message.includes("authentication is not enabled")) throw error;
      token = "";
    }
    timeouts = 0;
    return token;
  };

  /** Concurrent callers share one login. */
  const login = ({ isBackground = false } = {}): Promise<string> =>
    (fetching ??= runDetached(() => fetchToken(isBackground)).finally(() => {
      fetching = undefined;
    }));

  const renew = async (suspect: string): Promise<void> => {
    if (suspect === "" || suspect !== token || clock.nowMs() < nextRenewalMs) return;
    nextRenewalMs = clock.nowMs() + minRenewalIntervalMs;
    try {
      await login({ isBackground: true });
    } catch (error) {
      // Keep the token through an outage: a login needs a quorum, but serializable reads do not. If the credentials
      // were rejected, drop it so that the next call reports that error.
      if (error instanceof QuorateError && error.code === "AUTH_FAILED") token = undefined;
      logger?.warn({}, `failed to renew the auth token: ${(error as Error).message}`);
    }
  };

  return {
    get known() {
      return token;
    },
    isRenewable: true,
    async current({ signal, timeout }: InternalCallOptions): Promise<string> {
      if (token !== undefined) return token;
      // The signal and the timeout end only this caller's wait. The shared login continues for the others.
      const result = await waitAtMost(clock, login(), timeoutMsOf(timeout, Number.POSITIVE_INFINITY), signal);
      if (result !== undefined) return result.value;
      if (signal?.aborted) throw abortError(signal, "notApplied");
      throw new TimeoutError(
        `timed out waiting for authentication; ${invoker.pool.leaderProblem ?? "check that the cluster has a leader"}`,
      );
    },
    renew,
    reportTimeout(used: string): void {
      if (used === token && ++timeouts >= timeoutsBeforeRenewal) void renew(used);
    },
    invalidate(rejected: string): void {
      // A late rejection of an old token must not discard a newer one.
      if (token === rejected) token = undefined;
    },
  };
}

/** A token source for a token that the user supplied and that cannot be renewed. */
export const fixedToken = (token: string): TokenSource => ({
  known: token,
  isRenewable: false,
  current: async () => token,
  invalidate: () => undefined,
  renew: async () => undefined,
  reportTimeout: () => undefined,
});
