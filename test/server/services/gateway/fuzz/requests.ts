// Generates seeded HTTP requests from the protobuf descriptors, and corrupts most of them.

import type { SeededRandom } from "../../../../../lib/seeded-random.ts";
import { enumShapes, type FieldShape, messageShapes, methodShapes } from "../../../../../proto/gen/descriptors.ts";
import { gatewayMethods } from "../../../../../server/services/gateway/gateway-paths.ts";

export interface FuzzRequest {
  readonly method: string;
  readonly path: string;
  readonly body: Buffer;
  readonly headers: { readonly [name: string]: string };
}

const numbers = [
  "0",
  "1",
  "-1",
  "7",
  '"12"',
  "1e2",
  "1.5",
  '"9223372036854775807"',
  "18446744073709551615",
  "1e400",
  '"0x1"',
];
const texts = ["YQ==", "AA==", "_-8", "", "YQ", "/w==", "Y", "a\\u0000b", "\\ud800", "root", "http://127.0.0.1:1"];
const splinters = [
  "{",
  "}",
  "[",
  "]",
  ",",
  ":",
  '"',
  "\\",
  "null",
  "true",
  "1e",
  "-",
  "\\u12",
  " ",
  "\n",
  "\x00",
  "\xff",
  '{"a":',
  "[[[[[[[[",
];

const methods = ["POST", "POST", "POST", "POST", "POST", "POST", "POST", "GET", "PUT", "DELETE", "OPTIONS", "HEAD"];
/** Skipped, because enabling auth, raising an alarm or adding a member would block all later requests. */
const spared = new Set(["auth/enable", "maintenance/alarm", "cluster/member/add"]);
const paths = Object.keys(gatewayMethods).filter((path) => !spared.has(path));

const pick = <T>(random: SeededRandom, items: readonly T[]): T => items[random.below(items.length)]!;

function fieldValue(random: SeededRandom, { type }: FieldShape, depth: number): string {
  if (random.below(20) === 0) return pick(random, ["null", "{}", "[]", "true", '"x"', "3"]);
  if (type in messageShapes) return messageOf(random, type, depth + 1);
  const names = enumShapes[type];
  if (names !== undefined)
    return random.below(3) === 0 ? pick(random, numbers) : `"${pick(random, Object.keys(names))}"`;
  if (type === "bool") return pick(random, ["true", "false"]);
  return type === "bytes" || type === "string" ? `"${pick(random, texts)}"` : pick(random, numbers);
}

function messageOf(random: SeededRandom, type: string, depth: number): string {
  const fields = messageShapes[type]!.filter(() => random.below(depth > 4 ? 8 : 2) === 0);
  const members = fields.map((field) => {
    const values = Array.from({ length: field.isRepeated === true ? random.below(4) : 1 }, () =>
      fieldValue(random, field, depth),
    );
    const name = random.below(2) === 0 ? field.name : field.jsonName;
    return `"${name}":${field.isRepeated === true ? `[${values.join()}]` : values[0]}`;
  });
  return `{${members.join()}}`;
}

/** Corrupts the text at random. */
function broken(random: SeededRandom, text: string): string {
  let result = text;
  for (let times = random.below(4); times > 0; times--) {
    const at = random.below(result.length + 1);
    const end = Math.min(result.length, at + random.below(8));
    const between = pick(random, ["", result.slice(at, end).repeat(random.below(40)), pick(random, splinters)]);
    result = result.slice(0, at) + between + result.slice(end);
  }
  return result;
}

export function createRequest(random: SeededRandom): FuzzRequest {
  const headers = random.below(20) === 0 ? { authorization: pick(random, ["x", "Bearer ", "\xe9", "a.1"]) } : {};
  if (random.below(20) === 0) {
    const query = broken(random, pick(random, ["prefix=a", "key=a&revision=1", "prefix=%ff&revision=0", "revision=3"]));
    const path = `/events?${encodeURI(query).replaceAll("#", "")}`;
    return {
      method: "GET",
      path,
      body: Buffer.alloc(0),
      headers: { ...headers, "last-event-id": pick(random, ["", "1", "x"]) },
    };
  }
  const name = pick(random, paths);
  const path = `/${pick(random, ["v3", "v3", "v3", "v3beta"])}/${random.below(20) === 0 ? broken(random, name) : name}`;
  const type = methodShapes[gatewayMethods[name]!]!.request;
  const json = Array.from({ length: 1 + random.below(5) === 5 ? 3 : 1 }, () => messageOf(random, type, 0)).join(" ");
  const body = Buffer.from(random.below(3) === 0 ? json : broken(random, json), "latin1");
  return { method: pick(random, methods), path: path.replace(/[^!-~]/g, "%20"), body, headers };
}
