// Injects faults into single gRPC calls of a client, below its retry logic, on real sockets or in the simulator.
//
//   await using faulty = await connectWithFaults(world);
//   const held = faulty.faults.holdResponse("KV/Txn");
//   const acquiring = mutex.acquire();
//   await held.reached;
//   held.drop();

import assert from "node:assert/strict";
import { createDeferred } from "../../lib/async/abort.ts";
import { TxnRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, grpcStatus } from "../../sdk/connection/grpc-status.ts";
import type { ClientOptions } from "../../sdk/index.ts";
import type { Dial, PendingCall } from "../../sdk/internal/transport.ts";
import type { World } from "../sdk/harness.ts";

/** A fault that applies to the next matching unary call. The methods may be called before the call is made. */
export interface Held {
  /** Resolves once the request or response is held. Rejects if that takes a minute, which only bounds a hung test. */
  readonly reached: Promise<void>;
  /** Breaks the call's connection, so that the caller does not learn the outcome. */
  drop(): void;
  /** Answers the call with an error in place of the server. */
  fail(failure: CallFailure): void;
  /**
   * Delivers what is held, and resolves once the server has answered. A request is delivered even after `drop` or after
   * its caller has given up, like one that was delayed in the network.
   */
  release(): Promise<void>;
}

interface Armed {
  readonly method: string;
  run(send: () => Promise<Uint8Array>, sendLate: () => Promise<Uint8Array>, drop: () => void): Promise<Uint8Array>;
}

const writes = ({ success, failure }: TxnRequest): boolean =>
  [...success, ...failure].some(({ request }) =>
    request?.$case === "requestTxn" ? writes(request.value) : request?.$case !== "requestRange",
  );

/**
 * Methods are named as in `KV/Put` or `Lease/LeaseGrant`. `KV/Txn` matches only transactions that can write, and
 * `KV/Txn (read)` the others.
 */
export class Faults implements Disposable {
  /** The number of connections that faults have broken. */
  drops = 0;
  readonly #armed: Armed[] = [];
  readonly #stalls: { readonly method: string; readonly onReached: () => void }[] = [];
  readonly #inner: Dial;

  constructor(inner: Dial = (_url, grpc) => grpc) {
    this.#inner = inner;
  }

  /** Holds the next call of a method before the server sees it. */
  holdRequest(method: string): Held {
    return this.#arm(method, true);
  }

  /** Holds the next call of a method after the server has processed it. */
  holdResponse(method: string): Held {
    return this.#arm(method, false);
  }

  /** Discards the next response of a streaming method, and all later ones of that stream. Resolves at the first. */
  stallStream(method: string): Promise<void> {
    return new Promise((onReached) => this.#stalls.push({ method, onReached }));
  }

  /** @throws AssertionError if a fault has never fired, in which case its test has not tested what it claims. */
  [Symbol.dispose](): void {
    const methods = [...this.#armed, ...this.#stalls].map(({ method }) => method);
    assert(methods.length === 0, `faults never fired: ${methods.join(", ")}`);
  }

  #arm(method: string, isRequest: boolean): Held {
    const reached = createDeferred<void>();
    const dropped = createDeferred<void>();
    const released = createDeferred<void>();
    const answered = createDeferred<void>();
    const run: Armed["run"] = async (send, sendLate, drop) => {
      const response = isRequest ? released.promise.then(sendLate) : send();
      const settled = Promise.allSettled([response]).then(() => answered.resolve());
      if (!isRequest) await settled;
      reached.resolve();
      const lose = (): never => {
        drop();
        throw new CallFailure(grpcStatus.unavailable, "connection dropped by the test", "sent");
      };
      return Promise.race([released.promise.then(() => response), dropped.promise.then(lose)]);
    };
    this.#armed.push({ method, run });
    const release = (): Promise<void> => {
      released.resolve();
      return answered.promise;
    };
    return {
      get reached() {
        const timer = setTimeout(() => reached.reject(new Error(`fault never fired: ${method}`)), 60_000).unref();
        return reached.promise.finally(() => clearTimeout(timer));
      },
      drop: () => dropped.resolve(),
      fail: (failure) => dropped.reject(failure),
      release,
    };
  }

  /** The `dial` option of the client. */
  readonly dial: Dial = (url, grpc) => async (signal, onDisconnect) => {
    const connect = this.#inner(url, grpc);
    const transport = await connect(signal, onDisconnect);
    const send = transport.unary.bind(transport);
    const drop = (): void => {
      this.drops++;
      onDisconnect("dropped by the test");
      transport.destroy(() => undefined);
    };
    transport.unary = (request) => {
      const { path, message } = request;
      const isRead = path.endsWith("KV/Txn") && this.#armed.length > 0 && !writes(TxnRequest.decode(message));
      const at = this.#armed.findIndex(({ method }) => (isRead ? `${path} (read)` : path).endsWith(`.${method}`));
      if (at < 0) return send(request);
      // On a connection of its own, because the client may have closed this one by then.
      const sendLate = async (): Promise<Uint8Array> => {
        const { signal } = new AbortController();
        const other = await connect(signal, () => undefined).catch((cause: Error) => {
          throw new CallFailure(grpcStatus.unavailable, cause.message, "sent");
        });
        return other.unary(request).response.finally(() => other.destroy(() => other.close()));
      };
      let sent: PendingCall | undefined;
      const response = (this.#armed.splice(at, 1)[0] as Armed).run(
        () => (sent = send(request)).response,
        sendLate,
        drop,
      );
      return { response, cancel: () => sent?.cancel() ?? "sent" };
    };
    const open = transport.stream.bind(transport);
    transport.stream = (path, ...rest) => {
      const responses = open(path, ...rest);
      const next = async (): Promise<IteratorResult<Uint8Array>> => {
        let result = await responses.next();
        const at = this.#stalls.findIndex(({ method }) => path.endsWith(`.${method}`));
        if (at < 0) return result;
        this.#stalls.splice(at, 1)[0]?.onReached();
        while (!result.done) result = await responses.next();
        return result;
      };
      return { next };
    };
    return transport;
  };
}

/** Connects to a real server. Disposing of the result closes the client, and throws if a fault has never fired. */
export async function connectWithFaults(world: World, options: Partial<ClientOptions> = {}) {
  const faults = new Faults();
  const client = await world.connect({ ...options, dial: faults.dial });
  return { client, faults, [Symbol.asyncDispose]: () => client.close().finally(() => faults[Symbol.dispose]()) };
}

/** Delays the next transaction that writes until `release`. Its caller loses the connection, and may retry. */
export function delayWrite(faults: Faults): Held {
  const held = faults.holdRequest("KV/Txn");
  held.drop();
  return held;
}
