// The gRPC interface of the stock service. It uses JSON to avoid a build step; real services generate this from a
// .proto file.
const serialize = (message: object): Buffer => Buffer.from(JSON.stringify(message));
const deserialize = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

export const stockApi = {
  getSold: {
    path: "/shop.Stock/GetSold",
    requestStream: false,
    responseStream: false,
    requestSerialize: (request: { article: string }) => serialize(request),
    requestDeserialize: (bytes: Uint8Array): { article: string } => deserialize(bytes),
    responseSerialize: (response: { sold: number }) => serialize(response),
    responseDeserialize: (bytes: Uint8Array): { sold: number } => deserialize(bytes),
    // Allows callers to retry on another instance, as the same option in a .proto file does.
    options: { idempotencyLevel: "NO_SIDE_EFFECTS" },
  },
} as const;
