// Calls that wait for others by their nature. The transport leaves unary calls alone when the member stops, so these are
// told by us, early enough to leave their queues in order.
import type { CallContext } from "nice-grpc-common";
import { Metadata } from "nice-grpc-common";
import { AbortError } from "../../lib/abort.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { ConnectionInfo } from "../../transport/call-context.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { WaiterCleanup } from "./waiter-cleanup.ts";

export class WaitingCalls {
  /** For what a call leaves behind. */
  readonly cleanup: WaiterCleanup;
  readonly #cancels = new Set<() => void>();
  #isStopped = false;
  #onEmpty: (() => void) | undefined;

  constructor(cleanup: WaiterCleanup) {
    this.cleanup = cleanup;
  }

  /**
   * Runs `work` on behalf of a call, until its client is gone or the member stops.
   * @throws ReplicaError `stopped`, and whatever `work` throws.
   */
  async run<T>(context: CallContext, work: (caller: LocalCaller) => Promise<T>): Promise<T> {
    if (this.#isStopped) throw new ReplicaError("stopped");
    // Not AbortSignal.any with a signal that lives as long as the member: it would remember every call.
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

  /**
   * Ends all calls that wait, lets no further one begin, and resolves when they have left their queues, or after
   * `timeoutMs`.
   */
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

/** Whoever made a call, as the caller of further ones. */
export function callerOf(context: CallContext): LocalCaller {
  const { connection } = context as CallContext & { readonly connection?: ConnectionInfo };
  return {
    metadata: Metadata(context.metadata),
    // Other carriers than our transport know no more than this.
    connection: connection ?? { peer: context.peer, isTls: false, clientCertificate: undefined },
    signal: context.signal,
  };
}
