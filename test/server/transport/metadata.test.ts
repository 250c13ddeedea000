// Request metadata carries the auth token, so a request must never get the metadata of a different one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestMetadataCache } from "../../../server/transport/grpc/metadata.ts";
import { HeaderField } from "../../../server/transport/hpack/header-field.ts";

const timeout = (value: string): HeaderField => new HeaderField("grpc-timeout", value);
const alice = new HeaderField("token", "alice");
const bob = new HeaderField("token", "bob");

test("requests that differ only in their deadline share metadata", () => {
  const cache = new RequestMetadataCache();
  assert.equal(cache.of([timeout("5S"), alice]), cache.of([timeout("4S"), alice]));
});

test("every request gets its own token, whichever request preceded it", () => {
  const requests = [[], [alice], [bob], [timeout("1S")], [alice, bob], [timeout("1S"), bob], [alice, timeout("1S")]];
  const tokens = [undefined, "alice", "bob", undefined, "alice, bob", "bob", "alice"];
  for (const before of requests) {
    for (const [index, fields] of requests.entries()) {
      const cache = new RequestMetadataCache();
      cache.of(before);
      assert.equal(cache.of(fields).get("token"), tokens[index]);
    }
  }
});

test("large metadata is not retained", () => {
  const cache = new RequestMetadataCache();
  const fields = [new HeaderField("token", "x".repeat(5000))];
  assert.notEqual(cache.of(fields), cache.of(fields));
});
