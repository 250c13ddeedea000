// Watches one key for its deletion. A client may hold thousands of locks, each of which watches its key, so this has no
// buffer, reader or recovery. It resumes after a stream failure like any watch, and ends after anything else.

import { WatchCreateRequest_FilterType } from "../../proto/gen/etcdserverpb/rpc.ts";
import { type Event, Event_EventType } from "../../proto/gen/mvccpb/kv.ts";
import { publishWatchEvent } from "../diagnostics.ts";
import type { QuorateError } from "../errors.ts";
import type { Header } from "../keys/key-value.ts";
import { keyText, toWireRange } from "../keys/keys.ts";
import type { ClientWatch, WatchHost } from "./watch.ts";
import type { MuxWatcher } from "./watch-stream.ts";

/** `inconclusive`: the history has been compacted, or the watch was closed. An error says nothing about the key either. */
export type DeletionWatchEnd = "deleted" | "inconclusive" | QuorateError;

export class DeletionWatch implements ClientWatch, MuxWatcher {
  readonly #host: WatchHost;
  readonly #key: string;
  /** The key was not deleted between the start and this revision, which is excluded. */
  #next: bigint;
  #isEstablished = false;
  #onEnd: ((end: DeletionWatchEnd) => void) | undefined;

  /** `onEnd` is called once, while the stream dispatches a response, so it must not run the application's code. */
  constructor(host: WatchHost, key: string, startRevision: bigint, onEnd: (end: DeletionWatchEnd) => void) {
    this.#host = host;
    this.#key = key;
    this.#next = startRevision;
    this.#onEnd = onEnd;
    publishWatchEvent("start", this.#name, 0n);
    host.mux.attach(this);
  }

  get isEnded(): boolean {
    return this.#onEnd === undefined;
  }

  inspect(): ReturnType<ClientWatch["inspect"]> {
    const received = String(this.#next - 1n);
    return { keys: this.#name, state: "watching", delivered: "0", received, buffered: 0, keysKnown: 0 };
  }

  endWith(failure: QuorateError | undefined): void {
    this.#end(failure ?? "inconclusive");
  }

  restart(reason: QuorateError): void {
    this.#end(reason);
  }

  createRequest(): ReturnType<MuxWatcher["createRequest"]> {
    const { key, rangeEnd } = toWireRange(this.#key, this.#host.context.namespace);
    const filters = [WatchCreateRequest_FilterType.NOPUT];
    return { key, rangeEnd, startRevision: this.#next, progressNotify: true, filters, prevKv: false };
  }

  onCreated(): void {
    this.#isEstablished = true;
  }

  isEstablished(): boolean {
    return this.#isEstablished;
  }

  onEvents(events: readonly Event[]): void {
    const { kv } =
      events.find(({ type, kv }) => type === Event_EventType.DELETE && kv && kv.modRevision >= this.#next) ?? {};
    if (kv === undefined) return;
    this.#host.invoker.guard.see(kv.modRevision);
    this.#end("deleted");
  }

  onProgress({ revision }: Header): void {
    if (revision >= this.#next) this.#next = revision + 1n;
  }

  onCompacted(): void {
    this.#end("inconclusive");
  }

  onFailed(error: QuorateError): void {
    this.#end(error);
  }

  get #name(): string {
    return keyText(toWireRange(this.#key, this.#host.context.namespace).key);
  }

  #end(end: DeletionWatchEnd): void {
    const onEnd = this.#onEnd;
    if (onEnd === undefined) return;
    this.#onEnd = undefined;
    this.#host.mux.detach(this);
    this.#host.onEnd(this);
    publishWatchEvent("close", this.#name, this.#next - 1n);
    onEnd(end);
  }
}
