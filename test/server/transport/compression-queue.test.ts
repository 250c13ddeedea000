// The server-wide queue of messages that wait for decompression.
import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { CompressionQueue } from "../../../server/transport/grpc/message-compression.ts";

const message = gzipSync("message");

const decompress = (queue: CompressionQueue, connection: object, take = () => message): Promise<unknown> =>
  new Promise((resolve) => queue.decompress(connection, take, 1024, resolve));

test("the messages of ended calls are skipped without recursion", async () => {
  const queue = new CompressionQueue();
  const connection = {};
  const depths = new Set<number>();
  const takeNothing = (): undefined => void depths.add(new Error().stack!.split("\n").length);
  void decompress(queue, connection);
  for (let count = 0; count < 100; count++) queue.decompress(connection, takeNothing, 1024, () => assert.fail());
  assert.equal(String(await decompress(queue, connection)), "message");
  assert.equal(depths.size, 1);
});

test("connections take turns", async () => {
  const queue = new CompressionQueue();
  const [busy, other] = [{}, {}];
  let doneCount = 0;
  const backlog = Array.from({ length: 100 }, () => decompress(queue, busy).then(() => doneCount++));
  await decompress(queue, other);
  assert.equal(doneCount, 2);
  await Promise.all(backlog);
});
