// The v2 keys API. Each line gives the method, the key with its query string, and the form fields. `Index=+2` is
// relative to the start of the case.
import type { Case, Group, Step } from "../case.ts";
import { confined } from "./tuned.ts";

const ask = (line: string): Step => {
  const [method = "", target = "", form] = line.split(" ");
  return {
    kind: "http",
    method,
    path: `/v2/keys${target}`,
    body: form ?? "",
    ...(form === undefined ? {} : { headers: { "content-type": "application/x-www-form-urlencoded" } }),
    shown: ["content-type", "x-etcd-index"],
  };
};

type Row = readonly [name: string, lines: readonly string[], before?: readonly string[]];

const keys: readonly Row[] = [
  ["a first value", ["PUT /a value=v1", "GET /a"]],
  ["a value again, and the one before", ["PUT /a value=v2", "PUT /a value=v2"], ["PUT /a value=v1"]],
  ["a value that is deleted", ["DELETE /a", "GET /a", "DELETE /a"], ["PUT /a value=v1"]],
  ["no value at all", ["PUT /a", "GET /a", "PUT /a value="]],
  ["a value in the query", ["PUT /a?value=v1", "PUT /a?value=v1 value=v2", "GET /a"]],
  ["a value with every kind of sign", ["PUT /a value=%C3%A4%3C%26%22%0A+%2B", "GET /a"]],
  ["names with signs", ["PUT /u%20%C3%A4 value=v1", "PUT /a:b@c value=v1", "PUT /a..b value=v1", "GET /?sorted=true"]],
  ["names with slashes too many", ["PUT //a///b value=v1", "GET /a/b/", "PUT /a/./c value=v1", "GET /a/../a/b"]],
  ["a key that is not there", ["GET /a", "GET /a/b/c", "GET /a?quorum=true"]],
  ["reads that ask everybody", ["GET /a?quorum=true", "GET /a?quorum=false"], ["PUT /a value=v1"]],
  ["the root cannot be changed", ["PUT / value=v1", "PUT / dir=true", "DELETE /", "DELETE /?recursive=true&dir=true"]],
  ["other methods", ["PATCH /a value=v1", "OPTIONS /a", "POST /a value=v1"], ["PUT /a value=v1"]],
];

const directories: readonly Row[] = [
  ["a directory", ["PUT /d dir=true", "GET /d", "PUT /d dir=true"]],
  ["a directory over a value", ["PUT /a dir=true", "GET /a", "PUT /a value=v2"], ["PUT /a value=v1"]],
  ["a value over a directory", ["PUT /d value=v1", "PUT /d value=v1&prevExist=true"], ["PUT /d dir=true"]],
  ["a value below a value", ["PUT /a/b value=v2", "GET /a/b"], ["PUT /a value=v1"]],
  ["directories come with what is in them", ["PUT /a/b/c value=v1", "GET /a", "GET /a/b", "GET /a/b/c"]],
  [
    "everything below",
    ["GET /?recursive=true&sorted=true", "GET /a?recursive=true"],
    ["PUT /a/b/c value=v1", "PUT /d value=v2"],
  ],
  [
    "in order",
    ["GET /?sorted=true", "GET /?recursive=true&sorted=true"],
    ["PUT /b value=v1", "PUT /c/z value=v1", "PUT /c/a value=v1", "PUT /a value=v1"],
  ],
  [
    "a directory is not deleted by itself",
    ["DELETE /d", "DELETE /d?dir=false", "DELETE /d?dir=true"],
    ["PUT /d dir=true"],
  ],
  [
    "a full directory is only deleted with all of it",
    ["DELETE /d?dir=true", "DELETE /d?recursive=true", "GET /d/a"],
    ["PUT /d/a value=v1"],
  ],
  [
    "a value deleted as if it were a directory",
    ["DELETE /a?dir=true", "DELETE /b?recursive=true"],
    ["PUT /a value=v1", "PUT /b value=v1"],
  ],
  ["an empty directory stays", ["DELETE /d/a", "GET /d"], ["PUT /d/a value=v1"]],
  ["hidden nodes", ["GET /", "GET /_hidden", "GET /?recursive=true"], ["PUT /_hidden value=v1", "PUT /a value=v1"]],
  ["hidden directories", ["GET /_dir", "GET /_dir/a", "GET /?recursive=true"], ["PUT /_dir/a value=v1"]],
];

