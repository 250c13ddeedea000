// Generates cases for every JSON gateway path from the .proto files: an empty body, a wrong type in each field, a wrong
// HTTP method, and the legacy path prefixes.
import { type FieldShape, messageShapes, methodShapes } from "../../../../proto/gen/descriptors.ts";
import { gatewayMethods } from "../../../../server/services/gateway/gateway-paths.ts";
import type { Case, Group, Step } from "../case.ts";
import { compact, json, put, rev } from "../steps.ts";

/** Returns a JSON value that is invalid for the field's type. */
function wrongValueOf({ type, isRepeated }: FieldShape): string {
  if (isRepeated === true) return "{}";
  if (type === "bool") return '"true"';
  return type in messageShapes ? "1" : "true";
}

/** Paths for which an empty request blocks or returns nondeterministic data. */
const withoutEnd: { readonly [path: string]: Partial<Extract<Step, { kind: "http" }>> } = {
  watch: { silentMs: 200 },
  "election/observe": { silentMs: 200 },
  "maintenance/snapshot": { method: "GET" },
};

/**
 * Replacements for the empty request. They fix IDs that the server would choose, and avoid a compaction that would
 * affect later cases.
 */
const firstMessages: { readonly [path: string]: string } = {
  "kv/compaction": '{"revision":-1}',
  "lease/grant": '{"ID":1}',
  "lock/lock": '{"lease":1}',
  "election/campaign": '{"lease":1}',
};

/** Setup for responses that include the compact revision, which another case may have changed. */
const setups: { readonly [path: string]: readonly Step[] } = {
  "maintenance/hashkv": [put("a", "1"), put("a", "2"), compact(rev(1))],
};

function casesOf(path: string, method: string): Case[] {
  const type = methodShapes[method]!.request;
  const fields = messageShapes[type]!;
  // etcd hangs on a streaming request that it cannot parse.
  const isRead = methodShapes[method]!.requestStream === false;
  return [
    {
      name: `${path}: an empty message`,
      setup: setups[path] ?? [],
      steps: [json(path, firstMessages[path] ?? "", withoutEnd[path] ?? {})],
    },
    {
      name: `${path}: other methods, other names`,
      steps: [
        ...["GET", "PUT", "DELETE", "OPTIONS"].map((method) => json(path, "", { method })),
        json(`${path}/`),
        { kind: "http", method: "GET", path: `/v3beta/${path}`, body: "" },
        { kind: "http", method: "POST", path: `/v3alpha/${path}`, body: "{}" },
      ],
    },
    ...(isRead
      ? [
          {
            name: `${path}: no message`,
            steps: ["null", "[]", '"a"', "1", "{", "x", '{"a" 1}', "{'a':1}", '{"a":tru}'].map((body) =>
              json(path, body),
            ),
          },
        ]
      : []),
    ...(isRead && fields.length > 0
      ? [
          {
            name: `${path}: fields of another type`,
            steps: fields.map((field) => json(path, `{"${field.name}":${wrongValueOf(field)}}`)),
          },
        ]
      : []),
  ];
}

const groupOf = (name: string, isOurs: (path: string) => boolean): Group => ({
  name,
  cases: Object.entries(gatewayMethods).flatMap(([path, method]) => (isOurs(path) ? casesOf(path, method) : [])),
});

const isAuth = (path: string): boolean => path.startsWith("auth/");
const isRecipe = (path: string): boolean => /^(lock|election)\//.test(path);

export const gatewayPaths = groupOf("gateway-paths", (path) => !isAuth(path) && !isRecipe(path));
export const gatewayAuthPaths = groupOf("gateway-auth-paths", isAuth);
export const gatewayRecipePaths = groupOf("gateway-recipe-paths", isRecipe);
