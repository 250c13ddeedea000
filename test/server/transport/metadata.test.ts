// Request metadata carries the auth token, so a request must never get the metadata of a different one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { metadataOf } from "../../../server/transport/grpc/metadata.ts";
import { HeaderField } from "../../../server/transport/hpack/header-field.ts";

const timeout = (value: string): HeaderField => new HeaderField("grpc-timeout", value);
const alice = new HeaderField("token", "alice");
const bob = new HeaderField("token", "bob");

test("the metadata of a request is its own headers, without those that the transport consumes", () => {
  const requests = [[], [alice], [bob], [timeout("1S")], [alice, bob], [timeout("1S"), bob], [alice, timeout("1S")]];
  const tokens = [undefined, "alice", "bob", undefined, "alice, bob", "bob", "alice"];
  for (const [index, fields] of requests.entries()) {
    assert.deepEqual([...(metadataOf(fields) as Map<string, string>)], tokens[index] ? [["token", tokens[index]]] : []);
  }
});
