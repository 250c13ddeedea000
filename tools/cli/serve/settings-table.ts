// Merges the settings of all sources and reports flags that are unsupported or have no effect. Precedence: command
// line, QUORATE_ variables, ETCD_ variables, configuration file, image defaults, built-in defaults. In etcd, by
// contrast, a configuration file disables all other sources.

import { describeStrayLineEnd, parseDurationMs, splitList } from "../../../lib/text/value-syntax.ts";
import type { Flag } from "../flag.ts";
import { nearestName } from "../nearest-name.ts";
import { faultOf, isDefault, parseBoolean, parseInteger, parseSize } from "./flag-value.ts";
import { featureGates, flagsByName } from "./flags-table.ts";
import { formatAssignment, type Problem, type Setting, type SettingName, sources } from "./setting.ts";

const gatesName = "feature-gates";

/** Typed access to the effective value of each flag. */
export interface SettingsTable {
  /** Returns the effective setting, or undefined if the flag is not set. */
  setting(name: string): Setting | undefined;
  /** The flag, variable or file key that set the value, for use in messages. */
  label(name: string): string;
  /** Formats an assignment of `value` in the syntax of the source that set the flag, or else as a flag. */
  assignment(name: string, value: string): string;
  /** Describes an invalid value of a flag, and suggests `example`. `found` defaults to the quoted value. */
  problem(name: string, expected: string, example: string, found?: string): Problem;
  string(name: string): string;
  boolean(name: string): boolean;
  integer(name: string): number;
  sizeBytes(name: string): number;
  durationMs(name: string): number;
  list(name: string): readonly string[];
  /** Whether a feature gate is enabled, by --feature-gates or by its deprecated flag. */
  gate(name: string): boolean;
}

