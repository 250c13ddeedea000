// Closed-loop clients. Some use the SDK with all endpoints; the others use plain gRPC with one member at a time.

import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { sleep } from "../../../support/wait.ts";
import type { Result, TxnStep } from "../../linearizability/operation.ts";
import type { Cluster, ClusterMember } from "../cluster/cluster.ts";
import type { Answer, Recorder } from "./recorder.ts";
import { RequestSource } from "./requests.ts";
import { askSdk, askWire } from "./send.ts";

export interface ClientOptions {
  readonly cluster: Cluster;
  readonly recorder: Recorder;
  readonly random: SeededRandom;
  readonly signal: AbortSignal;
  /** The maximum random delay between requests. */
  readonly thinkMs: number;
}

const deadlineMs = 3000;
const readDeadlineMs = 300;
const stickMs = 2000;

export async function runSdkClient(name: string, options: ClientOptions): Promise<void> {
  const { cluster, recorder, random, signal, thinkMs } = options;
  const source = new RequestSource(random, name);
  let client: Client | undefined;
  let endpoints = "";
  while (!signal.aborted) {
    const wanted = cluster.endpoints.join();
    if (wanted !== endpoints) {
      // The membership changed, so reconnect with the new endpoints.
      await client?.close();
      const balance = random.below(2) === 0 ? "sticky" : "roundRobin";
      client = await connect({ endpoints: cluster.endpoints, loadBalancingPolicy: balance, lazy: true });
      endpoints = wanted;
    }
    const request = source.next();
    const answer = await recorder.record(name, request, () => askSdk(client as Client, request, deadlineMs));
    learn(source, request, answer);
    await sleep(random.below(thinkMs));
  }
  await client?.close();
}

/** Sends plain gRPC requests, including serializable reads, to one member at a time. */
export async function runWireClient(name: string, options: ClientOptions): Promise<void> {
  const { cluster, recorder, random, signal, thinkMs } = options;
  const source = new RequestSource(random, name);
  while (!signal.aborted) {
    const member = chooseMember(cluster, random);
    for (const untilMs = recorder.now + random.below(stickMs); recorder.now < untilMs && !signal.aborted;) {
      if (member === undefined) break;
      const life = (): string => `${member.name}#${member.process.lives}`;
      if (random.below(5) === 0) {
        const read = source.nextSerializable();
        await recorder.recordSerializable(name, read, life, () => askWire(member.wire, read, deadlineMs));
      } else {
        const request = source.next();
        const answer = await recorder.record(name, request, () => askWire(member.wire, request, deadlineMs));
        learn(source, request, answer);
        if (answer.kind !== "returned") break;
      }
      await sleep(random.below(thinkMs));
    }
    await sleep(random.below(50));
  }
}

/** Sends linearizable reads with a short deadline to each member in turn. A partitioned member must not serve them. */
export async function runReader(name: string, options: ClientOptions): Promise<void> {
  const { cluster, recorder, random, signal, thinkMs } = options;
  const source = new RequestSource(random, name);
  while (!signal.aborted) {
    const member = chooseMember(cluster, random);
    if (member !== undefined) {
      const request = source.nextRead();
      await recorder.record(name, request, () => askWire(member.wire, request, readDeadlineMs));
    }
    await sleep(random.below(thinkMs));
  }
}

/** Usually picks a running member, but sometimes a stopped one, as a client with stale endpoints would. */
export function chooseMember(cluster: Cluster, random: SeededRandom): ClusterMember | undefined {
  const { members } = cluster;
  const running = members.filter(({ process }) => process.state === "running");
  const choice = running.length > 0 && random.below(10) > 0 ? running : members;
  return choice[random.below(Math.max(1, choice.length))];
}

/** Updates the client's view of keys from a response. */
function learn(source: RequestSource, request: TxnStep, answer: Answer): void {
  if (answer.kind !== "returned") return;
  for (const { keyValue } of seenIn(request, answer.result)) source.saw(keyValue.key, keyValue);
}

function seenIn(request: TxnStep, result: Result): readonly { readonly keyValue: Seen }[] {
  if (result.kind === "range") return result.keyValues.map((keyValue) => ({ keyValue }));
  if (result.kind !== "txn" || request.kind !== "txn") return [];
  const steps = result.succeeded ? request.success : request.failure;
  return result.results.flatMap((inner, at) => seenIn(steps[at] as TxnStep, inner));
}

type Seen = Extract<Result, { kind: "range" }>["keyValues"][number];
