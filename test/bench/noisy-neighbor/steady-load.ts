// The neighbours: clients that put and read single keys at a fixed rate, whatever the server does (an open loop). A call
// that is due is sent, however many are unanswered, and its time counts from when it was due. So a stall of a second
// counts for all the calls that came in that second. A process of its own: nothing but this runs on its event loop.
import { performance } from "node:perf_hooks";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Histogram } from "../lib/histogram.ts";
import { H2Client, type StreamSink } from "../load/h2-client.ts";
import { MessageReader } from "../load/message-reader.ts";
import { paths, putDigits, putMessage, rangeMessage, valueBytes } from "../load/messages.ts";
import { unaryCall } from "../load/unary-call.ts";
import type { SteadyCommand, SteadyReport, SteadySpec } from "./steady-spec.ts";

const connections = 10;
/** One in three is a put, the others are linearizable reads. */
const callsPerSecond = 300;
const betweenCallsMs = 1000 / callsPerSecond;
const answerTimeoutMs = 30_000;
/** Short enough that a server which stands for a few seconds loses them. */
const leaseTtlSeconds = 5;
/** As clients do: three times in its life. */
const renewalMs = (leaseTtlSeconds * 1000) / 3;

/** Outside the prefix that large requests are about. */
const keyPrefix = "neighbour/";
const keyCount = 1000;
const keyText = keyPrefix + "0".repeat(12);
const put = putMessage(keyText);
const range = rangeMessage({ key: keyText });

const report = (message: SteadyReport): void => void process.send?.(message);
const fail = (error: Error): void => report({ kind: "failed", message: error.stack ?? error.message });

function messageFor(template: Buffer, key: number): Buffer {
  putDigits(template, template.indexOf(keyPrefix) + keyPrefix.length, key);
  return template;
}

class SteadyLoad {
  readonly #clients: readonly H2Client[];
  readonly #leases: Leases;
  readonly #latency = new Histogram();
  #calls = 0;
  #failedCalls = 0;
  #firstFailure: string | undefined;
  #lateMaxMs = 0;
  #sent = 0;
  #startMs = 0;
  #beginMs = Number.POSITIVE_INFINITY;
  #endMs = Number.POSITIVE_INFINITY;

  constructor(clients: readonly H2Client[], leases: Leases) {
    this.#clients = clients;
    this.#leases = leases;
  }

  start(): void {
    this.#startMs = performance.now();
    this.#sendDue();
  }

  #sendDue(): void {
    const nowMs = performance.now();
    let dueMs = this.#dueMs();
    for (; dueMs <= nowMs; dueMs = this.#dueMs()) {
      const client = this.#clients[this.#sent % this.#clients.length]!;
      this.#send(client, dueMs, nowMs);
      client.flush();
    }
    setTimeout(() => this.#sendDue(), dueMs - performance.now());
  }

  #dueMs(): number {
    return this.#startMs + this.#sent * betweenCallsMs;
  }

  #send(client: H2Client, dueMs: number, nowMs: number): void {
    const isPut = this.#sent % 3 === 0;
    const key = this.#sent % keyCount;
    this.#sent += 1;
    const isCounted = dueMs >= this.#beginMs && dueMs < this.#endMs;
    if (isCounted) {
      this.#calls += 1;
      this.#lateMaxMs = Math.max(this.#lateMaxMs, nowMs - dueMs);
    }
    const bytesMin = isPut ? 5 : valueBytes;
    let bytesReceived = 0;
    const sink: StreamSink = {
      onData: (_bytes, start, end) => {
        bytesReceived += end - start;
      },
      onEnd: (problem) => {
        if (!isCounted) return;
        if (problem === undefined && bytesReceived >= bytesMin) this.#latency.add((performance.now() - dueMs) * 1000);
        else this.#onFailed(problem ?? `an answer of ${bytesReceived} bytes`);
      },
    };
    client.call(isPut ? paths.put : paths.range, messageFor(isPut ? put : range, key), sink);
  }

  #onFailed(problem: string): void {
    this.#failedCalls += 1;
    this.#firstFailure ??= problem;
  }

  begin(): void {
    this.#beginMs = performance.now();
  }

  /** Counts no further calls and reports when those that count are answered. The load goes on meanwhile. */
  end(): void {
    this.#endMs = performance.now();
    this.#reportWhenAnswered(this.#leases.answersAfterNextRound);
  }

  #reportWhenAnswered(leaseAnswers: number): void {
    const unanswered = this.#calls - this.#latency.count - this.#failedCalls;
    const isComplete = unanswered === 0 && this.#leases.answers >= leaseAnswers;
    if (!isComplete && performance.now() - this.#endMs < answerTimeoutMs) {
      setTimeout(() => this.#reportWhenAnswered(leaseAnswers), 20);
      return;
    }
    report({
      kind: "result",
      result: {
        calls: this.#calls,
        latency: this.#latency.toData(),
        failedCalls: this.#failedCalls + unanswered,
        firstFailure: this.#firstFailure ?? (unanswered > 0 ? "no answer" : undefined),
        leasesLost: this.#leases.lost,
        lateMaxMs: this.#lateMaxMs,
      },
    });
  }
}

