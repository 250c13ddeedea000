// A barrier: one key that holds everybody up until it is gone. The layout is that of etcd's Go recipes.
import { randomUUID } from "node:crypto";
import { type Client, compare, op } from "../../sdk/index.ts";
import { checkedName, lenientText } from "../internal/ownership/contenders.ts";
import { untilDeparted } from "../internal/ownership/wait-delete.ts";
import {
  disconnection,
  type Patience,
  silenceOf,
  untilAnswered,
  untilRead,
  untilTold,
  type WaitOptions,
  waitForCluster,
} from "../internal/waiting.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";

export interface HoldOptions extends WaitOptions {
  /**
   * A session that the barrier lives with: it opens when that ends, because whoever closed it died for instance. Default: it
   * stays closed until somebody opens it.
   */
  readonly session?: SessionInit;
}

/**
 * A barrier by name. While it is held, everybody who comes to it waits.
 *
 * It stands in nobody's way who does not ask, and it does not say who has passed: for "nobody begins before the import is
 * done", not for exclusion. Anybody may release it, `etcdctl del NAME` too.
 *
 * @example
 * const barrier = new Barrier(client, "barriers/import");
 * await barrier.hold();
 * await importEverything();
 * await barrier.release();
 *
 * @example Everywhere else
 * await new Barrier(client, "barriers/import").wait({ timeout: "10m" });
 */
export class Barrier {
  readonly name: string;
  readonly #client: Client;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string) {
    this.name = checkedName(name);
    this.#client = client;
  }

  /** Closes the barrier. `false`: it was closed already, and stays as it was. */
  async hold(options: HoldOptions = {}): Promise<boolean> {
    return this.#patiently(options, async (patience) => {
      const { session } = options;
      const leaseId =
        session === undefined
          ? 0n
          : (await sessionsOf(this.#client, session).get(patience.signal, patience.onError)).id;
      // Tells our own key from another's when an answer was lost and the request is made again.
      const mark = randomUUID();
      const closing = this.#client
        .txn()
        .if(compare(this.name).missing())
        .then(op.put(this.name, mark, { leaseId }))
        .else(op.get(this.name, { codec: lenientText }));
      const result = await untilAnswered(patience, (signal) => closing.commit({ signal }));
      return result.succeeded || result.responses[0]?.value === mark;
    });
  }

  /** Opens the barrier for all who wait. `false`: it was open. */
  async release(options: WaitOptions = {}): Promise<boolean> {
    return this.#patiently(options, async (patience) => {
      const held = await this.#look(patience);
      if (held.createRevision === undefined) return false;
      // Only the one that was seen: a request that is repeated must not open the next one.
      const opening = this.#client
        .txn()
        .if(compare(this.name).createRevision("==", held.createRevision))
        .then(op.delete(this.name));
      await untilAnswered(patience, (signal) => opening.commit({ signal }));
      return true;
    });
  }

  /** Whether whoever comes now would wait. */
  async isHeld(options: WaitOptions = {}): Promise<boolean> {
    return this.#patiently(options, async (patience) => (await this.#look(patience)).createRevision !== undefined);
  }

  /**
   * Waits until the barrier is open; one that nobody holds is. Whoever waited passes with its first opening, though it may be
   * closed again by then.
   *
   * @throws {WaitTimeoutError} after `timeout`; `AbortError` after `signal`.
   */
  async wait(options: WaitOptions = {}): Promise<void> {
    const untilOpen = async (patience: Patience): Promise<void> => {
      const first = await this.#look(patience);
      for (let now = first; now.createRevision !== undefined; now = await this.#look(patience)) {
        if (now.createRevision !== first.createRevision) return;
        if (await this.#untilOpened(now.revision, patience)) return;
      }
    };
    await waitForCluster(this.name, options, () => disconnection(this.#client), untilOpen, "was not open");
  }

  /** `false`: only looking can tell. */
  async #untilOpened(revision: bigint, patience: Patience): Promise<boolean> {
    const own = { range: this.name, ahead: new Set([this.name]), departures: 1 };
    const opening = untilDeparted(this.#client, own, revision, { signal: patience.signal, ref: true });
    return (await untilTold(opening, patience)) ?? false;
  }

  async #look(patience: Patience) {
    const look = this.#client.txn().then(op.keys(this.name));
    const { revision, responses } = await untilRead(patience, (signal) => look.commit({ signal }));
    return { revision, createRevision: responses[0]?.[0]?.createRevision };
  }

  #patiently<T>(options: WaitOptions, work: (patience: Patience) => Promise<T>): Promise<T> {
    return waitForCluster(this.name, options, silenceOf(this.#client), work);
  }
}
