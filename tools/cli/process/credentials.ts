// Recognizes credential variables. A member uses this for its sidecars, so it must not import the SDK.
import type { Environment } from "../client/flag-values.ts";

/**
 * Variables of the client and of the server that hold a credential or the path of one. The suffixes follow the flag names,
 * so they also cover flags that are added later. `WATCH_KEY` and `LOCK_KEY` name keys in the store.
 */
const credentialVariable =
  /^(QUORATE|ETCD)(CTL)?_(?!(WATCH|LOCK)_KEY$)(\w+_)?(USER|PASSWORD|TOKEN|SECRET|KEYS?|CERT|PKI_DIR|CONTEXT|REJOIN)(_FILE)?$/i;

/** Returns `environment` without credentials, except for the variables in `passed`. */
export const withoutCredentials = (environment: Environment, passed: readonly string[] = []): Environment =>
  Object.fromEntries(
    Object.entries(environment).filter(([name]) => passed.includes(name) || !credentialVariable.test(name)),
  );
