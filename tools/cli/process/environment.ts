// The environment of child processes. They inherit none of our keys or credentials unless --pass-env names them.

import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { Environment } from "../client/flag-values.ts";
import { allowUnterminatedFlag } from "../client/global-flags.ts";
import { connectionVariables, currentContextOf } from "../client/select-context.ts";
import { flag } from "../flag.ts";
import { withoutCredentials } from "./credentials.ts";

export const passEnvFlag = flag.list(
  "pass-env",
  "Credential variables that child processes inherit, such as QUORATECTL_CONTEXT or QUORATECTL_USER,QUORATECTL_PASSWORD; by default none",
);

export const stopTimeoutFlag = flag.duration("stop-timeout", "Time between a termination signal and SIGKILL", "30s");

/** Rejects the flags for child processes on a command line that starts none, because it lacks `requirement`. */
export function rejectProgramFlags({ flags }: CommandContext, requirement: string): void {
  const unused = [passEnvFlag, stopTimeoutFlag].find(({ name }) => flags.isGiven(name));
  if (unused !== undefined) throw badArguments(`--${unused.name} requires ${requirement}`);
}

/**
 * Returns the environment for the child processes of a command that has {@link passEnvFlag}. They get the command's
 * namespace and service prefix, and the endpoints of its context. The context itself holds credentials, so --pass-env
 * must name it.
 *
 * @throws CommandError if the context would put them in another namespace.
 */
export function programEnvironment({ io, flags, namespace }: CommandContext): Environment {
  const [{ context }, passed] = [flags, flags.list("pass-env")];
  const environment = { ...withoutCredentials(io.environment, passed) };
  // With --context this command ignores the connection variables, which describe another cluster.
  for (const name of context && flags.isGiven("context") ? connectionVariables : []) {
    if (!passed.includes(name)) delete environment[name];
  }
  delete environment["QUORATECTL_CONTEXT"];
  delete environment["QUORATECTL_NAMESPACE"];
  if (namespace !== "") environment["QUORATECTL_NAMESPACE"] = namespace;
  if (flags.isGiven(allowUnterminatedFlag.name))
    environment["QUORATECTL_ALLOW_UNTERMINATED_NAMESPACE"] = String(flags.boolean(allowUnterminatedFlag.name));
  if (flags.isSet("service-prefix")) environment["QUORATECTL_SERVICE_PREFIX"] = flags.string("service-prefix");
  // The variable also keeps a `quorate` command in the program from using the current context.
  if (!flags.isSet("discovery-srv") && (context ?? currentContextOf(io.environment)) !== "") {
    environment["QUORATECTL_ENDPOINTS"] = flags.list("endpoints").join();
  }
  if (context === undefined || !passed.includes("QUORATECTL_CONTEXT")) return environment;
  if (namespace === "" && context.namespace !== undefined) {
    throw badArguments(`--namespace="" cannot be passed on with context ${context.name}, which has a namespace`);
  }
  return { ...environment, QUORATECTL_CONTEXT: context.path };
}
