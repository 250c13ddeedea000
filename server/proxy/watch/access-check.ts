// Asks a member whether a range may still be watched, by a watch that ends as soon as it was allowed. Whoever joins a watch
// that began earlier is so judged by the rights of now.
import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { UpstreamStream, UpstreamWatcher } from "./upstream-stream.ts";
import type { WatchSpec } from "./watch-broadcast.ts";
import type { UpstreamResponse } from "./watch-message.ts";

export class AccessCheck implements UpstreamWatcher {
  readonly #spec: WatchSpec;
  readonly #stream: UpstreamStream;
  readonly #onVerdict: (refusal: UpstreamResponse | undefined) => void;

  /** Begins at once. `onVerdict` is called once, with the member's refusal if it is one. */
  constructor(spec: WatchSpec, stream: UpstreamStream, onVerdict: (refusal: UpstreamResponse | undefined) => void) {
    this.#spec = spec;
    this.#stream = stream;
    this.#onVerdict = onVerdict;
    stream.add(this);
  }

  createRequest(): Omit<WatchCreateRequest, "watchId" | "fragment"> {
    return { ...this.#spec, startRevision: 0n, progressNotify: false };
  }

  onResponse(response: UpstreamResponse): void {
    const { created, canceled } = response.about;
    if (!created && !canceled) return;
    this.#stream.remove(this);
    this.#onVerdict(canceled ? response : undefined);
  }
}
