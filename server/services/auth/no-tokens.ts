// `--auth-token=''`: nobody logs in with a password. Users are known by their certificates.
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
