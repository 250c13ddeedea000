// Rejects the query parameters and headers that select data which this server does not have. Ignoring them would answer
// with the instances of another datacenter, namespace or cluster than the client asked for.
import type { HttpRequest } from "../request.ts";
import { HttpError } from "../response.ts";

export function checkTenancy({ query, headers }: HttpRequest): void {
  const given = {
    ns: query.get("ns") || headers["x-consul-namespace"],
    partition: query.get("partition") || headers["x-consul-partition"],
  };
  for (const [name, value] of Object.entries(given)) {
    if (value && value !== "default") throw new HttpError(400, `Invalid ${name}: only "default" is supported`);
  }
}

export function checkReadParameters(request: HttpRequest, datacenter: string): void {
  const { query } = request;
  if ((query.get("dc") || query.get("datacenter") || datacenter) !== datacenter) {
    throw new HttpError(500, `No path to datacenter: only ${datacenter} is served`);
  }
  checkTenancy(request);
  for (const name of ["peer", "sameness-group"]) {
    if (query.get(name)) throw new HttpError(400, `Invalid ${name}: cluster peering is not supported`);
  }
  if (query.has("consistent") && query.has("stale")) {
    throw new HttpError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.");
  }
}
