// During a backlog, the member postpones the confirmations of new watches. That must delay nothing else on their stream.
import assert from "node:assert/strict";
import { test } from "node:test";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { Header } from "../../../server/services/grpc/header.ts";
import { WatchSender } from "../../../server/services/grpc/watch-sender.ts";
import { defaultLimits } from "../../../server/transport/limits.ts";
import { createPools } from "../../../server/transport/pools.ts";
import { SendQuota } from "../../../server/transport/send-quota.ts";
import { putOf } from "../core/state/store-bench.ts";

/** A stream on a member whose backlog gate lets nothing pass until the test says so. */
class BackloggedStream {
  readonly #machine = new StateMachine(new BufferedBackend(new MemoryStore()));
  readonly hub = new WatchHub(this.#machine.mvcc, () => undefined);
  readonly stream = this.hub.openStream(() => this.#wake());
  readonly #sender: WatchSender;
  readonly waitingAtGate: (() => void)[] = [];
  readonly #sent: string[] = [];
  #isWoken = false;

  constructor() {
    const header = new Header({ clusterId: 1n, memberId: 1n, raftTerm: () => 1, revision: () => 1 });
    const options = { header, fragmentBytes: 2 ** 20, sendMetrics: { begin: () => 0 } as never };
    const take = () => {
      const message = this.stream.take();
      if (message !== undefined) this.#sent.push(`${message.kind} ${message.watchId}`);
      return message;
    };
    const gate = {
      tryAdmit: () => false,
      enqueue: (_: unknown, onTurn: () => void) => this.waitingAtGate.push(onTurn),
    };
    const sendQuota = new SendQuota(defaultLimits, createPools(defaultLimits).sendQuota, undefined, gate as never);
    this.#sender = new WatchSender(options, this.stream, { take } as never, { sendQuota } as never, () => this.#wake());
  }

  #wake(): void {
    this.#isWoken = true;
  }

  watch(watchId: bigint, key: string): void {
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: false, wantsProgress: false };
    const range = { kind: "interval", from: key, to: `${key}\0` } as const;
    this.hub.create(this.stream, { range, startRevision: 0, watchId, allowsFragments: false, ...wants });
  }

  put(key: string): void {
    this.hub.notify(this.#machine.apply(this.#machine.appliedIndex + 1, 1, putOf(key)).events!);
  }

  /** Returns the responses that are sent now. Like the response stream, it asks for them only after it was woken. */
  send(): string[] {
    while (this.#isWoken) this.#isWoken = this.#sender.next() !== undefined;
    return this.#sent.splice(0);
  }

  passGate(): string[] {
    for (const onTurn of this.waitingAtGate.splice(0)) onTurn();
    return this.send();
  }
}

for (const [expected, cause] of [
  ["events 1", (member: BackloggedStream) => member.put("old")],
  ["events 2", (member: BackloggedStream) => member.put("new")],
  ["progress -1", ({ hub, stream }: BackloggedStream) => hub.requestProgress(stream)],
  ["canceled 1", ({ hub, stream }: BackloggedStream) => hub.cancel(stream, 1n)],
] as const) {
  test(`a postponed confirmation does not delay the response "${expected}"`, () => {
    const member = new BackloggedStream();
    member.watch(1n, "old");
    assert.deepEqual(member.send(), []);
    assert.deepEqual(member.passGate(), ["created 1"]);
    member.watch(2n, "new");
    assert.deepEqual(member.send(), []);
    cause(member);
    assert.deepEqual(member.send(), ["created 2", expected]);
  });
}

test("a stream takes one place in the backlog gate, however many of its confirmations are sent early", () => {
  const member = new BackloggedStream();
  for (const id of [1n, 2n, 3n]) {
    member.watch(id, `key${id}`);
    assert.deepEqual(member.send(), []);
    member.put(`key${id}`);
    assert.deepEqual(member.send(), [`created ${id}`, `events ${id}`]);
  }
  member.watch(4n, "key4");
  assert.deepEqual(member.send(), []);
  assert.equal(member.waitingAtGate.length, 1);
  assert.deepEqual(member.passGate(), ["created 4"]);
});
