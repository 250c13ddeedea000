// Finds the services that do not follow their configuration, among those that a user can read.

import type { CallOptions } from "../../../sdk/index.ts";
import { checkServiceConfigs, type Finding } from "../../diagnostics/index.ts";
import type { RequestContext } from "../http/routes.ts";
import { readReadableServices } from "../rbac/readable-services.ts";

export interface ConfigProblems {
  readonly findings: readonly Finding[];
  /** True if the user cannot read all of the selected services. */
  readonly isPartial: boolean;
}

export async function findConfigProblems(
  context: Pick<RequestContext, "client" | "user">,
  startsWith: string,
  options: CallOptions & { readonly signal: AbortSignal },
): Promise<ConfigProblems> {
  const check = (start: string) => checkServiceConfigs(context.client, { startsWith: start }, options);
  const { results, isPartial } = await readReadableServices(context, startsWith, options.signal, check);
  return { findings: results.flat(), isPartial };
}
