// The format of the metric cases.
import type { TestContext } from "node:test";

/** How a value must change: in a direction, by an exact amount, or so that a predicate holds. */
export type Change = "up" | "down" | number | ((after: number) => boolean);

export interface Case<Context> {
  readonly event: string;
  readonly cause: (context: Context) => unknown;
  /** By selector, such as `name{label="value"}`. Matching series are summed. */
  readonly changes: { readonly [selector: string]: Change };
  /** The URL to scrape. Default: the scenario's. */
  readonly url?: (context: Context) => string;
}

/** Cases that run in order against the same servers. */
export interface Scenario<Context> {
  readonly name: string;
  readonly start: (t: TestContext) => Promise<Context>;
  readonly url: (context: Context) => string;
  readonly cases: readonly Case<Context>[];
}
