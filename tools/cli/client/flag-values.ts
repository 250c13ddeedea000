// Typed access to the flags of a client command. Precedence: command line, environment variable, default.

import {
  describeStrayLineEnd,
  parseDurationMs,
  parseSizeBytes,
  splitList,
  variableText,
} from "../../../lib/text/value-syntax.ts";
import type { Context } from "../../../sdk/context.ts";
import type { Flag, FlagType } from "../flag.ts";
import { parseBoolean } from "../serve/flag-value.ts";
import { CommandError, exitStatus } from "./command-error.ts";
import { variablesOf } from "./global-flags.ts";

export type Environment = { readonly [name: string]: string | undefined };

/** Returns Go's parse error if `value` is not valid for `type`. */
function faultOf(type: FlagType, value: string): string | undefined {
  switch (type) {
    case "boolean":
      return parseBoolean(value) === undefined ? `strconv.ParseBool: parsing "${value}": invalid syntax` : undefined;
    case "integer":
      return integerFault(value.trim());
    case "size":
      return parseSizeBytes(value) === undefined ? "expected a size such as 1048576, 500kB or 100MiB" : undefined;
    case "duration":
      return parseDurationMs(value) === undefined ? `time: invalid duration "${value}"` : undefined;
    case "string":
    case "urls":
    case "list":
      return undefined;
  }
}

export const isInt64 = (value: bigint): boolean => value >= -(2n ** 63n) && value < 2n ** 63n;

export class FlagValues {
  /** The selected context. Its TLS settings stand in for the TLS flags, which cannot hold inline PEM. */
  readonly context: Context | undefined;
  readonly #flags: ReadonlyMap<string, Flag>;
  readonly #given: ReadonlyMap<string, readonly string[]>;
  readonly #environment: Environment;
  readonly #globals: ReadonlySet<string>;

  /**
   * @param given Command-line values by flag name, in order of appearance.
   *
   * @param globals Names of the flags that can also be set by environment variables.
   */
  constructor(
    flags: readonly Flag[],
    given: ReadonlyMap<string, readonly string[]>,
    environment: Environment,
    globals: readonly string[],
    context?: Context,
  ) {
    this.context = context;
    this.#flags = new Map(flags.map((flag) => [flag.name, flag]));
    this.#given = given;
    this.#environment = environment;
    this.#globals = new Set(globals);
    for (const [name, values] of given) {
      const flag = this.#flags.get(name)!;
      for (const value of values)
        this.#check(flag, value, flag.short === undefined ? `--${name}` : `-${flag.short}, --${name}`);
    }
    for (const name of globals) this.#check(this.#flags.get(name)!, this.string(name), variablesOf(name).join(" or "));
  }

  #check(flag: Flag, value: string, label: string): void {
    const stray = flag.type === "string" ? describeStrayLineEnd(value) : undefined;
    // The value may be a password.
    if (stray !== undefined) throw new CommandError(`invalid argument for "${label}" flag: ${stray}`, exitStatus.error);
    const fault = faultOf(flag.type, value);
    if (fault !== undefined) {
      throw new CommandError(`invalid argument "${value}" for "${label}" flag: ${fault}`, exitStatus.error);
    }
  }

  /** Whether the flag is set on the command line or in the environment. */
  isSet(name: string): boolean {
    return this.#found(name) !== undefined;
  }

  /** Whether the flag is set on the command line. */
  isGiven(name: string): boolean {
    return this.#given.has(name);
  }

  #found(name: string): readonly string[] | undefined {
    const given = this.#given.get(name);
    if (given !== undefined || !this.#globals.has(name)) return given;
    const found = variablesOf(name).map((variable) => variableText(this.#environment[variable]));
    const value = found.find((candidate) => candidate !== undefined);
    return value === undefined ? undefined : [value];
  }

  /** Returns the flag's value. Of a repeated flag, that is the last one, or all of them if it is a list. */
  string(name: string): string {
    const [flag, values] = [this.#flags.get(name)!, this.#found(name)];
    return (flag.type === "list" ? values?.join() : values?.at(-1)) ?? flag.default;
  }

  boolean(name: string): boolean {
    return parseBoolean(this.string(name))!;
  }

  integer(name: string): bigint {
    return BigInt(this.string(name));
  }

  sizeBytes(name: string): number {
    return parseSizeBytes(this.string(name))!;
  }

  durationMs(name: string): number {
    return parseDurationMs(this.string(name))!;
  }

  /** Returns the value of each occurrence of the flag, with its commas. */
  occurrences(name: string): readonly string[] {
    return this.#found(name) ?? [];
  }

  /** Returns the comma-separated values of all occurrences of the flag. */
  list(name: string): readonly string[] {
    const values = this.#found(name) ?? [this.#flags.get(name)!.default];
    return values.flatMap(splitList);
  }
}

/** Returns the error that Go's `strconv.ParseInt` reports for `text`, if any. */
export function integerFault(text: string): string | undefined {
  if (!/^[+-]?\d+$/.test(text)) return `strconv.ParseInt: parsing "${text}": invalid syntax`;
  return isInt64(BigInt(text)) ? undefined : `strconv.ParseInt: parsing "${text}": value out of range`;
}
