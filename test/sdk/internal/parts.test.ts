// Unit tests of the SDK's helpers.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Heap } from "../../../lib/collections/heap.ts";
import { backoffMs } from "../../../lib/time/backoff.ts";
import {
  type CallKind,
  isTransient,
  isUnprocessed,
  outcomeOf,
  toClientError,
} from "../../../sdk/call/server-errors.ts";
import { parseAddress } from "../../../sdk/connection/address.ts";
import { userAgent } from "../../../sdk/connection/connection-options.ts";
import { CallFailure, grpcStatus, type Progress } from "../../../sdk/connection/grpc-status.ts";
import { toMs } from "../../../sdk/duration.ts";
import { InvalidArgumentError } from "../../../sdk/errors.ts";
import { jsonCodec } from "../../../sdk/keys/codec.ts";
import { keyAfter, keyIdentity, prefixEnd, toWireRange } from "../../../sdk/keys/keys.ts";
import { nextDueMs } from "../../../sdk/lease/keep-alive.ts";
import { ttlSeconds } from "../../../sdk/lease/lease.ts";
import { RetryBudget } from "../../../sdk/retry.ts";
import { repositoryRoot } from "../../support/paths.ts";

const none = new Uint8Array(0);

test("durations are milliseconds or strings with a unit", () => {
  assert.deepEqual([toMs(250, "x"), toMs("250ms", "x"), toMs("1.5s", "x"), toMs("2m", "x")], [250, 250, 1500, 120_000]);
  assert.deepEqual([toMs("1h", "x"), toMs("1d", "x"), toMs(0, "x")], [3_600_000, 86_400_000, 0]);
  for (const wrong of [-1, Number.NaN, "15", "s", "-3s", "1 s", ""]) {
    assert.throws(
      () => toMs(wrong as "1s", "ttl"),
      (error) => error instanceof InvalidArgumentError && /^invalid ttl:/.test(error.message),
    );
  }
  assert.deepEqual([ttlSeconds("1ms"), ttlSeconds("1s"), ttlSeconds("1001ms")], [1, 1, 2]);
});

test("endpoints are parsed and normalized, and invalid ones are rejected", () => {
  const read = (text: string) => {
    const { url, isTls, authority, target } = parseAddress(text);
    return [url, isTls, authority, target];
  };
  assert.deepEqual(read("10.0.0.1:4001"), [
    "http://10.0.0.1:4001",
    false,
    "10.0.0.1:4001",
    { host: "10.0.0.1", port: 4001 },
  ]);
  assert.deepEqual(read("http://a"), ["http://a:2379", false, "a:2379", { host: "a", port: 2379 }]);
  assert.deepEqual(read("http://a:80/"), ["http://a:80", false, "a:80", { host: "a", port: 80 }]);
  assert.deepEqual(read("https://a:443"), ["https://a:443", true, "a:443", { host: "a", port: 443 }]);
  assert.deepEqual(read("http://[::1]:2379"), ["http://[::1]:2379", false, "[::1]:2379", { host: "::1", port: 2379 }]);
  for (const zoned of ["http://[fe80::1%eth0]:2379", "http://[fe80::1%25eth0]:2379", "[fe80::1%eth0]"]) {
    assert.deepEqual(read(zoned), [
      "http://[fe80::1%eth0]:2379",
      false,
      "[fe80::1]:2379",
      { host: "fe80::1%eth0", port: 2379 },
    ]);
  }
  assert.equal(read("https://[fe80::1%25]:1")[0], "https://[fe80::1%25]:1", "a zone may be a number");
  assert.deepEqual(read("unix:///tmp/q.sock"), ["unix:///tmp/q.sock", false, "localhost", { path: "/tmp/q.sock" }]);
  assert.deepEqual(read("unixs:///tmp/q.sock"), ["unixs:///tmp/q.sock", true, "localhost", { path: "/tmp/q.sock" }]);
  for (const wrong of [
    "",
    "ftp://a",
    "http://a/path",
    "http://user@a",
    "http://a?b",
    "http://",
    "http://[::1%]",
    "http://a%b",
  ]) {
    assert.throws(() => parseAddress(wrong), InvalidArgumentError, wrong);
  }
});

