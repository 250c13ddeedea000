// Compares the .proto files with a description of etcd's v3 API.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { externalPath, withExternalData } from "../../support/external-data.ts";
import { readProtocol, type Shape } from "./descriptors.ts";

const { shapes } = readProtocol();
/** etcd's own packages. The reference file omits the standard health service. */
const etcdPackages = ["etcdserverpb.", "mvccpb.", "authpb.", "v3lockpb.", "v3electionpb."];

/** Resolves a relative type name by protobuf scoping rules, innermost scope first. */
function resolveType(type: string, owner: string): string {
  for (let scope = owner; scope !== ""; scope = scope.slice(0, Math.max(0, scope.lastIndexOf("."))))
    if (shapes.has(`${scope}.${type}`)) return `${scope}.${type}`;
  return type;
}

function resolveMethodType(type: string, owner: string): string {
  const stream = type.startsWith("stream ") ? "stream " : "";
  return stream + resolveType(type.slice(stream.length), owner);
}

function toShape(json: Shape, owner: string): Shape {
  if (json.kind === "enum") return json;
  if (json.kind === "message") {
    const fields = Object.entries(json.fields).map(([name, field]) => [
      name,
      { ...field, type: resolveType(field.type, owner) },
    ]);
    return { kind: "message", fields: Object.fromEntries(fields) };
  }
  const methods = Object.entries(json.methods).map(([name, { request, response }]) => [
    name,
    { request: resolveMethodType(request, owner), response: resolveMethodType(response, owner) },
  ]);
  return { kind: "service", methods: Object.fromEntries(methods) };
}

test("the .proto files match etcd's v3 API exactly", withExternalData, (t) => {
  const file = externalPath(join("spec", "etcd-v3-wire.json"));
  const published = JSON.parse(readFileSync(file, "utf8")) as { readonly [name: string]: Shape };
  const ours = [...shapes.keys()].filter((name) => etcdPackages.some((prefix) => name.startsWith(prefix)));
  assert.deepEqual(ours.sort(), Object.keys(published).sort(), "messages, enums and services");
  for (const name of ours) {
    const expected = published[name];
    assert(expected !== undefined);
    assert.deepEqual(shapes.get(name), toShape(expected, name), name);
  }
  t.diagnostic(`${ours.length} messages, enums and services compared with ${file}`);
});
