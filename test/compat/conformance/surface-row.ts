// A row of what etcd does beyond its RPCs and pages, together with where it is shown: by cases of the table, by a test
// elsewhere, or by nothing, with the reason.

export type Shown =
  /** "group: case" of the table. */
  | { readonly kind: "cases"; readonly names: readonly string[] }
  /** A file from `test/` on, and how the name of a test in it begins. */
  | { readonly kind: "test"; readonly file: string; readonly test: string }
  /** What is otherwise here on purpose. A row may be shown and differ in a part. */
  | { readonly kind: "otherwise"; readonly reason: string }
  | { readonly kind: "not shown"; readonly reason: string };

export interface Row {
  /** O12 */
  readonly id: string;
  readonly what: string;
  readonly shown: readonly Shown[];
}

export const row = (id: string, what: string, ...shown: readonly Shown[]): Row => ({ id, what, shown });
export const cases = (...names: readonly string[]): Shown => ({ kind: "cases", names });
export const otherwise = (reason: string): Shown => ({ kind: "otherwise", reason });
export const notShown = (reason: string): Shown => ({ kind: "not shown", reason });
/** Tests of one file: `inFile("e2e/cli/serve")("systemd is told")`. */
export const inFile =
  (name: string, ending: "test" | "external-test" | "stress-test" = "test") =>
  (test: string): Shown => ({ kind: "test", file: `${name}.${ending}.ts`, test });
