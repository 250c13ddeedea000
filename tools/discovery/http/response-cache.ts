// Caches response bodies until the next registry change. Many clients send the same request, either when a change ends
// their blocking queries or by polling.
import { asBuffer } from "../../../lib/bytes/byte-string.ts";
import type { RegistryView } from "../registry-view.ts";
import { unavailable } from "./response.ts";

const maxBytes = 64 * 1024 * 1024;
/** Estimated memory of a map entry, a string and a Buffer. It far exceeds the size of an empty response. */
const entryOverheadBytes = 768;

const encoder = new TextEncoder();

export class ResponseCache {
  readonly #view: RegistryView;
  readonly #bodies = new Map<string, Buffer>();
  #bytes = 0;
  /** The index of the view from which the bodies were built. */
  #index = 0;

  constructor(view: RegistryView) {
    this.#view = view;
  }

  /**
   * Returns the cached body for a key, or builds it with `make`, which must depend only on the view.
   *
   * @throws {HttpError} 503 until the registry is loaded, because an empty response would make clients drop their
   *   instances.
   */
  find(request: string, make: () => string): Buffer {
    this.assertReady({ allowsSurvivor: true });
    if (this.#index !== this.#view.index) this.#forget();
    const known = this.#bodies.get(request);
    if (known !== undefined) return known;
    // `Buffer.from` would retain a whole slab of Node's pool for a short response.
    const body = asBuffer(encoder.encode(make()));
    this.#bytes += body.length + 2 * request.length + entryOverheadBytes;
    if (this.#bytes > maxBytes) this.#forget();
    else this.#bodies.set(request, body);
    return body;
  }

  /** @throws {HttpError} 503 until the registry is loaded. */
  assertReady({ allowsSurvivor = false } = {}): void {
    if (!(allowsSurvivor ? this.#view.hasList : this.#view.isReady)) throw unavailable(this.#view.problem);
  }

  #forget(): void {
    this.#bodies.clear();
    this.#bytes = 0;
    this.#index = this.#view.index;
  }
}
