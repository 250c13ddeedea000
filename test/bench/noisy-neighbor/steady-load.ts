// The background load: single-key puts and reads at a fixed rate (open loop), in a separate process. Latency is
// measured from each call's scheduled time, so a stall counts for every call that was due during it.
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
/** Short enough that a stall of a few seconds expires the leases. */
const leaseTtlSeconds = 5;
/** Three renewals per TTL, as in etcd's client. */
const renewalMs = (leaseTtlSeconds * 1000) / 3;

/** Outside the prefix of the large requests. */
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

  /** Ends the measurement and reports once the counted calls have completed. The load continues. */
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

/** Renews all leases on one stream, as a single client does. */
class Leases {
  readonly #client: H2Client;
  readonly #ids: readonly bigint[];
  readonly #lost = new Set<bigint>();
  #stream = 0;
  #renewals = 0;
  /** Renewals that have completed or were lost with their stream. */
  #answers = 0;

  constructor(client: H2Client, ids: readonly bigint[]) {
    this.#client = client;
    this.#ids = ids;
  }

  get lost(): number {
    return this.#lost.size;
  }

  /** The response count at which every lease has been renewed once more. */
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
      // A busy server may close the stream. Reopen it as real clients do; only lost leases count.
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
// The parent has exited or finished.
process.on("disconnect", () => process.exit());
