// Limits the number of protobuf fields in a request. A field takes two bytes on the wire but an object or a string once
// decoded, so the size limit alone lets one request allocate a million objects, before its sender is authenticated.
import { ServerError } from "nice-grpc-common";
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import { messageShapes, methodShapes } from "../../../proto/gen/descriptors.ts";
import { definitionsOf, type ServiceDefinition } from "../../transport/grpc/grpc-method.ts";
import { type WireStatus, wireStatusOfRequest } from "./errors.ts";

/** Apart from Txn, no valid request has more than a few dozen fields. */
const maxRequestFields = 4096;
/** Allows about 32,000 puts in nested txns. */
const minTxnFields = 128 * 1024;
/** A txn has three lists, and an operation has at most 15 fields. */
const fieldsPerTxnOperation = 64;
/** Fields nested deeper than this are not counted, because the decoder rejects them. */
const maxDepth = 300;

/** For each field number, the layout of a nested message, or `packed` for a repeated scalar. */
type Layout = Map<number, Layout | "packed">;

const layouts = new Map<string, Layout>();

function layoutOf(type: string): Layout {
  const known = layouts.get(type);
  if (known !== undefined) return known;
  const layout: Layout = new Map();
  layouts.set(type, layout);
  for (const field of messageShapes[type] ?? []) {
    if (field.type in messageShapes) layout.set(field.number, layoutOf(field.type));
    else if (field.isRepeated && field.type !== "string" && field.type !== "bytes") layout.set(field.number, "packed");
  }
  return layout;
}

/** Returns a copy of `definition` whose decoders reject requests with too many fields as INVALID_ARGUMENT. */
export function withFieldLimits(definition: ServiceDefinition, maxTxnOps: number): ServiceDefinition {
  const limited = definitionsOf(definition).map(([key, method]) => {
    const layout = layoutOf(methodShapes[method.path]?.request ?? "");
    const [maxFields, status]: [number, WireStatus] =
      method.path === "/etcdserverpb.KV/Txn"
        ? [Math.max(minTxnFields, fieldsPerTxnOperation * maxTxnOps), wireStatusOfRequest("too-many-operations")]
        : [maxRequestFields, wireStatusOfRequest("too-many-fields")];
    const requestDeserialize = (bytes: Uint8Array): unknown => {
      if (bytes.length > maxFields && subtractFields(new WireReader(bytes), layout, maxFields, 0) < 0)
        throw new ServerError(...status);
      return method.requestDeserialize(bytes);
    };
    return [key, { ...method, requestDeserialize }];
  });
  return Object.fromEntries(limited);
}

/** Returns `remaining` minus the number of fields in the message. Stops as soon as the result is negative. */
function subtractFields(reader: WireReader, layout: Layout, remaining: number, depth: number): number {
  let left = remaining;
  while (reader.hasMore && --left >= 0) {
    const tag = reader.readTag();
    const nested = (tag & 7) === 2 && depth < maxDepth ? layout.get(tag >>> 3) : undefined;
    if (nested === undefined) {
      reader.skip(tag);
      continue;
    }
    const outerEnd = reader.enter();
    left =
      nested === "packed" ? left - (reader.end - reader.position) : subtractFields(reader, nested, left, depth + 1);
    reader.leave(outerEnd);
  }
  return left;
}
