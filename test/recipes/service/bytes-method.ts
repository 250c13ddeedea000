// A unary gRPC method without a schema, for grpc-js and nice-grpc.
const serialize = (bytes: Uint8Array): Buffer => Buffer.from(bytes);

export const call = {
  path: "/test.Bytes/Call",
  requestStream: false,
  responseStream: false,
  requestSerialize: serialize,
  requestDeserialize: serialize,
  responseSerialize: serialize,
  responseDeserialize: serialize,
  options: {},
} as const;
