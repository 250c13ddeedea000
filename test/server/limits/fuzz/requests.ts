// Requests for the cost fuzzer. A plan is a few numbers that expand into a request of up to the size limit, so that a
// mutation changes the request's structure rather than single bytes.
import { gzipSync } from "node:zlib";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { type FieldShape, messageShapes, methodShapes } from "../../../../proto/gen/descriptors.ts";
import { methodAt } from "../../../../server/services/gateway/gateway-paths.ts";
import { frame } from "../raw-grpc.ts";

const carriers = ["grpc", "grpc-gzip", "grpc-stream", "gateway", "gateway-text", "v2", "headers"] as const;
const counts = [1, 2, 8, 30, 42, 64, 127, 1000, 4000, 30_000, 120_000, 1_000_000];
const lengths = [0, 1, 8, 72, 1000, 4000, 17_000, 100_000, 1_400_000, 2_000_000];
const fillers = [
  "a",
  "\0",
  "\xff",
  "9",
  "/",
  "a/",
  "../",
  "%41",
  "+",
  "&",
  "a=b&",
  "\\u0041",
  "[",
  '{"a":',
  "{}",
  "[],",
  " ",
];
const maxRequestBytes = 2 * 1024 * 1024 - 16;

export interface Plan {
  readonly carrier: (typeof carriers)[number];
  readonly path: string;
  /** From the request message inwards: which of the message's fields to repeat, and how often. */
  readonly levels: readonly { readonly choice: number; readonly count: number }[];
  /** Content of the innermost fields. */
  readonly filler: string;
  readonly length: number;
  readonly hasToken: boolean;
}

export interface FuzzRequest {
  readonly path: string;
  readonly headers: { readonly [name: string]: string };
  readonly body: Buffer;
}

const pick = <T>(random: SeededRandom, items: readonly T[]): T => items[random.below(items.length)]!;
const randomLevel = (random: SeededRandom) => ({ choice: random.below(60), count: pick(random, counts) });

/** Methods that anonymous clients reach the most code of are drawn more often. */
const paths = Object.keys(methodShapes).flatMap((path) =>
  Array<string>(/\/(Txn|Watch|Authenticate|Lock|Campaign)$/.test(path) ? 8 : 1).fill(path),
);

const gatewayPaths = new Map(
  "kv/range kv/put kv/txn watch lease/keepalive auth/authenticate cluster/member/add lock/lock election/campaign"
    .split(" ")
    .map((name) => [methodAt(`/v3/${name}`)!, `/v3/${name}`]),
);

/** Txns just below the field limit, which random plans rarely reach: nested puts, and a list of comparisons. */
export const initialPlans: readonly Plan[] = [
  [
    [1, 32],
    [3, 1],
    [1, 32],
    [3, 1],
    [1, 40],
    [1, 1],
  ],
  [[0, 64_000]],
].map((levels) => ({
  carrier: "grpc",
  path: "/etcdserverpb.KV/Txn",
  levels: levels.map(([choice, count]) => ({ choice: choice!, count: count! })),
  filler: "a",
  length: 8,
  hasToken: false,
}));

export function randomPlan(random: SeededRandom): Plan {
  return {
    carrier: pick(random, carriers),
    path: pick(random, paths),
    levels: Array.from({ length: 1 + random.below(7) }, () => randomLevel(random)),
    filler: pick(random, fillers),
    length: pick(random, lengths),
    hasToken: random.below(4) === 0,
  };
}

/** Changes one property, or one level. The carrier stays. */
export function mutate(random: SeededRandom, plan: Plan): Plan {
  const key = pick(random, ["path", "filler", "length", "hasToken", "levels", "levels", "levels"] as const);
  if (key !== "levels") return { ...plan, [key]: randomPlan(random)[key] };
  const levels = [...plan.levels];
  const at = random.below(levels.length);
  const { choice, count } = levels[at]!;
  const scaled = { choice, count: Math.ceil(count * (0.5 + random.next())) };
  levels.splice(
    at,
    random.below(4) === 0 ? 0 : 1,
    pick(random, [scaled, { ...randomLevel(random), choice }, randomLevel(random)]),
  );
  return { ...plan, levels };
}

const fill = (filler: string, length: number): string =>
  filler.repeat(Math.ceil(length / filler.length)).slice(0, length);

/** How a message is written. Strings hold one byte per character. */
interface Encoding {
  scalar(shape: FieldShape, content: string): string;
  message(shape: FieldShape, items: readonly string[]): string;
}

const varint = (value: number): string =>
  value < 128 ? String.fromCharCode(value) : String.fromCharCode((value & 127) | 128) + varint(value >>> 7);

const isText = ({ type }: FieldShape): boolean => type === "bytes" || type === "string";

