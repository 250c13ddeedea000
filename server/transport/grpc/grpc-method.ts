// Converts a service definition and its implementation into one GrpcMethod per RPC.

import type { CallContext } from "../call-context.ts";
import { EncodedMessage } from "./encoded-message.ts";

// biome-ignore lint/suspicious/noExplicitAny: messages of any type pass through here; the definition pairs them up
type Any = any;

/** A method with its own codec. */
export interface MethodDefinition<Request = Any, Response = Any> {
  readonly path: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  /** A view of `bytes` retains the whole socket read (up to 64 KiB), so copy data that is kept for long. */
  readonly requestDeserialize: (bytes: Uint8Array) => Request;
  /** Returns the memory that a decoded request uses in addition to its wire size. */
  readonly requestDecodedBytes?: (request: Request) => number;
  /** Not called for an EncodedMessage, so it is absent if every response is one. */
  readonly responseSerialize?: (response: Response) => Uint8Array;
}

type MethodDefinitions = { readonly [key: string]: MethodDefinition };

/** A service definition that ts-proto generated, or methods with their own codecs. */
export type ServiceDefinition = { readonly fullName: string; readonly methods: object } | MethodDefinitions;

/** The handlers of a service. A generated response may omit fields, and a unary handler may return synchronously. */
export type ServiceImplementation<Service> = Service extends { readonly methods: infer Methods }
  ? { [Key in keyof Methods]: Handler<Methods[Key]> }
  : { [Key in keyof Service]: Handler<Service[Key]> };

type Handler<Method, Request = RequestOf<Method>, Response = ResponseOf<Method>> = (
  request: Method extends { readonly requestStream: true } ? AsyncIterable<Request> : Request,
  context: CallContext,
) => Method extends { readonly responseStream: true } ? AsyncIterable<Response> : Response | Promise<Response>;

type RequestOf<Method> = Method extends
  | { readonly requestType: { decode(bytes: Uint8Array): infer Request } }
  | { readonly requestDeserialize: (bytes: Uint8Array) => infer Request }
  ? Request
  : never;

type ResponseOf<Method> = Method extends
  | { readonly responseType: { fromPartial(response: infer Response): unknown } }
  | { readonly responseSerialize: (response: infer Response) => Uint8Array }
  ? Response
  : EncodedMessage;

/** The values of the `grpc_type` metric label. */
export type GrpcCallKind = "unary" | "client_stream" | "server_stream" | "bidi_stream";

export interface GrpcMethod {
  /** The full method name, `/package.Service/Method`. */
  readonly path: string;
  readonly service: string;
  readonly name: string;
  readonly kind: GrpcCallKind;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  readonly decode: (bytes: Buffer, start: number, end: number) => Any;
  readonly decodedBytes: ((request: Any) => number) | undefined;
  readonly serialize: (response: Any) => EncodedMessage;
  /** The service's handler. Takes a request or request stream; returns a response, a promise or a response stream. */
  readonly handler: (request: Any, context: Any) => Any;
}

const kinds: readonly GrpcCallKind[] = ["unary", "server_stream", "client_stream", "bidi_stream"];

export function methodsOf(definition: ServiceDefinition, implementation: object): GrpcMethod[] {
  return definitionsOf(definition).map(([key, method]) => {
    const { path, requestStream, responseStream, requestDeserialize, responseSerialize } = method;
    const handler = (implementation as { readonly [key: string]: unknown })[key];
    if (typeof handler !== "function")
      throw new TypeError(`missing implementation of ${path}: ${key} is not a function`);
    const slash = path.lastIndexOf("/");
    return {
      path,
      service: path.slice(1, slash),
      name: path.slice(slash + 1),
      kind: kinds[(requestStream ? 2 : 0) + (responseStream ? 1 : 0)]!,
      requestStream,
      responseStream,
      decode: (bytes, start, end) => requestDeserialize(bytes.subarray(start, end)),
      decodedBytes: method.requestDecodedBytes,
      serialize: (response) =>
        response instanceof EncodedMessage ? response : new EncodedMessage([responseSerialize!(response)]),
      handler: handler.bind(implementation) as GrpcMethod["handler"],
    };
  });
}

/** Returns the methods of a service of either format, each with the name of its handler. */
export function definitionsOf(definition: ServiceDefinition): [key: string, method: MethodDefinition][] {
  if (typeof definition.fullName !== "string") return Object.entries(definition as MethodDefinitions);
  return Object.entries<Any>(definition.methods).map(([key, { name, requestType, responseType, ...streams }]) => [
    key,
    {
      ...streams,
      path: `/${definition.fullName}/${name}`,
      requestDeserialize: (bytes) => requestType.decode(bytes),
      responseSerialize: (response) => responseType.encode(responseType.fromPartial(response)).finish(),
    },
  ]);
}
