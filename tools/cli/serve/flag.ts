// Types and constructors for server flag declarations. The flags themselves are in flags-table.ts.

/**
 * Value syntax of a flag. A `size` is a number of bytes or has a unit, as in `8GiB`. A `duration` has units, as in `1m30s`.
 * `urls` and `list` are comma-separated.
 */
export type FlagType = "string" | "boolean" | "integer" | "size" | "duration" | "urls" | "list";

/**
 * How Quorate treats a flag.
 * - `used`: implemented.
 * - `no-effect`: accepted for compatibility. A non-default value logs a warning with `reason`.
 * - `unsupported`: a non-default value is rejected with `reason`, because ignoring it would start a different kind of member.
 * - `renamed`: a deprecated alias of `target`, or of the feature gate `gate`.
 * - `ignored`: obsolete; etcd ignores it too.
 */
export type FlagEffect =
  | { readonly kind: "used" }
  | { readonly kind: "no-effect"; readonly reason: string }
  | { readonly kind: "unsupported"; readonly reason: string }
  | { readonly kind: "renamed"; readonly target: string; readonly gate?: string }
  | { readonly kind: "ignored" };

export interface Flag {
  readonly name: string;
  readonly type: FlagType;
  /** The default in command-line syntax. */
  readonly default: string;
  readonly effect: FlagEffect;
  readonly help: string;
  /** The allowed values, if they are a fixed set. */
  readonly choices?: readonly string[];
  /** The error hint for an invalid value, if the hint for its type is too vague. */
  readonly invalidHint?: { readonly expected: string; readonly example: string };
  /** White space and quotes around the value may belong to it, or are ignored by its reader. */
  readonly isFreeText?: true;
  /** The flag cannot be set by an environment variable or in the configuration file. */
  readonly isCommandLineOnly?: true;
}

export interface FlagGroup {
  readonly title: string;
  readonly flags: readonly Flag[];
}

type More = Pick<Flag, "choices" | "invalidHint" | "isFreeText" | "isCommandLineOnly">;

/** Declares an implemented flag. */
export const used = (name: string, type: FlagType, preset: string, help: string, more: More = {}): Flag => ({
  name,
  type,
  default: preset,
  effect: { kind: "used" },
  help,
  ...more,
});

/** Declares a flag that is accepted for compatibility but has no effect. */
const withReason =
  (kind: "no-effect" | "unsupported") =>
  (name: string, type: FlagType, preset: string, help: string, reason: string, more: More = {}): Flag => ({
    ...used(name, type, preset, help, more),
    effect: { kind, reason },
  });

export const noEffect = withReason("no-effect");
export const unsupported = withReason("unsupported");

/** Declares a deprecated alias of another flag or of a feature gate. */
export const renamed = (name: string, type: FlagType, target: string, gate?: string): Flag => ({
  name,
  type,
  default: "",
  effect: { kind: "renamed", target, ...(gate === undefined ? {} : { gate }) },
  help: gate === undefined ? `Deprecated alias of --${target}.` : `Deprecated alias of --${target}=${gate}=true.`,
});

/** Declares a flag that etcd accepts and ignores. */
export const ignored = (name: string): Flag => ({
  name,
  type: "string",
  default: "",
  effect: { kind: "ignored" },
  help: "Ignored, as in etcd.",
});
