// Configures yargs to parse command lines the way etcd and etcdctl do, and to render help from the same declarations.
import yargs, { type Argv, type ParserConfigurationOptions } from "yargs";
import type { Flag } from "./flag.ts";
import { terminalWidth } from "./terminal.ts";

/**
 * `pflag` is etcdctl's syntax: `-wjson` attaches a value to a short flag, a value may look like a flag, and parsing stops at
 * the first error. `go` is etcd's syntax: `-name` means `--name`, and all errors are collected.
 */
export type Syntax = "pflag" | "go";

export interface ArgumentError {
  readonly kind: "unknown-flag" | "missing-value";
  /** The flag's name, without dashes. */
  readonly name: string;
  /** The argument as it was given. */
  readonly arg: string;
}

export interface ParsedArguments {
  /** The values of each flag that was given, in order. A boolean flag without a value has the value `true`. */
  readonly given: ReadonlyMap<string, readonly string[]>;
  /** Positional arguments, including those after `--`. */
  readonly args: readonly string[];
  /** Number of `args` that precede `--`; undefined if nothing follows `--`. */
  readonly dashAt: number | undefined;
  readonly errors: readonly ArgumentError[];
}

const configuration: Partial<ParserConfigurationOptions> = {
  // Keys, values and IDs are strings: `1e5` and `1.10` must not become numbers.
  "parse-numbers": false,
  "parse-positional-numbers": false,
  // Flag names are literal: `--no-password` is a flag of its own.
  "boolean-negation": false,
  "camel-case-expansion": false,
  "dot-notation": false,
  "short-option-groups": false,
  "nargs-eats-options": true,
  "populate--": true,
  "strip-aliased": true,
};

const maxHelpColumns = 110;

/** Creates a yargs instance without built-in options. With them, `put key help` would print help. */
export const createYargs = (): Argv =>
  yargs([])
    .scriptName("quorate")
    .locale("en")
    .wrap(Math.min(maxHelpColumns, terminalWidth()))
    .help(false)
    .version(false)
    .exitProcess(false);

/** Parses `args`. Values are returned exactly as given; callers convert and validate them by type. */
export function parseArguments(args: readonly string[], flags: readonly Flag[], syntax: Syntax): ParsedArguments {
  const parser = createYargs().parserConfiguration(configuration);
  // Booleans are strings too: yargs would read `--client-cert-auth=1` as false. `nargs` preserves quotes in values.
  for (const { name, short } of flags) parser.option(name, { type: "string", nargs: 1, alias: short ?? [] });
  const { words, errors } = normalize(args, flags, syntax);
  const { _: before, "--": after, $0: _program, ...values } = parser.parseSync(words);
  return {
    given: new Map(Object.entries(values).map(([name, value]) => [name, [value].flat() as string[]])),
    args: [...before, ...((after as string[] | undefined) ?? [])].map(String),
    dashAt: after === undefined ? undefined : before.length,
    errors,
  };
}

/**
 * Rewrites the forms that yargs cannot express: a boolean without a value gets `true`, and `-wjson` is split. Also removes
 * invalid flags, because yargs accepts some of them (`-1`, `--_`) and reports only one missing value.
 */
function normalize(args: readonly string[], flags: readonly Flag[], syntax: Syntax) {
  const words: string[] = [];
  const errors: ArgumentError[] = [];
  const rest = [...args];
  const isFlag = (arg: string): boolean => flags.some(({ name }) => arg.split("=")[0] === `--${name}`);
  while (rest.length > 0 && rest[0] !== "--") {
    const arg = rest.shift()!;
    const isShort = syntax === "pflag" && !arg.startsWith("--");
    const [, name, tail = ""] = (isShort ? /^-(.)(.*)$/su : /^--?([^=]*)(.*)$/s).exec(arg) ?? [];
    const flag = flags.find((candidate) => (isShort ? candidate.short : candidate.name) === name);
    if (name === undefined || arg === "-") words.push(arg);
    else if (flag === undefined) {
      errors.push({ kind: "unknown-flag", name, arg });
      // The next argument is probably this flag's value, so do not report it as a second error.
      if (tail === "" && rest[0]?.startsWith("-") === false) rest.shift();
    } else if (flag.type === "boolean" && !tail.startsWith("=")) {
      words.push(`--${flag.name}=true`);
      if (tail !== "") rest.unshift(`-${tail}`);
    } else if (tail !== "") words.push(`--${flag.name}=${tail.replace(/^=/, "")}`);
    else if (rest.length > 0 && !(syntax === "go" && isFlag(rest[0]!))) words.push(arg, rest.shift()!);
    else errors.push({ kind: "missing-value", name, arg });
    if (syntax === "pflag" && errors.length > 0) return { words, errors };
  }
  return { words: [...words, ...rest], errors };
}

/** Adds `flags` to the help of `parser`, under the heading `group`. */
export function addFlagHelp(parser: Argv, flags: readonly Flag[], group: string): Argv {
  for (const { name, type, default: preset, help, short } of flags) {
    parser.option(name, {
      group,
      describe: help,
      alias: short ?? [],
      ...(type === "boolean" ? { type } : {}),
      ...(["", "0", "false"].includes(preset) ? {} : { default: preset, defaultDescription: preset }),
    });
  }
  return parser;
}
