// The token provider for `--auth-token=''`. Password login is disabled, so users need client certificates.
import { AccessError } from "./access-error.ts";
import type { TokenProvider } from "./tokens.ts";

export const noTokens: TokenProvider = {
  callerOf: () => {
    throw new AccessError("invalid-token");
  },
  issue: async () => {
    throw new AccessError("authentication-failed");
  },
};
