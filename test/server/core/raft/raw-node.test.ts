// The contract between RawNode and the application.
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawMessage } from "./draw.ts";
import { Group } from "./group.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("a single voter becomes leader at once, and commits its entries when they are saved", () => {
  const group = new Group({ voters: [1n] });
  const host = group.host(1n);
  assert.equal(host.node.hasReady(), false);
  assert.deepEqual(host.node.campaign(), { kind: "accepted" });
  assert.equal(host.node.status().role, "leader");
  assert.deepEqual(host.node.propose(bytes("a")), { kind: "accepted", index: 3, term: 2 });
  const first = host.node.ready();
  assert.deepEqual(first.roleState, { role: "leader", term: 2, leader: 1n });
  assert.deepEqual(
    first.save?.entries.map(({ kind, index, term }) => ({ kind, index, term })),
    [
      { kind: "no-op", index: 2, term: 2 },
      { kind: "normal", index: 3, term: 2 },
    ],
  );
  assert.deepEqual(first.committed, []);
  assert.equal(host.node.hasReady(), false);
  host.disk.save(first.save);
  host.node.onSaved(first.save.id);
  const second = host.node.ready();
  assert.equal(second.commit, 3);
  assert.deepEqual(
    second.committed.map(({ index }) => index),
    [2, 3],
  );
  assert.equal(second.save, undefined);
  host.node.onApplied(3);
  assert.equal(host.node.hasReady(), false);
  assert.equal(host.node.status().uncommittedBytes, 0);
});

test("a temporarily unreadable log pauses applying and sending without spinning", () => {
  const group = new Group({ voters: [1n, 2n, 3n] });
  group.elect(1n);
  const host = group.host(1n);
  const read = host.disk.entries.bind(host.disk);
  let asked = 0;
  host.disk.entries = (...range) => {
    asked++;
    return range[0] >= 3 ? "unavailable" : read(...range);
  };
  group.isolate(3n);
  group.propose(1n, "a");
  group.heal();
  assert.equal(host.node.status().commit, 3);
  assert.equal(host.applied.index, 2);
  group.tick(3);
  assert(asked < 20, `asked ${asked} times`);
  assert.equal(group.host(3n).node.status().lastIndex, 2);
  host.disk.entries = read;
  group.tick(3);
  for (const id of [1n, 2n, 3n]) assert.deepEqual(group.applied(id), ["a"]);
});

test("the same calls give the same outputs", () => {
  const play = (): string[] => {
    const group = new Group({ voters: [1n, 2n, 3n] });
    group.tick(25);
    group.propose(group.leaders[0] as bigint, "a");
    return group.trace.map(drawMessage);
  };
  assert.deepEqual(play(), play());
});

test("three members elect, replicate and apply", () => {
  const group = new Group({ voters: [1n, 2n, 3n] });
  group.elect(1n);
  group.propose(1n, "a");
  group.propose(2n, "b");
  for (const id of [1n, 2n, 3n]) assert.deepEqual(group.applied(id), ["a", "b"]);
});

test("a follower splits forwarded proposals into messages no larger than an append", () => {
  const group = new Group({ voters: [1n, 2n, 3n] });
  group.elect(1n);
  const { node } = group.host(2n);
  const data = new Uint8Array(400 * 1024);
  const outcomes = Array.from({ length: 5 }, () => node.propose(data));
  const sent = node.ready().messages.filter((message) => message.type === "propose");
  assert.deepEqual(
    sent.map(({ proposals }) => proposals.length),
    [2, 2, 1],
  );
  const [first] = outcomes;
  assert(first?.kind === "forwarded");
  assert.deepEqual(
    sent.map(({ sequence }) => sequence - first.sequence),
    [0, 2, 4],
  );
});