const conditions: readonly Row[] = [
  ["only if it is new", ["PUT /a value=v1&prevExist=false", "PUT /a value=v2&prevExist=false"]],
  ["only if it is there", ["PUT /a value=v1&prevExist=true", "PUT /b value=v2&prevExist=true"], ["PUT /b value=v1"]],
  ["only over this value", ["PUT /a value=v3&prevValue=v2", "PUT /a value=v3&prevValue=v1"], ["PUT /a value=v1"]],
  ["only over this value, of no key", ["PUT /a value=v3&prevValue=v2"]],
  ["only over an empty value", ["PUT /a value=v1&prevValue=", "GET /a"], ["PUT /a value="]],
  ["only over this index", ["PUT /a value=v3&prevIndex=+2", "PUT /a value=v3&prevIndex=+1"], ["PUT /a value=v1"]],
  [
    "only over this index and this value",
    [
      "PUT /a value=v3&prevIndex=+2&prevValue=v2",
      "PUT /a value=v3&prevIndex=+1&prevValue=v2",
      "PUT /a value=v3&prevIndex=+2&prevValue=v1",
    ],
    ["PUT /a value=v1"],
  ],
  [
    "index and presence",
    ["PUT /a value=v3&prevIndex=+1&prevExist=true", "PUT /a value=v3&prevIndex=+1&prevExist=false"],
    ["PUT /a value=v1"],
  ],
  [
    "value and presence",
    ["PUT /a value=v3&prevValue=v1&prevExist=true", "PUT /a value=v3&prevValue=v1&prevExist=false"],
    ["PUT /a value=v1"],
  ],
  [
    "conditions on a directory",
    ["PUT /d value=v1&prevValue=v1", "PUT /d value=v1&prevIndex=+1", "PUT /d value=v1&prevExist=false"],
    ["PUT /d dir=true"],
  ],
  ["conditions in the query", ["PUT /a?prevValue=v2 value=v3", "PUT /a?prevExist=false value=v3"], ["PUT /a value=v1"]],
  ["delete only this value", ["DELETE /a?prevValue=v2", "DELETE /a?prevValue=v1", "GET /a"], ["PUT /a value=v1"]],
  ["delete only this index", ["DELETE /a?prevIndex=+7", "DELETE /a?prevIndex=+1", "GET /a"], ["PUT /a value=v1"]],
  ["delete only this value, of no key", ["DELETE /a?prevValue=v1", "DELETE /a?prevIndex=+1"]],
  [
    "delete a directory by condition",
    ["DELETE /d?prevValue=v1", "DELETE /d?dir=true&prevIndex=+1"],
    ["PUT /d dir=true"],
  ],
];

const nonsense: readonly Row[] = [
  [
    "a time to live that is no number",
    ["PUT /a value=v1&ttl=abc", "PUT /a value=v1&ttl=1.5", "PUT /a value=v1&ttl=-1"],
  ],
  [
    "an index that is no number",
    ["PUT /a value=v1&prevIndex=x", "PUT /a value=v1&prevIndex=-1", "DELETE /a?prevIndex=x"],
  ],
  [
    "presence that is no truth",
    ["PUT /a value=v1&prevExist=maybe", "PUT /a value=v1&prevExist=TRUE", "PUT /a value=v1&prevExist="],
  ],
  ["a condition without a value", ["PUT /a value=v1&prevValue=", "DELETE /a?prevValue="]],
  ["a body that is no form", ["PUT /a value=%zz", "PUT /a %%%=1"]],
  [
    "switches that are neither",
    ["GET /a?recursive=x", "GET /a?sorted=x", "GET /a?quorum=x", "GET /a?wait=x", "GET /a?stream=x", "GET /a?dir=x"],
  ],
  ["waiting for no index", ["GET /a?wait=true&waitIndex=x", "GET /a?waitIndex=x", "GET /a?wait=true&waitIndex=-1"]],
  ["a change that waits", ["PUT /a?wait=true value=v1", "DELETE /a?wait=true"]],
  [
    "a refresh with a value, or of nothing",
    ["PUT /a refresh=true&value=v1", "PUT /a refresh=true", "PUT /a refresh=true&ttl=50"],
  ],
];

