// Finds the services that do not follow their configuration, among those that a user can read.

import { isDenied } from "../../../sdk/for-recipes.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import { checkServiceConfigs, type Finding } from "../../diagnostics/index.ts";
import type { RequestContext } from "../http/routes.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";

export interface ConfigProblems {
  readonly findings: readonly Finding[];
  /** True if the user cannot read all of the selected services. */
  readonly isPartial: boolean;
}

export async function findConfigProblems(
  { client, user }: Pick<RequestContext, "client" | "user">,
  startsWith: string,
  options: CallOptions & { readonly signal: AbortSignal },
): Promise<ConfigProblems> {
  try {
    return { findings: await checkServiceConfigs(client, { startsWith }, options), isPartial: false };
  } catch (error) {
    if (!isDenied(error) || user === undefined) throw error;
  }
  const { servicePrefix } = client;
  const findings: Finding[] = [];
  for (const prefix of await readablePrefixes(client, user, options.signal)) {
    if (!prefix.startsWith(servicePrefix + startsWith)) continue;
    findings.push(...(await checkServiceConfigs(client, { startsWith: prefix.slice(servicePrefix.length) }, options)));
  }
  return { findings, isPartial: true };
}