const protobuf: Encoding = {
  scalar: (shape, content) => (isText(shape) || shape.isRepeated ? content : "\x01"),
  message: (shape, items) => {
    const isDelimited = isText(shape) || shape.isRepeated || shape.type in messageShapes;
    if (!isDelimited) return items.map((item) => String.fromCharCode(shape.number * 8) + item).join("");
    return items.map((item) => varint(shape.number * 8 + 2) + varint(item.length) + item).join("");
  },
};

const json: Encoding = {
  scalar: (shape, content) => (isText(shape) ? `"${content}"` : content || "0"),
  message: ({ name, isRepeated }, items) =>
    isRepeated ? `{"${name}":[${items.join()}]}` : `{${items.map((item) => `"${name}":${item}`).join()}}`,
};

function encode(plan: Plan, encoding: Encoding, type: string): string {
  let bytesLeft = maxRequestBytes;
  let serial = 0;
  const filled = fill(plan.filler, plan.length);
  const build = (messageType: string, depth: number): string => {
    const shapes = messageShapes[messageType] ?? [];
    if (shapes.length === 0 || depth > 200) return encoding === json ? "{}" : "";
    // Beyond the plan, the first field is set once, which is the key in most messages.
    const { choice, count } = plan.levels[depth] ?? { choice: 0, count: 1 };
    const shape = shapes[choice % shapes.length]!;
    const items: string[] = [];
    while (items.length < count && bytesLeft > 0) {
      bytesLeft -= encoding === json ? shape.name.length + 6 : 3;
      if (shape.type in messageShapes) items.push(build(shape.type, depth + 1));
      else {
        // Distinct keys with a common prefix are the most expensive to sort.
        const content = plan.length === 0 ? "" : filled.slice(0, bytesLeft + 64) + ((serial++ * 7919) % 1_000_003);
        items.push(encoding.scalar(shape, content));
        bytesLeft -= items.at(-1)!.length;
      }
    }
    return encoding.message(shape, items);
  };
  return build(type, 0);
}

export function requestOf(plan: Plan): FuzzRequest {
  const { carrier, filler, length } = plan;
  const { choice, count } = plan.levels[0]!;
  const token = plan.hasToken ? { authorization: "invalid.1" } : {};
  const grpc = { "content-type": "application/grpc", ...token };
  const method = carrier.startsWith("gateway") && !gatewayPaths.has(plan.path) ? "/etcdserverpb.KV/Txn" : plan.path;
  const message = (encoding: Encoding, path = method): Buffer =>
    Buffer.from(encode(plan, encoding, methodShapes[path]!.request), "latin1");
  const printable = fill(filler.replace(/[^!-~]/g, "%20"), Math.min(length, 30_000));
  switch (carrier) {
    case "grpc":
      return { path: method, headers: grpc, body: frame(message(protobuf)) };
    case "grpc-gzip":
      return {
        path: method,
        headers: { ...grpc, "grpc-encoding": "gzip" },
        body: frame(gzipSync(message(protobuf))).fill(1, 0, 1),
      };
    case "grpc-stream": {
      // Each message of a stream is a request of its own; a few of them show the cost of one.
      const path = choice % 2 === 0 ? "/etcdserverpb.Watch/Watch" : "/etcdserverpb.Lease/LeaseKeepAlive";
      const framed = frame(message(protobuf, path));
      const times = Math.max(1, Math.min(count, 10, Math.floor(maxRequestBytes / framed.length)));
      return { path, headers: grpc, body: Buffer.alloc(framed.length * times, framed) };
    }
    case "gateway":
      return { path: gatewayPaths.get(method)!, headers: token, body: message(json) };
    case "gateway-text": {
      const text = ["", '{"x":', '{"x":[', '{"key":"', '{"name":"', '{"lease":'][choice % 6] + fill(filler, length);
      return {
        path: gatewayPaths.get(method)!,
        headers: token,
        body: Buffer.from(text + ["", "}", '"}', "0]}"][count % 4], "latin1"),
      };
    }
    case "v2": {
      const headers = { "content-type": "application/x-www-form-urlencoded", ...token };
      const body = Buffer.from(["", "value=", "prevValue=", "ttl="][choice % 4] + fill(filler, 2 * length), "latin1");
      return { path: `/v2/keys/${count % 2 === 0 ? "a" : printable}`, headers, body };
    }
    case "headers": {
      const name = ["authorization", "token", "grpc-timeout", "x-bin", "origin", "content-type"][choice % 6]!;
      const path = [method, "/v2/keys/a", "/health", "/version", "/metrics", `/${printable}`, `/events/a?${printable}`][
        count % 7
      ]!;
      const headers = {
        ...(path === method ? grpc : { ":method": "GET" }),
        [name]: (plan.hasToken ? "Basic " : "") + printable,
      };
      return { path, headers, body: path === method ? frame(Buffer.of()) : Buffer.of() };
    }
  }
}
