// Applies the option `filter`. It may depend on the application's state, so each change evaluates it for all endpoints.

import type { Warn } from "../../../sdk/internal/warn.ts";
import { reasonOf } from "../../errors.ts";
import { callSafely } from "../../internal/callbacks.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import type { EndpointEdits } from "../catalog/instance-list.ts";

export class EndpointFilter<M> {
  readonly #service: string;
  readonly #filter: (endpoint: ServiceEndpoint<M>) => boolean;
  readonly #warn: Warn;
  /** All endpoints by key. `hasPassed` is unset until the filter has seen that version. */
  readonly #entries = new Map<string, { readonly endpoint: ServiceEndpoint<M>; hasPassed: boolean | undefined }>();
  excludedCount = 0;

  constructor(service: string, filter: (endpoint: ServiceEndpoint<M>) => boolean, warn: Warn) {
    this.#service = service;
    this.#filter = filter;
    this.#warn = warn;
  }

  /** Turns edits of all endpoints into edits of those that pass, in place. */
  apply(edits: EndpointEdits<M>): void {
    for (const [key, endpoint] of edits) {
      if (endpoint === undefined) this.#entries.delete(key);
      else this.#entries.set(key, { endpoint, hasPassed: undefined });
    }
    this.excludedCount = 0;
    for (const entry of this.#entries.values()) {
      const { endpoint } = entry;
      const passes = this.#passes(endpoint);
      if (!passes) this.excludedCount += 1;
      if (passes !== entry.hasPassed) edits.set(endpoint.key, passes ? endpoint : undefined);
      entry.hasPassed = passes;
    }
  }

  #passes(endpoint: ServiceEndpoint<M>): boolean {
    const onError = (error: unknown): void => {
      const text = `failed to filter instance ${endpoint.id} of ${this.#service}: ${reasonOf(error)}`;
      this.#warn(`${text}; instances for which the filter throws are excluded`, error);
    };
    return Boolean(callSafely(() => this.#filter(endpoint), onError)?.value);
  }
}
