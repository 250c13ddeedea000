// Converts a service definition and its implementation into one GrpcMethod per RPC. Accepts the three definition
// formats that nice-grpc accepts (ts-proto, grpc-js and its own), optionally extended with FastMethodHooks.

import type { CompatServiceDefinition, ServiceImplementation } from "nice-grpc";
import type { CallContext } from "nice-grpc-common";
import { EncodedMessage } from "./encoded-message.ts";

/**
 * Optional hooks on a method definition that avoid copying. A nice-grpc server ignores them, so `requestDeserialize`
 * and `responseSerialize` must produce the same results.
 */
export interface FastMethodHooks<Request, Response> {
  /**
   * Decodes a request from `bytes[start..end)`. The buffer is never overwritten, but any view of it retains the whole
   * socket read (up to 64 KiB), so copy data that is kept for long.
   */
  readonly requestDecode?: (bytes: Buffer, start: number, end: number) => Request;
  /** Returns the memory that a decoded request uses in addition to its wire size. */
  readonly requestDecodedBytes?: (request: Request) => number;
  /** Returns the encoded size of a response, or a close upper bound. */
  readonly responseSizeBytes?: (response: Response) => number;
  /** Encodes a response into `target` at `start` and returns the end offset. Requires `responseSizeBytes`. */
  readonly responseEncodeInto?: (response: Response, target: Buffer, start: number) => number;
}

/** The values of the `grpc_type` metric label. */
export type GrpcCallKind = "unary" | "client_stream" | "server_stream" | "bidi_stream";

// biome-ignore lint/suspicious/noExplicitAny: messages of any type pass through here; the definition pairs them up
type Any = any;

export interface GrpcMethod {
  /** The full method name, `/package.Service/Method`. */
  readonly path: string;
  readonly service: string;
  readonly name: string;
  readonly kind: GrpcCallKind;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  readonly options: { idempotencyLevel?: "IDEMPOTENT" | "NO_SIDE_EFFECTS" };
  readonly decode: (bytes: Buffer, start: number, end: number) => Any;
  readonly decodedBytes: ((request: Any) => number) | undefined;
  readonly serialize: (response: Any) => Uint8Array | EncodedMessage;
  /** `sizeBytes` and `encodeInto` are either both defined or both undefined. */
  readonly sizeBytes: ((response: Any) => number) | undefined;
  readonly encodeInto: ((response: Any, target: Buffer, start: number) => number) | undefined;
  /** The service's handler. Takes a request or request stream; returns a response, a promise or a response stream. */
  readonly handler: (request: Any, context: Any) => Any;
}

/** Like nice-grpc's ServiceImplementation, but unary methods may also return synchronously. */
export type GrpcImplementation<Service extends CompatServiceDefinition> = {
  [Method in keyof ServiceImplementation<Service>]: ServiceImplementation<Service>[Method] extends (
    request: infer Request,
    context: CallContext,
  ) => Promise<infer Response>
    ? (request: Request, context: CallContext) => Response | Promise<Response>
    : ServiceImplementation<Service>[Method];
};

export function methodsOf(definition: CompatServiceDefinition, implementation: object): GrpcMethod[] {
  const handlers = implementation as { readonly [key: string]: unknown };
  const isTsProto = "fullName" in definition && "methods" in definition;
  const entries: [string, Any][] = Object.entries(isTsProto ? (definition.methods as object) : definition);
  return entries.map(([key, method]) => {
    const handler = handlers[key];
    const path: string = isTsProto ? `/${definition.fullName}/${method.name}` : method.path;
    if (typeof handler !== "function")
      throw new TypeError(`missing implementation of ${path}: ${key} is not a function`);
    return {
      ...describe(path, method),
      ...(isTsProto ? tsProtoCodec(method) : serializerCodec(method)),
      decodedBytes: method.requestDecodedBytes,
      sizeBytes: method.responseEncodeInto === undefined ? undefined : method.responseSizeBytes,
      encodeInto: method.responseSizeBytes === undefined ? undefined : method.responseEncodeInto,
      handler: handler.bind(implementation) as GrpcMethod["handler"],
    };
  });
}

/** Inspects the request in `bytes[start..end)`. Throws a ServerError to reject it with that status. */
export type RequestCheck = (bytes: Uint8Array, start: number, end: number) => void;

/** Returns a copy of `definition` in which each method runs `checkFor(path)` on a request before decoding it. */
export function withRequestCheck(
  definition: CompatServiceDefinition,
  checkFor: (path: string) => RequestCheck,
): CompatServiceDefinition {
  const checked =
    (check: RequestCheck, decode: Any) =>
    (bytes: Uint8Array, start = 0, end = bytes.length): unknown => {
      check(bytes, start, end);
      return decode(bytes, start, end);
    };
  const mapMethods = (methods: Any, change: (method: Any) => object): Any =>
    Object.fromEntries(Object.entries<Any>(methods).map(([key, method]) => [key, { ...method, ...change(method) }]));
  if ("fullName" in definition && "methods" in definition) {
    const methods = mapMethods(definition.methods, ({ name, requestType }) => {
      const decode = checked(checkFor(`/${definition.fullName}/${name}`), (bytes: Buffer) => requestType.decode(bytes));
      return { requestType: { ...requestType, decode } };
    });
    return { ...definition, methods };
  }
  return mapMethods(definition, ({ path, requestDeserialize, requestDecode }) => ({
    requestDeserialize: checked(checkFor(path), (bytes: Buffer) => requestDeserialize(bytes)),
    requestDecode: requestDecode && checked(checkFor(path), requestDecode),
  }));
}

function describe(path: string, method: Any) {
  const slash = path.lastIndexOf("/");
  const kinds: readonly GrpcCallKind[] = ["unary", "server_stream", "client_stream", "bidi_stream"];
  return {
    path,
    service: path.slice(1, slash),
    name: path.slice(slash + 1),
    kind: kinds[(method.requestStream ? 2 : 0) + (method.responseStream ? 1 : 0)]!,
    requestStream: method.requestStream as boolean,
    responseStream: method.responseStream as boolean,
    options: method.options ?? {},
  };
}

type Codec = Pick<GrpcMethod, "decode" | "serialize">;

/** Codec for ts-proto generic definitions. As in nice-grpc, partial responses are completed with `fromPartial`. */
function tsProtoCodec({ requestType, responseType }: Any): Codec {
  const complete = responseType.fromPartial;
  return {
    decode: (bytes, start, end) => requestType.decode(bytes.subarray(start, end)),
    serialize: (response) => {
      if (response instanceof EncodedMessage) return response;
      return responseType.encode(complete === undefined ? response : complete(response)).finish();
    },
  };
}

/** Codec for grpc-js and native nice-grpc definitions. */
function serializerCodec(method: Any): Codec {
  return {
    decode: method.requestDecode ?? ((bytes, start, end) => method.requestDeserialize(bytes.subarray(start, end))),
    serialize: (response) => (response instanceof EncodedMessage ? response : method.responseSerialize(response)),
  };
}