/** Keeps leases alive, one after the other on one stream, as one client does for all of its leases. */
class Leases {
  readonly #client: H2Client;
  readonly #ids: readonly bigint[];
  readonly #lost = new Set<bigint>();
  #stream = 0;
  #renewals = 0;
  /** Renewals that were answered, or lost with their stream. */
  #answers = 0;

  constructor(client: H2Client, ids: readonly bigint[]) {
    this.#client = client;
    this.#ids = ids;
  }

  get lost(): number {
    return this.#lost.size;
  }

  /** Answers that there must be until each lease has been renewed once more, and what became of it is known. */
  get answersAfterNextRound(): number {
    return this.#renewals + this.#ids.length;
  }

  get answers(): number {
    return this.#answers;
  }

  start(): void {
    if (this.#ids.length === 0) return;
    this.#open();
    setInterval(() => {
      const ID = this.#ids[this.#renewals++ % this.#ids.length]!;
      this.#client.send(this.#stream, Buffer.from(LeaseKeepAliveRequest.encode({ ID }).finish()));
      this.#client.flush();
    }, renewalMs / this.#ids.length);
  }

  #open(): void {
    const messages = new MessageReader((bytes, start, end) => {
      const { ID, TTL } = LeaseKeepAliveResponse.decode(bytes.subarray(start, end));
      this.#answers += 1;
      if (TTL <= 0n) this.#lost.add(ID);
    });
    this.#stream = this.#client.open(paths.leaseKeepAlive, {
      onData: (bytes, start, end) => messages.feed(bytes, start, end),
      // A busy server may end it. Clients open another, and so does this one: what counts is whether leases are lost.
      onEnd: () => {
        this.#answers = this.#renewals;
        this.#open();
      },
    });
  }
}

async function grantLease(client: H2Client): Promise<bigint> {
  const request = LeaseGrantRequest.fromPartial({ TTL: BigInt(leaseTtlSeconds) });
  const answer = unaryCall(client, paths.leaseGrant, Buffer.from(LeaseGrantRequest.encode(request).finish()));
  client.flush();
  return LeaseGrantResponse.decode(await answer).ID;
}

async function start({ host, port, leases }: SteadySpec): Promise<SteadyLoad> {
  const open = (): Promise<H2Client> => H2Client.open({ host, port }, fail);
  const clients = await Promise.all(Array.from({ length: connections }, open));
  const [first] = clients;
  const puts = Array.from({ length: keyCount }, (_, key) => unaryCall(first!, paths.put, messageFor(put, key)));
  first!.flush();
  await Promise.all(puts);
  const renewing = await open();
  const kept = new Leases(renewing, await Promise.all(Array.from({ length: leases }, () => grantLease(renewing))));
  const load = new SteadyLoad(clients, kept);
  kept.start();
  load.start();
  report({ kind: "running" });
  return load;
}

let load: SteadyLoad | undefined;
process.on("message", (command: SteadyCommand) => {
  if (command.kind === "start") {
    start(command.spec).then((started) => {
      load = started;
    }, fail);
  } else if (command.kind === "begin") load?.begin();
  else load?.end();
});
// The parent is gone, or has what it wanted.
process.on("disconnect", () => process.exit());
