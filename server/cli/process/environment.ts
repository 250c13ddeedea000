// The environment of child processes. They inherit none of our keys or credentials unless --pass-env names them.
import { flag } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { Environment } from "../client/flag-values.ts";

/**
 * Variables of the client and of the server that hold a credential or the path of one. The suffixes follow the flag names,
 * so they also cover flags that are added later. `WATCH_KEY` and `LOCK_KEY` name keys in the store.
 */
const credentialVariable =
  /^(QUORATE|ETCD)(CTL)?_(?!(WATCH|LOCK)_KEY$)(\w+_)?(USER|PASSWORD|TOKEN|SECRET|KEYS?|CERT|PKI_DIR|REJOIN)(_FILE)?$/i;

/** Returns `environment` without credentials, except for the variables in `passed`. */
export const withoutCredentials = (environment: Environment, passed: readonly string[] = []): Environment =>
  Object.fromEntries(
    Object.entries(environment).filter(([name]) => passed.includes(name) || !credentialVariable.test(name)),
  );

export const passEnvFlag = flag.list(
  "pass-env",
  "Credential variables that child processes inherit, such as QUORATECTL_USER,QUORATECTL_PASSWORD; by default none",
);

export const stopTimeoutFlag = flag.duration("stop-timeout", "Time between a termination signal and SIGKILL", "30s");

/** Rejects the flags for child processes on a command line that starts none, because it lacks `requirement`. */
export function rejectProgramFlags({ flags }: CommandContext, requirement: string): void {
  const unused = [passEnvFlag, stopTimeoutFlag].find(({ name }) => flags.isTyped(name));
  if (unused !== undefined) throw badArguments(`--${unused.name} requires ${requirement}`);
}

/** Returns the environment for the child processes of a command that has {@link passEnvFlag}. */
export const programEnvironment = ({ io, flags }: CommandContext): Environment =>
  withoutCredentials(io.environment, flags.list("pass-env"));
