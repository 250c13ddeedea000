// Lists the headers and fields of every response of the Consul API. consul-shapes.json has those of Consul 1.7.3, which
// `npm run interop -- consul` verifies.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { waitFor } from "../../support/wait.ts";
import { ask } from "./http-support.ts";

/** For each endpoint, its Consul headers and then the fields of each object, as `Node: ID string, Meta object`. */
export type Shapes = { readonly [path: string]: readonly string[] };

export const recordedShapes = (): Shapes =>
  JSON.parse(readFileSync(join(repositoryRoot, "test/tools/discovery/consul-shapes.json"), "utf8"));

const paths = [
  ...["status/leader", "status/peers", "catalog/datacenters", "catalog/services", "catalog/service/web"],
  ...["catalog/nodes", "catalog/node/127.0.0.1", "health/node/127.0.0.1", "health/service/web", "health/checks/web"],
  ...["catalog/node-services/127.0.0.1?filter=Service==web", "catalog/node-services/missing"],
  ...["health/state/any", "agent/self", "agent/services", "agent/checks", "agent/service/web"],
  ...["agent/health/service/id/web", "agent/health/service/name/web"],
  ...["kv/config/color", "kv/config/?recurse", "kv/config/?keys", "kv/config/color?raw", "kv/config/missing"],
];

/** Objects whose keys are data, or describe Consul's own process. */
const opaqueFields = /(Meta|TaggedAddresses|Member\.Tags|DebugConfig|Stats)$/;

/** The server must have the node `127.0.0.1` and the key `config/color`. */
export async function readShapes(url: string): Promise<Shapes> {
  const Check = { TTL: "1h", Status: "passing" };
  const body = JSON.stringify({ Name: "web", Address: "127.0.0.1", Port: 80, Tags: ["a"], Meta: { b: "c" }, Check });
  assert.equal((await ask(`${url}/v1/agent/service/register`, { method: "PUT", body })).status, 200);
  await waitFor("the catalog has the service", async () => (await ask(`${url}/v1/health/checks/web`)).json.length > 0);
  const shapes: { [path: string]: readonly string[] } = {};
  for (const path of paths) {
    const reply = await ask(`${url}/v1/${path}`);
    const headers = [...reply.headers.keys()].filter((name) => name.startsWith("x-consul-"));
    const isJson = reply.headers.get("content-type") === "application/json";
    // Consul lists itself as a service.
    const withoutConsul = (name: string, value: unknown) => (name === "consul" ? undefined : value);
    const fields = isJson ? fieldsOf(JSON.parse(reply.text, withoutConsul), "body") : [];
    shapes[path] = [[reply.status, ...headers].join(" "), ...new Set(fields)];
  }
  return shapes;
}

const typeOf = (value: unknown): string => (Array.isArray(value) ? "array" : value === null ? "null" : typeof value);

function fieldsOf(value: unknown, path: string): readonly string[] {
  if (Array.isArray(value)) return value.flatMap((item) => fieldsOf(item, `${path}[]`));
  if (typeOf(value) !== "object") return /^body(\[\])?$/.test(path) ? [`${path}: ${typeOf(value)}`] : [];
  if (opaqueFields.test(path)) return [];
  const entries = Object.entries(value as object).sort(([a], [b]) => (a < b ? -1 : 1));
  const own = `${path}: ${entries.map(([name, field]) => `${name} ${typeOf(field)}`).join(", ")}`;
  return [own, ...entries.flatMap(([name, field]) => fieldsOf(field, `${path}.${name}`))];
}
