// Checks that a range may still be watched, by creating a watch and cancelling it immediately. A client that joins an
// existing watch is thereby authorized against current permissions.
import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { UpstreamStream, UpstreamWatcher } from "./upstream-stream.ts";
import type { WatchSpec } from "./watch-broadcast.ts";
import type { UpstreamResponse } from "./watch-message.ts";

export class AccessCheck implements UpstreamWatcher {
  readonly #spec: WatchSpec;
  readonly #stream: UpstreamStream;
  readonly #onVerdict: (refusal: UpstreamResponse | undefined) => void;

  /** Starts the check. `onVerdict` is called once, with the member's rejection or `undefined`. */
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
