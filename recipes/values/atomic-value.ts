// One key that is read, changed and written back, each change exactly once although answers are lost.
//   <name>                              the value
//   <name>/receipts/<lease>-<random>    see idempotent-writer.ts
import { bytes, type Client, compare, type KeyValue, op } from "../../sdk/index.ts";
import { checkedName } from "../internal/ownership/contenders.ts";
import {
  disconnection,
  type Patience,
  pauseMs,
  sleep,
  untilAborted,
  untilRead,
  type WaitOptions,
  waitForCluster,
} from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import { ExactWriter } from "./idempotent-writer.ts";

type Stored = KeyValue<Uint8Array> | undefined;

export class ExactCell {
  readonly name: string;
  readonly #client: Client;
  readonly #writer: ExactWriter;
  /** What the key held when it was last seen. A wrong guess costs a round, not the truth. */
  #guess: { readonly stored: Stored } | undefined;
  /** One change after the other: they would only get into each other's way. */
  #work: Promise<unknown> = Promise.resolve();

  constructor(client: Client, name: string, sessions: Sessions) {
    this.name = checkedName(name);
    this.#client = client;
    this.#writer = new ExactWriter(client, sessions, name, `${name}/receipts`);
  }

  /** How long to wait for one or several of the steps below. */
  patiently<T>(options: WaitOptions, work: (patience: Patience) => Promise<T>): Promise<T> {
    const missing = "had no answer, or others were faster each time,";
    return waitForCluster(this.name, options, () => disconnection(this.#client), work, missing);
  }

  /** What the key holds, or `undefined`. */
  read(patience: Patience): Promise<Stored> {
    return untilRead(patience, (signal) => this.#client.kv.get(this.name, { codec: bytes, signal }));
  }

  /**
   * Writes what `decide` makes of what is there, again and again until nobody came between. Returns the revision of the write;
   * when `decide` returns `undefined`, nothing is written and the revision is that of what is there.
   *
   * @throws {UnconfirmedError} What became of the write could not be found out.
   */
  change(decide: (stored: Stored) => Uint8Array | undefined, patience: Patience): Promise<bigint> {
    const changing = untilAborted(this.#work, patience.signal).then(() => this.#change(decide, patience));
    // Whoever gives up waiting for its turn must not let the next one in before its time.
    this.#work = Promise.allSettled([this.#work, changing]);
    return changing;
  }

  async #change(decide: (stored: Stored) => Uint8Array | undefined, patience: Patience): Promise<bigint> {
    for (let attempt = 0; ; attempt++) {
      // Others write at the same time: a pause lets one of them through.
      if (attempt > 1) await sleep(pauseMs(attempt - 1), patience.signal);
      if (patience.signal.aborted) throw patience.error;
      const isGuess = this.#guess !== undefined;
      const { stored } = (this.#guess ??= { stored: await this.read(patience) });
      const next = decide(stored);
      if (next === undefined) {
        if (!isGuess) return stored?.modRevision ?? 0n;
        // What is not written is not checked by the server either: it has to be decided on the truth.
        this.#guess = undefined;
        attempt = 0;
        continue;
      }
      const revision = await this.#write(stored, next, patience);
      if (revision !== undefined) return revision;
    }
  }

  /** The revision of the write, or `undefined` if something else was there, or nothing came of it. */
  async #write(stored: Stored, next: Uint8Array, patience: Patience): Promise<bigint | undefined> {
    this.#guess = undefined;
    const result = await this.#writer.write(
      {
        conditions: [compare(this.name).modRevision("==", stored?.modRevision ?? 0n)],
        writes: [op.put(this.name, next, { codec: bytes })],
        otherwise: [op.get(this.name, { codec: bytes })] as const,
      },
      patience,
    );
    if (result.kind === "refused") this.#guess = { stored: result.responses[0] };
    if (result.kind !== "written") return undefined;
    // Good enough as a guess: what matters of it is its revision and its value.
    const { revision } = result;
    this.#guess = { stored: { ...(stored ?? { ...noInfo, key: this.name }), modRevision: revision, value: next } };
    return revision;
  }
}

const noInfo = { keyBytes: new Uint8Array(0), createRevision: 0n, version: 0n, leaseId: 0n };