const times: readonly Row[] = [
  ["a value that ends", ["PUT /a value=v1&ttl=50", "GET /a"]],
  ["a value that no longer ends", ["PUT /a value=v1&ttl=", "GET /a"], ["PUT /a value=v1&ttl=50"]],
  ["a value that ends after all", ["PUT /a value=v1&ttl=50&prevExist=true", "GET /a"], ["PUT /a value=v1"]],
  ["a directory that ends", ["PUT /d dir=true&ttl=50", "GET /d", "PUT /d/a value=v1", "GET /d?recursive=true"]],
  ["a directory's time is changed", ["PUT /d dir=true&ttl=80&prevExist=true", "GET /d"], ["PUT /d dir=true&ttl=50"]],
  [
    "a value's time by condition",
    ["PUT /a value=v2&ttl=50&prevValue=v1", "PUT /a value=v3&prevIndex=+2"],
    ["PUT /a value=v1"],
  ],
];

const order: readonly Row[] = [
  ["keys in order", ["POST /q value=v1", "POST /q value=v2", "GET /q?recursive=true&sorted=true"]],
  ["keys in order below the root", ["POST / value=v1", "POST /a/b value=v1"]],
  ["keys in order below a value", ["POST /a value=v2"], ["PUT /a value=v1"]],
  ["keys in order that end", ["POST /q value=v1&ttl=50"]],
  ["directories in order", ["POST /q dir=true", "GET /q"]],
];

const waits: readonly Row[] = [
  [
    "what has happened to a key",
    ["GET /a?wait=true&waitIndex=+1", "GET /a?wait=true&waitIndex=+2"],
    ["PUT /a value=v1", "PUT /a value=v2"],
  ],
  [
    "what has happened below",
    ["GET /d?wait=true&recursive=true&waitIndex=+1", "GET /?wait=true&recursive=true&waitIndex=+2"],
    ["PUT /d/a value=v1", "PUT /d/b value=v2"],
  ],
  [
    "a deletion that has happened",
    ["GET /a?wait=true&waitIndex=+2", "GET /d?wait=true&recursive=true&waitIndex=+2"],
    ["PUT /a value=v1", "DELETE /a", "PUT /d/a value=v1", "DELETE /d?recursive=true"],
  ],
  [
    "a change by condition that has happened",
    ["GET /a?wait=true&waitIndex=+2", "GET /a?wait=true&waitIndex=+3"],
    ["PUT /a value=v1", "PUT /a value=v2&prevValue=v1", "DELETE /a?prevValue=v2"],
  ],
  [
    "a beginning that has happened",
    ["GET /a?wait=true&waitIndex=+1", "GET /q?wait=true&recursive=true&waitIndex=+2"],
    ["PUT /a value=v1&prevExist=false", "PUT /q/a value=v1"],
  ],
];

const casesOf = (rows: readonly Row[]): readonly Case[] =>
  rows.map(([name, lines, before = []]) => ({
    name,
    v2: true,
    setup: before.map(ask),
    steps: lines.map(ask),
  }));

const page = (path: string, method = "GET"): Step => ({
  kind: "http",
  method,
  path,
  body: "",
  shown: ["content-type"],
});

export const v2Keys: Group = {
  name: "v2-keys",
  ...confined,
  cases: [
    ...casesOf(keys),
    ...casesOf(directories),
    ...casesOf(conditions),
    ...casesOf(nonsense),
    ...casesOf(times),
    ...casesOf(order),
    ...casesOf(waits),
    ...["/v2/members", "/v2/members/leader", "/v2/machines", "/v2/stats/self"].map((path) => ({
      name: path,
      steps: [page(path)],
    })),
  ],
};
