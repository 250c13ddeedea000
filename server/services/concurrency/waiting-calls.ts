// Tracks blocking Lock and Campaign calls. The transport lets unary calls finish during a graceful shutdown, but these
// may block indefinitely, so they are cancelled first, while there is still time to delete their keys.
import type { CallContext } from "nice-grpc-common";
import { Metadata } from "nice-grpc-common";
import { AbortError } from "../../lib/abort.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { ConnectionInfo } from "../../transport/call-context.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { WaiterCleanup } from "./waiter-cleanup.ts";

export class WaitingCalls {
  readonly cleanup: WaiterCleanup;
  readonly #cancels = new Set<() => void>();
  #isStopped = false;
  #onEmpty: (() => void) | undefined;

  constructor(cleanup: WaiterCleanup) {
    this.cleanup = cleanup;
  }

  /**
   * Runs `work` with a signal that is aborted when the client cancels or the member stops.
   *
   * @throws ReplicaError `stopped`, or any error from `work`.
   */
  async run<T>(context: CallContext, work: (caller: LocalCaller) => Promise<T>): Promise<T> {
    if (this.#isStopped) throw new ReplicaError("stopped");
    // Avoid AbortSignal.any with a member-wide signal, which would retain a reference for every call.
    const controller = new AbortController();
    const cancel = (): void => controller.abort(new AbortError());
    const { signal } = context;
    if (signal.aborted) cancel();
    else signal.addEventListener("abort", cancel);
    this.#cancels.add(cancel);
    try {
      return await work({ ...callerOf(context), signal: controller.signal });
    } catch (error) {
      throw this.#isStopped && !signal.aborted ? new ReplicaError("stopped") : error;
    } finally {
      this.#cancels.delete(cancel);
      if (this.#cancels.size === 0) this.#onEmpty?.();
      signal.removeEventListener("abort", cancel);
    }
  }

  /** Cancels all waiting calls and rejects new ones. Resolves when their keys are deleted, or after `timeoutMs`. */
  async stop(timeoutMs: number): Promise<void> {
    this.#isStopped = true;
    const isEmpty = new Promise<void>((resolve) => {
      if (this.#cancels.size === 0) resolve();
      else this.#onEmpty = resolve;
    });
    for (const cancel of this.#cancels) cancel();
    await this.cleanup.settle(timeoutMs, isEmpty);
  }
}

/** Returns a LocalCaller with the credentials and signal of a gRPC call. */
export function callerOf(context: CallContext): LocalCaller {
  const { connection } = context as CallContext & { readonly connection?: ConnectionInfo };
  return {
    metadata: Metadata(context.metadata),
    // A nice-grpc server provides only the peer address.
    connection: connection ?? { peer: context.peer, isTls: false, clientCertificate: undefined },
    signal: context.signal,
  };
}