test("a heap returns its items by their latest rank", () => {
  const heap = new Heap<string>();
  assert.equal(heap.peek(), undefined);
  for (const [index, item] of [..."abcdae"].entries()) heap.set(item, [5, 3, 5, 9, 7, 1][index]!);
  heap.delete("e");
  assert.equal(heap.peek()?.rank, 3);
  assert.deepEqual(heap.takeUpTo(5), ["b", "c"]);
  heap.set("b", 8);
  assert.deepEqual([heap.takeUpTo(6), heap.peek()?.rank], [[], 7]);
  assert.deepEqual(heap.takeUpTo(100), ["a", "b", "d"]);
  assert.deepEqual([heap.takeUpTo(100), heap.peek()], [[], undefined]);
});

test("ranges on the wire", () => {
  const wire = (...args: Parameters<typeof toWireRange>): string[] => {
    const { key, rangeEnd } = toWireRange(...args);
    return [keyIdentity(key), keyIdentity(rangeEnd)];
  };
  const namespace = Buffer.from("n/");
  assert.deepEqual(wire("a", none), ["a", ""]);
  assert.deepEqual(wire({ prefix: "a" }, none), ["a", "b"]);
  assert.deepEqual(wire({ prefix: "" }, none), ["\0", "\0"]);
  assert.throws(() => wire({ all: true } as never, none), /invalid range/);
  assert.deepEqual(wire({ prefix: "" }, none), ["\0", "\0"]);
  assert.deepEqual(wire({ from: "a" }, none), ["a", "\0"]);
  assert.deepEqual(wire({ from: "" }, none), ["\0", "\0"]);
  assert.deepEqual(wire({ from: "a", to: "c" }, none), ["a", "c"]);
  assert.deepEqual(wire({ prefix: "" }, namespace), ["n/", "n0"]);
  assert.deepEqual(wire({ from: "a" }, namespace), ["n/a", "n0"]);
  assert.deepEqual(wire({ from: "", to: "b" }, namespace), ["n/", "n/b"]);
  assert.deepEqual(wire({ prefix: Uint8Array.of(0x61, 0xff) }, none), ["a\u00ff", "b"]);
  assert.deepEqual([...prefixEnd(Uint8Array.of(0xff, 0xff))], [0]);
  assert.deepEqual([...keyAfter(Uint8Array.of(1, 2))], [1, 2, 0]);
});

test("backoff grows exponentially up to its bound, with jitter", () => {
  const backoff = { initialMs: 10, maxMs: 100 };
  assert.deepEqual(
    [1, 2, 3, 4, 5, 50].map((attempt) => backoffMs(backoff, attempt, { next: () => 1 })),
    [10, 20, 40, 80, 100, 100],
  );
  assert.deepEqual(
    [1, 5].map((attempt) => backoffMs(backoff, attempt, { next: () => 0 })),
    [5, 50],
  );
});

test("the retry budget limits retries to a tenth of the calls once its reserve is spent", () => {
  const budget = new RetryBudget(0.1);
  let repetitions = 0;
  for (let call = 0; call < 1000; call++) {
    if (call % 2 === 0) budget.earn();
    else if (budget.spend()) repetitions += 1;
  }
  assert(repetitions <= 20 + 500 * 0.1 + 1, `${repetitions}`);
  assert(repetitions >= 50, `${repetitions}`);
});

