// Chooses the context of a command, and turns it into defaults of the global flags.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { type Context, clusterSettings, configDirOf, endpointsIn, readContext } from "../../../sdk/context.ts";
import { checkNamespace } from "../../../sdk/internal/namespace.ts";
import { badArguments } from "./command-error.ts";
import type { Environment, FlagValues } from "./flag-values.ts";
import { variablesOf } from "./global-flags.ts";
import { namespaceOverrideOf } from "./namespace-override.ts";
import { readTextFile } from "./read-input.ts";
import { isDestructive, scopeOf } from "./scope.ts";

export interface Selection {
  readonly context?: Context;
  /** The environment from which the global flags take their defaults. It holds the context's secrets. */
  readonly environment: Environment;
  /** Why the current context is not used, if there is one. */
  readonly bypass?: string;
}

const loginSettings = ["user", "password", "auth-jwt-token"];
/** The variables that describe a connection. A context replaces all of them. */
export const connectionVariables = ["endpoints", "pki-dir", ...clusterSettings, ...loginSettings].flatMap(variablesOf);

/** Returns the file that names the current context; `undefined` without a home directory. */
export function currentFileOf(environment: Environment): string | undefined {
  const dir = configDirOf(environment);
  return dir && join(dir, "current-context");
}

/** Returns the name of the current context; empty if there is none. */
export function currentContextOf(environment: Environment): string {
  const file = currentFileOf(environment);
  return file !== undefined && existsSync(file) ? readTextFile(file).trim() : "";
}

/** Returns how the user wrote a flag that is set: as the flag, or as its variable. */
export const labelOf = (name: string, flags: FlagValues, environment: Environment): string =>
  flags.isGiven(name) ? `--${name}` : variablesOf(name).find((variable) => environment[variable])!;

/** Returns the setting that names a cluster without a context, if there is one. */
export const clusterSettingOf = (flags: FlagValues): string | undefined =>
  [...clusterSettings, "pki-dir", "endpoints"].find((name) => flags.isSet(name));

/**
 * Selects --context, else QUORATECTL_CONTEXT, else the current context. The current one yields to settings that name a
 * cluster, whereas a context that was asked for conflicts with them.
 *
 * @throws CommandError if the settings could send the context's credentials to another cluster.
 */
export function selectContext(command: string, flags: FlagValues, environment: Environment): Selection {
  if (scopeOf(command) === "local") return { environment };
  const isNamed = flags.isSet("context");
  const name = isNamed ? flags.string("context") : currentContextOf(environment);
  if (name === "") return { environment };
  const setting = clusterSettingOf(flags);
  if (!isNamed && setting !== undefined) {
    const isSubset =
      setting === "endpoints" &&
      flags.isGiven(setting) &&
      endpointsIn(readContext(name, environment), flags.list(setting)) !== undefined;
    const bypass = `the current context ${name} is not used, because ${labelOf(setting, flags, environment)} is set`;
    if (!isSubset) return { environment, bypass };
  }
  if (!isNamed && command === "registry serve") {
    throw badArguments(
      `registry serve does not use the current context, because it serves anonymous callers with its own permissions: ` +
        `set --context=${name}, or --context="" for none`,
    );
  }
  const context = readContext(name, environment);
  // A flag overrides the variables, which were set for another cluster.
  const isSet = (flag: string): boolean => (flags.isGiven("context") ? flags.isGiven(flag) : flags.isSet(flag));
  const conflict = flags.isGiven("pki-dir") ? "pki-dir" : clusterSettings.find(isSet);
  if (conflict !== undefined) {
    throw badArguments(
      `failed to use context ${name}: ${labelOf(conflict, flags, environment)} is also set, but a context has its own ` +
        'TLS settings and endpoints; remove it, or set --context=""',
    );
  }
  const endpoints = isSet("endpoints") ? endpointsIn(context, flags.list("endpoints")) : context.endpoints;
  if (endpoints === undefined) {
    throw badArguments(
      `failed to use context ${name}: ${labelOf("endpoints", flags, environment)} names an endpoint that is not one ` +
        `of ${context.endpoints.join()}; add it with quorate context set, or set --context=""`,
    );
  }
  // A password alone completes the context's username. Users of the console log in themselves.
  const hasLogin = isSet("user") || isSet("auth-jwt-token") || command === "console";
  const own = (flag: string, stored: string | undefined): string | undefined =>
    isSet(flag) ? flags.string(flag) : hasLogin ? undefined : stored;
  const preferred = (variable: string, stored: string | undefined): string | undefined =>
    flags.isGiven("context") ? stored || environment[variable] : environment[variable] || stored;
  return {
    context,
    environment: {
      ...Object.fromEntries(Object.entries(environment).filter(([one]) => !connectionVariables.includes(one))),
      // `snapshot save` accepts only one endpoint.
      QUORATECTL_ENDPOINTS: command === "snapshot save" && !isSet("endpoints") ? endpoints[0] : endpoints.join(),
      QUORATECTL_USER: own("user", context.username),
      QUORATECTL_PASSWORD: own("password", context.password),
      QUORATECTL_AUTH_JWT_TOKEN: own("auth-jwt-token", context.token),
      QUORATECTL_NAMESPACE: preferred("QUORATECTL_NAMESPACE", context.namespace),
      QUORATECTL_SERVICE_PREFIX: preferred("QUORATECTL_SERVICE_PREFIX", context.servicePrefix),
    },
  };
}

/** Returns the namespace in which `command` acts. @throws CommandError if the namespace or context cannot take effect. */
export function resolveNamespace(command: string, flags: FlagValues): string {
  const scope = scopeOf(command);
  const isGiven = (name: string): boolean => flags.isGiven(name) && flags.string(name) !== "";
  if (command.startsWith("context ")) return "";
  if (scope === "local" && isGiven("context"))
    throw badArguments(`${command} does not use a context; remove --context`);
  // An application's user starts with its namespace, so the applications of `prod` would include those of `production/`.
  const override = command.startsWith("app ") ? undefined : namespaceOverrideOf(flags);
  if (scope === "overview") {
    if (isGiven("namespace")) checkNamespace(flags.string("namespace"), override);
    return "";
  }
  if (scope === "local" || scope === "cluster") {
    if (isGiven("namespace")) throw badArguments(`${command} does not act within a namespace; remove --namespace`);
    return "";
  }
  const namespace = checkNamespace(flags.string("namespace"), override);
  if (scope === "namespaced" || namespace === "") return namespace;
  throw badArguments(
    `failed to run ${command} in namespace ${namespace}: it applies to the whole cluster; ` +
      'to run it outside the namespace, add --namespace=""',
  );
}

/**
 * Returns the line that tells where a destructive command acts, or that a report is not limited to the namespace; undefined
 * if no context or namespace is involved.
 */
export function targetNotice(
  command: string,
  flags: FlagValues,
  { context, bypass }: Selection,
  namespace: string,
): string | undefined {
  if (scopeOf(command) === "overview" && flags.string("namespace") !== "")
    return `${command} covers the whole cluster, not only the namespace ${flags.string("namespace")}.`;
  if (scopeOf(command) === "local" || !isDestructive(command)) return undefined;
  const where = namespace === "" ? "whole cluster" : `namespace ${namespace}`;
  if (context !== undefined) return `Context: ${context.name} (${flags.list("endpoints").join()}; ${where})`;
  if (bypass !== undefined) return `Context: none (${where}); ${bypass}`;
  return flags.string("namespace") === "" ? undefined : `Context: none (${where})`;
}
