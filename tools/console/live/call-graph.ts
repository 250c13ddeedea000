// The calls between the services that a user can read.

import { readCallGraph } from "../../../recipes/for-tools.ts";
import type { RequestContext } from "../http/routes.ts";
import { readReadableServices } from "../rbac/readable-services.ts";
import type { CallGraphResponse } from "../shared/services.ts";

const maxCalls = 500;

/** With a `service`, returns only its own calls and those to it. */
export async function findCalls(context: RequestContext, service: string | undefined): Promise<CallGraphResponse> {
  const { client, signal } = context;
  const read = async (startsWith: string) => ({ startsWith, ...(await readCallGraph(client, startsWith, { signal })) });
  const { results, isPartial } = await readReadableServices(context, "", signal, read);
  const all = results
    .flatMap(({ calls }) => calls)
    .filter(({ caller, callee }) => service === undefined || [caller, callee].includes(service));
  const calls = all.slice(0, maxCalls);
  // A service that the user cannot read may well have instances.
  const isUnavailable = (name: string): boolean =>
    results.some(
      ({ startsWith, available, isTruncated }) =>
        `${name}/`.startsWith(startsWith) && !isTruncated && !available.has(name),
    );
  return {
    calls,
    unavailable: [...new Set(calls.map(({ callee }) => callee))].filter(isUnavailable),
    truncatedCallers: results.flatMap(({ truncatedCallers }) => truncatedCallers),
    isTruncated: all.length > maxCalls || results.some(({ isTruncated }) => isTruncated),
    isPartial,
  };
}
