// The declaration of a flag, of a member or of a client command. Parsing, help, completion and the CLI reference are
// derived from it.

/**
 * Value syntax of a flag. A `size` is a number of bytes or has a unit, as in `8GiB`. A `duration` has units, as in `1m30s`.
 * `urls` and `list` are comma-separated.
 */
export type FlagType = "string" | "boolean" | "integer" | "size" | "duration" | "urls" | "list";

/**
 * How Quorate treats a flag. All but `used` are for etcd's server flags.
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
  /** One-letter alias, used with a single dash. */
  readonly short?: string;
  /** The flag is accepted and completed, but described elsewhere. */
  readonly isHidden?: boolean;

  // Only a member reads the following. A client command checks its own values, with etcdctl's errors.

  /** The allowed values, if they are a fixed set. */
  readonly choices?: readonly string[];
  /** The error hint for an invalid value, if the hint for its type is too vague. */
  readonly invalidHint?: { readonly expected: string; readonly example: string };
  /** White space and quotes around the value may belong to it, or are ignored by its reader. */
  readonly isFreeText?: true;
  /** The flag cannot be set by an environment variable or in the configuration file. */
  readonly isCommandLineOnly?: true;
}

type Details = Omit<Flag, "name" | "type" | "default" | "effect" | "help">;

const flagOfType =
  (type: FlagType, zero: string) =>
  (name: string, help: string, preset = zero, details: Details = {}): Flag => ({
    name,
    type,
    default: preset,
    effect: { kind: "used" },
    help,
    ...details,
  });

/** Flag constructors: `flag.string(name, help, default?, details?)`. The default is written in command-line syntax. */
export const flag = {
  string: flagOfType("string", ""),
  boolean: flagOfType("boolean", "false"),
  integer: flagOfType("integer", "0"),
  size: flagOfType("size", "0"),
  duration: flagOfType("duration", "0s"),
  urls: flagOfType("urls", ""),
  list: flagOfType("list", ""),
} as const;