export interface MergedSettings {
  readonly table: SettingsTable;
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

/** Merges settings by precedence. Invalid values are reported and treated as unset. */
export function mergeSettings(settings: readonly Setting[]): MergedSettings {
  const problems: Problem[] = [];
  const warnings: string[] = [];
  const gates: Setting[] = [];
  const winners = new Map<string, Setting>();
  // Iterate from lowest to highest precedence, so that later settings replace earlier ones.
  for (const source of [...sources].reverse()) {
    for (const setting of settings.filter((candidate) => candidate.source === source)) {
      const problem = checkValue(setting);
      if (problem !== undefined) problems.push(problem);
      else if (setting.flag.effect.kind === "renamed" && setting.flag.effect.gate !== undefined) gates.push(setting);
      else winners.set(nameOf(setting.flag), setting);
    }
  }
  for (const setting of settings) {
    const winner = winners.get(nameOf(setting.flag));
    // Omit the values, which may be passwords.
    if (winner !== undefined && !gates.includes(setting) && overrides(winner, setting)) {
      warnings.push(`${setting.label} is ignored: ${winner.label} overrides it with a different value`);
    }
  }
  const effects = [...winners.values()].flatMap((setting) => checkEffect(setting) ?? []);
  for (const result of [...effects, ...checkGates(winners.get(gatesName)), ...gates.flatMap(checkGateEffect)]) {
    if (typeof result === "string") warnings.push(result);
    else problems.push(result);
  }
  return { table: tableOf(winners, gates), problems, warnings };
}

/**
 * Whether the override deserves a warning. Overriding an image default or repeating a flag in one source is
 * intentional.
 */
function overrides(winner: Setting, other: Setting): boolean {
  if (other.source === winner.source || other.source === "image default") return false;
  return winner.flag.type === "boolean"
    ? parseBoolean(winner.text) !== parseBoolean(other.text)
    : winner.text !== other.text;
}

/** Returns a flag's canonical name, resolving deprecated aliases. */
const nameOf = ({ name, effect }: Flag): string => (effect.kind === "renamed" ? effect.target : name);

function tableOf(winners: ReadonlyMap<string, Setting>, gates: readonly Setting[]): SettingsTable {
  const text = (name: string): string => winners.get(name)?.text ?? flagsByName.get(name)!.default;
  const sourceOf = (name: string) => winners.get(name) ?? { label: `--${name}` };
  return {
    setting: (name) => winners.get(name),
    label: (name) => sourceOf(name).label,
    assignment: (name, value) => formatAssignment(sourceOf(name), value),
    problem: (name, expected, example, found = `"${text(name)}"`) =>
      problemOf(sourceOf(name), expected, example, found),
    string: text,
    boolean: (name) => parseBoolean(text(name))!,
    integer: (name) => parseInteger(text(name))!,
    sizeBytes: (name) => parseSize(text(name))!,
    durationMs: (name) => parseDurationMs(text(name))!,
    list: (name) => splitList(text(name)),
    gate: (name) => {
      const listed = splitList(text(gatesName)).findLast((part) => part.split("=")[0]?.trim() === name);
      const deprecatedFlag = gates.findLast(({ flag }) => flag.effect.kind === "renamed" && flag.effect.gate === name);
      const value = parseBoolean(listed?.split("=")[1]?.trim() ?? deprecatedFlag?.text ?? "");
      return value ?? featureGates.find((gate) => gate.name === name)!.default;
    },
  };
}

function problemOf(source: SettingName, expected: string, example: string, found: string): Problem {
  return { label: source.label, found, expected, suggestion: formatAssignment(source, example) };
}

function checkValue(setting: Setting): Problem | undefined {
  const { flag, text } = setting;
  if (flag.effect.kind === "ignored") return undefined;
  const target = flagsByName.get(nameOf(flag))!;
  const typed: Flag = flag.effect.kind === "renamed" && flag.effect.gate === undefined ? target : flag;
  const stray = typed.type === "string" ? describeStrayText(setting) : undefined;
  if (stray !== undefined) return problemOf(setting, "only the value", "VALUE", stray);
  const fault = faultOf(typed, text);
  if (fault === undefined) return undefined;
  return problemOf(setting, fault.expected, fault.example, `"${text}"`);
}

/**
 * Describes what a script or a file of variables has left around a value, without quoting the value. Removing it is not
 * safe: a member that has run with `data ` as its directory would start empty in `data`.
 */
function describeStrayText({ flag, text, source }: Setting): string | undefined {
  if (source === "file") return undefined;
  const lineEnd = describeStrayLineEnd(text);
  if (lineEnd !== undefined || flag.isFreeText) return lineEnd;
  if (text !== text.trim()) return "it starts or ends with white space";
  return /^(["']).*\1$/s.test(text)
    ? "it is enclosed in quotes, which docker run --env-file does not remove"
    : undefined;
}

/** Returns a warning for a flag that has no effect, or a problem for one that is unsupported. */
function checkEffect({ flag, text, label }: Setting): Problem | string | undefined {
  const target = flagsByName.get(nameOf(flag))!;
  const { effect } = target;
  if (effect.kind === "ignored") {
    const hint = target.name === "config" ? "; to load a configuration file, use --config-file" : "";
    return `${label} is obsolete and ignored${hint}`;
  }
  if (effect.kind !== "no-effect" && effect.kind !== "unsupported") return undefined;
  if (isDefault(target, text)) return undefined;
  if (effect.kind === "no-effect") return `${label}=${text} has no effect: ${effect.reason}`;
  const shown = target.default === "" ? "no value" : target.default;
  return {
    label,
    found: `"${text}"`,
    expected: `${shown}: ${effect.reason}`,
    suggestion: `removing ${label}`,
  };
}

function checkGates(setting: Setting | undefined): (Problem | string)[] {
  if (setting === undefined) return [];
  const { label } = setting;
  return splitList(setting.text).flatMap((part): (Problem | string)[] => {
    const [name = "", text = ""] = part.split("=").map((entry) => entry.trim());
    const isAll = name === "AllAlpha" || name === "AllBeta";
    const gate = featureGates.find((candidate) => candidate.name === name);
    const value = parseBoolean(text);
    if (gate === undefined && !isAll) {
      const names = featureGates.map((candidate) => candidate.name);
      const near = nearestName(name, names) ?? names[0];
      const expected = `one of ${[...names, "AllAlpha", "AllBeta"].join(", ")}`;
      return [problemOf(setting, expected, `${near}=true`, `unknown feature gate "${name}"`)];
    }
    if (value === undefined) {
      return [problemOf(setting, "true or false for each feature gate", `${name}=true`, `"${part}"`)];
    }
    return gate !== undefined && gate.default !== value && gate.isUsed !== true
      ? [gateWarning(label, name, value)]
      : [];
  });
}

function checkGateEffect({ flag, text, label }: Setting): readonly string[] {
  const gate = flag.effect.kind === "renamed" ? (flag.effect.gate ?? "") : "";
  const isUsed = featureGates.some(({ name, isUsed }) => name === gate && isUsed === true);
  return isUsed ? [] : [gateWarning(label, gate, parseBoolean(text)!)];
}

const gateWarning = (label: string, name: string, value: boolean): string =>
  `${label}: feature gate ${name} is not implemented, so ${value ? "enabling" : "disabling"} it has no effect`;
