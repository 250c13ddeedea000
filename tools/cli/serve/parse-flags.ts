// Parses the server's command line in Go's flag syntax: `--name=value`, `--name value` or `-name value`. A boolean takes a
// value only with `=`. Values are validated later, in settings-table.ts and resolve-config.ts.
import { nearestName } from "../nearest-name.ts";
import { areConflicting, repetitionInMember } from "../repeated-flags.ts";
import { type ArgumentError, parseArguments } from "../yargs.ts";
import { flagsByName } from "./flags-table.ts";
import type { Problem, Setting, Settings } from "./setting.ts";

export function parseFlags(commandLine: readonly string[]): Settings {
  const { given, args, errors } = parseArguments(commandLine, [...flagsByName.values()], "go");
  const settings: Setting[] = [];
  const conflicts: Problem[] = [];
  for (const [name, values] of given) {
    const [flag, label] = [flagsByName.get(name)!, `--${name}`];
    const repetition = repetitionInMember(flag);
    if (repetition === "refuse" && areConflicting(flag, values))
      conflicts.push({ label, found: "different values", expected: "one value", suggestion: `giving ${label} once` });
    const texts = repetition === "collect" ? [values.filter((text) => text !== "").join()] : values;
    settings.push(...texts.map((text): Setting => ({ flag, text, source: "command line", label })));
  }
  // The value of a mistyped flag may be a password or a token, so it is not reported as an argument.
  const values = errors.flatMap(({ arg }) => (arg.includes("=") ? [] : [commandLine[commandLine.indexOf(arg) + 1]]));
  const unexpected = args.filter((arg) => !values.includes(arg));
  const problems = [...errors.map(invalidFlag), ...unexpected.map((arg) => unexpectedArgument(arg, commandLine))];
  return { settings, problems: [...problems, ...conflicts], warnings: [] };
}

function invalidFlag({ kind, name }: ArgumentError): Problem {
  // In `-uroot:password`, the name includes the value.
  const label = `--${name.replace(/:.*/s, "...")}`;
  if (kind === "missing-value") {
    const flag = flagsByName.get(name)!;
    return {
      label,
      found: "no value",
      expected: `a value: ${flag.help}`,
      suggestion: `${label}=${flag.default || "..."}`,
    };
  }
  const near = nearestName(name, [...flagsByName.keys()]);
  const suggestion = near === undefined ? `removing ${label}` : `--${near}`;
  return { label, found: "an unknown flag", expected: "a flag listed by `quorate serve --help`", suggestion };
}

function unexpectedArgument(arg: string, commandLine: readonly string[]): Problem {
  const found = `unexpected argument "${arg}"`;
  // A common mistake is `--pre-vote false` for `--pre-vote=false`.
  const boolean = commandLine
    .filter((previous, index) => previous.startsWith("-") && commandLine[index + 1] === arg)
    .map((previous) => flagsByName.get(previous.replace(/^--?/, "")))
    .find((flag) => flag?.type === "boolean");
  return boolean === undefined
    ? { label: arg, found, expected: "only flags, such as --name=a", suggestion: `removing ${arg}` }
    : {
        label: arg,
        found,
        expected: `"=" between a boolean flag and its value`,
        suggestion: `--${boolean.name}=${arg}`,
      };
}
