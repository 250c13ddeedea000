// Every path of the JSON gateway with what any client gets wrong, made from the .proto files: no message, a value of the
// wrong type in each field, another method, an older name of the path.
import { type FieldShape, messageShapes, methodShapes } from "../../../../proto/gen/descriptors.ts";
import { gatewayMethods } from "../../../../server/services/gateway/gateway-paths.ts";
import type { Case, Group, Step } from "../case.ts";
import { compact, json, put, rev } from "../steps.ts";

/** No field of the type takes it. */
function wrongValueOf({ type, isRepeated }: FieldShape): string {
  if (isRepeated === true) return "{}";
  if (type === "bool") return '"true"';
  return type in messageShapes ? "1" : "true";
}

/** Paths whose empty message waits for something to happen, or answers with other bytes each time. */
const withoutEnd: { readonly [path: string]: Partial<Extract<Step, { kind: "http" }>> } = {
  watch: { silentMs: 200 },
  "election/observe": { silentMs: 200 },
  "maintenance/snapshot": { method: "GET" },
};

/**
 * In place of nothing: an id where the server would choose one, and no compaction, which would show in later answers.
 */
const firstMessages: { readonly [path: string]: string } = {
  "kv/compaction": '{"revision":-1}',
  "lease/grant": '{"ID":1}',
  "lock/lock": '{"lease":1}',
  "election/campaign": '{"lease":1}',
};

/** Answers that tell of the last compaction, which may have been in another case. */
const setups: { readonly [path: string]: readonly Step[] } = {
  "maintenance/hashkv": [put("a", "1"), put("a", "2"), compact(rev(1))],
};

const rowOf: { readonly [service: string]: string } = {
  kv: "G1",
  lease: "G3",
  cluster: "G4",
  maintenance: "G5",
  auth: "G6",
  lock: "G7",
  election: "G8",
};

function casesOf(path: string, method: string): Case[] {
  const type = methodShapes[method]!.request;
  const fields = messageShapes[type]!;
  // A stream that etcd cannot read it leaves hanging.
  const isRead = methodShapes[method]!.requestStream === false;
  return [
    {
      name: `${path}: an empty message`,
      rows: [rowOf[path.slice(0, path.indexOf("/"))] ?? "G2"],
      setup: setups[path] ?? [],
      steps: [json(path, firstMessages[path] ?? "", withoutEnd[path] ?? {})],
    },
    {
      name: `${path}: other methods, other names`,
      rows: ["G11"],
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
            rows: ["G11"],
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
            rows: ["G9"],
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