test("the outcome of a write follows from its progress and the server's error", () => {
  const cases: readonly [Progress, number, string, string, string][] = [
    ["unsent", grpcStatus.unavailable, "refused", "notApplied", "UNAVAILABLE"],
    ["sent", grpcStatus.unavailable, "connection lost", "unknown", "INDETERMINATE"],
    ["sent", grpcStatus.canceled, "given up", "unknown", "ABORTED"],
    ["sent", grpcStatus.deadlineExceeded, "no answer", "unknown", "TIMEOUT"],
    ["sent", grpcStatus.resourceExhausted, "answer too large", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.unavailable, "etcdserver: request timed out", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.unavailable, "etcdserver: server stopped", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.unavailable, "etcdserver: leader changed", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.unknown, "something new", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.internal, "oops", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.deadlineExceeded, "context deadline exceeded", "unknown", "TIMEOUT"],
    ["answered", grpcStatus.unknown, "etcdserver: too many requests", "notApplied", "RESOURCE_EXHAUSTED"],
    ["answered", grpcStatus.unavailable, "etcdserver: no leader", "notApplied", "UNAVAILABLE"],
    ["answered", grpcStatus.unavailable, "etcdserver: rpc not supported for learner", "notApplied", "UNAVAILABLE"],
    ["answered", grpcStatus.resourceExhausted, "etcdserver: mvcc: database space exceeded", "unknown", "NO_SPACE"],
    ["answered", grpcStatus.resourceExhausted, "a limit of a proxy", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.invalidArgument, "etcdserver: key is not provided", "notApplied", "INVALID_ARGUMENT"],
    ["answered", grpcStatus.permissionDenied, "etcdserver: permission denied", "notApplied", "PERMISSION_DENIED"],
    [
      "answered",
      grpcStatus.outOfRange,
      "etcdserver: mvcc: required revision has been compacted",
      "notApplied",
      "COMPACTED",
    ],
    ["answered", grpcStatus.resourceExhausted, "too many responses wait for this client", "unknown", "INDETERMINATE"],
    [
      "answered",
      grpcStatus.resourceExhausted,
      "grpc: trying to send message larger than max",
      "unknown",
      "INDETERMINATE",
    ],
    ["answered", grpcStatus.resourceExhausted, "Received message larger than max", "unknown", "INDETERMINATE"],
    ["answered", grpcStatus.resourceExhausted, "too many request bytes wait", "notApplied", "RESOURCE_EXHAUSTED"],
    ["answered", grpcStatus.unimplemented, "unknown method", "notApplied", "UNIMPLEMENTED"],
  ];
  for (const [progress, status, message, outcome, code] of cases) {
    const failure = new CallFailure(status, message, progress);
    const error = toClientError(failure, "write", "http://a");
    assert.deepEqual([outcomeOf(failure, "write"), error.outcome, error.code], [outcome, outcome, code], message);
    assert.equal(toClientError(failure, "read", "http://a").outcome, "notApplied", message);
    if (outcome === "unknown") assert.equal(error.retryable, false, message);
    if (code === "RESOURCE_EXHAUSTED") assert.equal(error.retryable, true, message);
  }
});

test("writes are retried only if unprocessed, and reads only after transient errors", () => {
  const repeated = (kind: CallKind, progress: Progress, status: number, message = ""): boolean => {
    const failure = new CallFailure(status, message, progress);
    return isUnprocessed(failure) || (kind === "read" && isTransient(failure));
  };
  assert(repeated("write", "unsent", grpcStatus.unavailable));
  assert(repeated("write", "answered", grpcStatus.failedPrecondition, "etcdserver: rpc not supported for learner"));
  assert(!repeated("write", "sent", grpcStatus.unavailable));
  assert(!repeated("write", "answered", grpcStatus.unavailable, "etcdserver: request timed out"));
  assert(!repeated("write", "answered", grpcStatus.unavailable, "etcdserver: no leader"));
  assert(repeated("read", "sent", grpcStatus.unavailable));
  assert(repeated("read", "answered", grpcStatus.unavailable, "etcdserver: leader changed"));
  assert(!repeated("read", "answered", grpcStatus.invalidArgument, "etcdserver: key is not provided"));
  assert(!repeated("read", "sent", grpcStatus.deadlineExceeded));
  assert(!repeated("read", "sent", grpcStatus.canceled));
});

test("the user agent names the package's version", () => {
  const { version } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8")) as { version: string };
  assert.equal(userAgent, `quorate-sdk/${version}`);
});

test("a keepalive is due within the last fifth of its interval for any jitter and grid position", () => {
  const dueTimesMs = new Set<number>();
  for (let sentMs = 0; sentMs < 1_000; sentMs++) {
    for (const chance of [0, 0.5, 1]) {
      const dueMs = nextDueMs({ ttlMs: 12_000, marginMs: 1_000 }, sentMs, chance);
      assert(dueMs - sentMs >= 3_200 && dueMs - sentMs <= 4_000, `sent at ${sentMs}, due at ${dueMs}`);
      dueTimesMs.add(dueMs);
    }
  }
  assert(dueTimesMs.size < 10, "leases of one client share their moments");
});

test("the JSON codec does not quote a value that it cannot parse", () => {
  const decode = (text: string) => () => jsonCodec().decode(Buffer.from(text));
  assert.throws(decode("hunter2"), { message: "invalid JSON" });
  assert.throws(decode('{"a":1 "hunter2"}'), { message: "invalid JSON at position 7" });
});
