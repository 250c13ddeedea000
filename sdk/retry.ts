// The retry budget. unary-invoker.ts decides which calls may be retried.

const tokensAtStart = 20;
/** Enough to retry everything that a busy client has in flight when its member fails. */
const maxTokens = 200;

/**
 * A token bucket. Each successful call adds a fraction of a token and each retry takes one. Saved tokens cover a short
 * outage. In a long one, retries stay a small fraction of the calls and cannot overload a recovering cluster.
 */
export class RetryBudget {
  readonly #tokensPerSuccess: number;
  #tokens = tokensAtStart;

  constructor(share: number) {
    this.#tokensPerSuccess = share;
  }

  get tokens(): number {
    return this.#tokens;
  }

  /** Records a successful call. */
  earn(): void {
    this.#tokens = Math.min(maxTokens, this.#tokens + this.#tokensPerSuccess);
  }

  /** Takes a token for one retry. Returns false if there is none. */
  spend(): boolean {
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}
