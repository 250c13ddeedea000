// Follows the history of a schedule until a request has ended. The history keeps only ten results, so each of its versions is read.

import { RangeMirror } from "../../sdk/for-recipes.ts";
import { type Client, ClosedError, type KeyValue, QuorateError, type WatchBatch } from "../../sdk/index.ts";
import { callSafely } from "../internal/callbacks.ts";
import { Condition } from "../internal/condition.ts";
import { ListWatch } from "../internal/list-watch.ts";
import type { WaitDeadline } from "../internal/waiting.ts";
import { jobPrefix, lenientText } from "../ownership/contenders.ts";
import { decodeHistory, historyKey, type JobRequestRef, type JobResult } from "./job-records.ts";
import { type JobRequest, keyOfRequest } from "./job-requests.ts";

export type AwaitedRequest = Pick<JobRequest, "id" | "from" | "to" | "runs">;

/** Create it, and await {@link untilWatching}, before the request is written. */
export class RequestResults implements AsyncDisposable {
  readonly #name: string;
  readonly #watch: ListWatch<string>;
  readonly #keys = new RangeMirror((kv: KeyValue) => kv);
  readonly #changed = new Condition();
  /** By request and slot. Once the request is known, only its own are added. */
  readonly #results = new Map<string, JobResult>();
  #request: AwaitedRequest | undefined;
  #revision = 0n;
  #failure: unknown;

  constructor(client: Client, name: string) {
    this.#name = name;
    this.#watch = new ListWatch(client, {
      range: { prefix: jobPrefix(name) },
      codec: lenientText,
      // The caller gets a failure as an error.
      warn: undefined,
      onBatch: (batch) => this.#onBatch(batch),
      onError: (error) => this.#fail(error),
      onEnd: () => this.#fail(new ClosedError(`failed to wait for job ${name}: the client is closed`)),
    });
  }

  async untilWatching({ signal }: WaitDeadline): Promise<void> {
    await this.#changed.until(
      () => this.#revision > 0n,
      signal,
      () => this.#failure,
    );
  }

  /** Returns the results of a request, in order. Throws if it has ended with fewer than it asks for. */
  async untilEnded(
    request: AwaitedRequest,
    { signal }: WaitDeadline,
    onResult: ((result: JobResult) => void) | undefined,
  ): Promise<readonly JobResult[]> {
    this.#request = request;
    for (const [key, result] of this.#results) if (!this.#isAwaited(result.request)) this.#results.delete(key);
    const results: JobResult[] = [];
    const isEnded = (): boolean => {
      for (const result of this.#results.values().drop(results.length)) {
        results.push(result);
        callSafely(
          () => onResult?.(result),
          (error) => this.#fail(error),
        );
      }
      return this.#failure === undefined && this.#hasEnded(request);
    };
    await this.#changed.until(isEnded, signal, () => this.#failure);
    if (results.length >= request.runs) return results;
    const cause = `request ${request.id} has ended with ${results.length} of ${request.runs} results`;
    const reason = "it was withdrawn, or the others have left the history";
    throw new QuorateError("CONFLICT", `failed to run job ${this.#name}: ${cause}; ${reason}`, { outcome: "unknown" });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#watch.close();
  }

  #hasEnded(request: AwaitedRequest): boolean {
    const { entries } = this.#keys;
    const revision = BigInt(request.id);
    if (this.#revision < revision || entries.get(keyOfRequest(this.#name, request))?.createRevision === revision)
      return false;
    return !this.#isAwaited(decodeHistory(entries.get(historyKey(this.#name))?.value)?.requested?.request);
  }

  /** Until the request is known, any may be it. The requests of one import have the same revision, but not the same key. */
  #isAwaited(request: JobRequestRef | undefined): boolean {
    return request !== undefined && this.#identify(request) === this.#identify(this.#request ?? request);
  }

  #identify(request: Omit<AwaitedRequest, "runs">): string {
    return `${request.id} ${keyOfRequest(this.#name, request)}`;
  }

  #onBatch(batch: WatchBatch<string>): void {
    for (const { key, after } of this.#keys.apply(batch)) {
      const history = key === historyKey(this.#name) ? decodeHistory(after?.value) : undefined;
      for (const result of history?.results.toReversed() ?? []) {
        const { request, scheduledAt } = result;
        if (request !== undefined && this.#isAwaited(request))
          this.#results.set(`${this.#identify(request)} ${scheduledAt?.getTime()}`, result);
      }
    }
    this.#revision = batch.revision;
    this.#changed.notifyAll();
  }

  #fail(error: unknown): void {
    this.#failure ??= error;
    this.#changed.notifyAll();
  }
}
