// Finds the instances that accept no connections. grpc-js reports that a connection has failed, but not which one, and
// a channel cannot fail over to a zone that is not in its list.
import { connect } from "node:net";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { formatDestination } from "../calls/destination.ts";

/** The `SubchannelAddress` type of grpc-js. */
export type GrpcAddress = { readonly host: string; readonly port: number } | { readonly path: string };

const connectTimeoutMs = 2000;
/** The time between checks while an address is unreachable. */
const intervalMs = 1000;
const maxConcurrentConnections = 32;

export class Reachability {
  readonly #clock: Clock;
  readonly #addresses: () => readonly GrpcAddress[];
  readonly #onChecked: () => void;
  #unreachable: ReadonlySet<string> = new Set();
  #isChecking = false;
  #isRequested = false;
  #isClosed = false;
  #timer: Timer | undefined;

  constructor(clock: Clock, addresses: () => readonly GrpcAddress[], onChecked: () => void) {
    this.#clock = clock;
    this.#addresses = addresses;
    this.#onChecked = onChecked;
  }

  isReachable(address: GrpcAddress): boolean {
    return !this.#unreachable.has(formatDestination(address));
  }

  /** Checks all addresses, and repeats that until all are reachable. */
  check(): void {
    // A check in progress may have passed the address that has just failed.
    this.#isRequested = true;
    if (!this.#isChecking) void this.#run();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    this.#timer?.cancel();
    this.#isChecking = true;
    this.#isRequested = false;
    const queue = [...this.#addresses()];
    const unreachable = new Set<string>();
    const work = async (): Promise<void> => {
      while (queue.length > 0 && !this.#isClosed) {
        const address = queue.pop()!;
        // It rejects if another client library has registered a malformed address.
        const isAccepted = await acceptsConnection(this.#clock, address).catch(() => false);
        if (!isAccepted) unreachable.add(formatDestination(address));
      }
    };
    await Promise.all(Array.from({ length: maxConcurrentConnections }, work));
    if (this.#isClosed) return;
    this.#unreachable = unreachable;
    this.#onChecked();
    this.#isChecking = false;
    if (this.#isClosed || (unreachable.size === 0 && !this.#isRequested)) return;
    this.#timer = this.#clock.setTimer(intervalMs, () => this.check());
  }
}

function acceptsConnection(clock: Clock, address: GrpcAddress): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(address).unref();
    const finish = (isAccepted: boolean): void => {
      timer.cancel();
      socket.destroy();
      resolve(isAccepted);
    };
    // After an event loop stall, a connection that is already established is noticed first.
    const timer = clock.setTimer(connectTimeoutMs, () => clock.nextTurn(() => finish(false)));
    socket.once("connect", () => finish(true)).on("error", () => finish(false));
  });
}
