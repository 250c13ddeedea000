// The demo service's only method, which takes and returns a string.
import type { MethodDefinition } from "@grpc/grpc-js";

const serialize = (text: string): Buffer => Buffer.from(text);
const deserialize = (bytes: Buffer): string => bytes.toString();

export const greet: MethodDefinition<string, string> = {
  path: "/demo.Greeter/Greet",
  requestStream: false,
  responseStream: false,
  requestSerialize: serialize,
  requestDeserialize: deserialize,
  responseSerialize: serialize,
  responseDeserialize: deserialize,
};
