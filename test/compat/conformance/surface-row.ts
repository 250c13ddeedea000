// How an etcd behavior is covered: by conformance cases, by another test, or not at all, with a reason.

export type Shown =
  /** Case names, as "group: case". */
  | { readonly kind: "cases"; readonly names: readonly string[] }
  /** A file relative to `test/`, and the prefix of a test title. */
  | { readonly kind: "test"; readonly file: string; readonly test: string }
  /** An intentional difference. A row can be both tested and partly different. */
  | { readonly kind: "otherwise"; readonly reason: string }
  | { readonly kind: "not shown"; readonly reason: string };

export interface Row {
  /** For example, O12. */
  readonly id: string;
  readonly what: string;
  readonly shown: readonly Shown[];
}

export const row = (id: string, what: string, ...shown: readonly Shown[]): Row => ({ id, what, shown });
export const cases = (...names: readonly string[]): Shown => ({ kind: "cases", names });
export const otherwise = (reason: string): Shown => ({ kind: "otherwise", reason });
export const notShown = (reason: string): Shown => ({ kind: "not shown", reason });
/** Refers to a test: `inFile("e2e/cli/serve")("title prefix")`. */
export const inFile =
  (name: string, ending: "test" | "external-test" | "stress-test" = "test") =>
  (test: string): Shown => ({ kind: "test", file: `${name}.${ending}.ts`, test });
