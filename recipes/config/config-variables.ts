// The names of environment variables, for `envSource` and `quorate config exec`.
import { InvalidArgumentError } from "../../sdk/index.ts";
import type { Path } from "./config-tree.ts";

export interface Variable {
  readonly name: string;
  readonly prefix: string;
  /** The path if neither the schema nor another source spells it differently. */
  readonly path: Path;
  readonly text: string;
  /** Set by Kubernetes for a Service, or not a file but a subdirectory, so it is a setting only if the schema declares it. */
  readonly isInjected: boolean;
  /** Whether it is from a file of the application. The environment also has the variables of other programs. */
  readonly isFromFile: boolean;
  /** Whether another line of its `.env` file refers to it, so that it is in use even if the schema does not read it. */
  readonly isReferenced: boolean;
  /** Why `text` cannot be used. It is an error only if the schema reads the variable. */
  readonly problem: string | undefined;
  readonly inexactNames: VariableOptions["inexactNames"];
}

/** Removes what a variable's name cannot express: case and punctuation. */
export const fold = (name: string): string => name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, "");

const isMixedCase = (name: string): boolean => /^(?=.*[a-z])(?=.*[A-Z])\w+$/.test(name);

const toCamelCase = (name: string): string =>
  name.toLowerCase().replace(/_+([^_])/g, (_, letter: string) => letter.toUpperCase());

function toVariablePart(name: string): string {
  const words = name.replace(/([a-z\d])([A-Z])/g, "$1_$2").replace(/\W/g, "_");
  return isMixedCase(name) && toCamelCase(words) !== name ? name : words.toUpperCase();
}

/** `timeoutMs` becomes `TIMEOUT_MS`. A name such as `AcmeCorp` keeps its case, which could not be restored. */
export const variableName = (prefix: string, path: Path): string => prefix + path.map(toVariablePart).join("__");

/** Returns a name in the style of `variable` that sets `path`. */
export function spellingOf({ name, prefix }: Variable, path: Path): string {
  const isLowerCase = !/\p{Lu}/u.test(name.slice(prefix.length));
  const parts = path.map((segment) => {
    const usual = toVariablePart(segment);
    // The usual form loses the letters outside ASCII, and may have a separator of its own.
    const isReadBack = fold(usual) === fold(segment) && !/^_|__|_$/.test(usual);
    const part = isReadBack ? usual : (segment.match(/[\p{L}\p{N}]+/gu) ?? [segment]).join("_");
    return isLowerCase ? part.toLowerCase() : part;
  });
  return prefix + parts.join("__");
}

/** The form of `SHOP_PORT`, which Kubernetes sets for a Service named `shop`. */
export const isServiceLink = (text = ""): boolean => /^(tcp|udp|sctp):\/\/[\da-f.:[\]]+:\d+$/.test(text);

const linkedService = (name: string) => /^(.+)_PORT(_\d+_(TCP|UDP|SCTP))?$/.exec(name)?.[1];
const serviceOf = (name: string) => /^(.+)_(SERVICE_(HOST|PORT\w*)|PORT_\d+_(TCP|UDP|SCTP)_\w+)$/.exec(name)?.[1];

export interface VariableOptions {
  readonly prefix: string;
  readonly inexactNames?: "accept" | "ignore" | undefined;
  readonly isFromFile?: boolean;
}

export function checkInexactNames(value: unknown): void {
  if (value === undefined || value === "accept" || value === "ignore") return;
  throw new InvalidArgumentError('invalid inexactNames: expected "accept" or "ignore"');
}

export interface Assignment extends Partial<Pick<Variable, "problem" | "isInjected" | "isReferenced">> {
  readonly text: string;
}

/** The variables that are set, by name. */
export type Assignments = ReadonlyMap<string, Assignment>;

/** Returns the variables with the prefix, without the links of Kubernetes Services. */
export function readVariables(
  all: Assignments,
  { prefix, inexactNames, isFromFile = false }: VariableOptions,
): Variable[] {
  const names = [...all.keys()].filter((name) => name.startsWith(prefix));
  const isLink = (name: string) => isServiceLink(all.get(name)!.text) && all.has(`${linkedService(name)}_SERVICE_HOST`);
  const services = new Set(names.filter(isLink).map(linkedService));
  // Without a prefix, there are variables such as `__CFBundleIdentifier`, and `http_proxy` beside `HTTP_PROXY`.
  const isAlias = (name: string) => name !== name.toUpperCase() && all.has(name.toUpperCase());
  const isUnrelated = (name: string) =>
    prefix === "" && !isFromFile && (name.split("__").includes("") || isAlias(name));
  const settings = names.filter((name) => !isLink(name) && !isUnrelated(name));
  return settings.sort().map((name) => {
    const parts = name.slice(prefix.length).split("__");
    const path = parts.map((part) => (isMixedCase(part) ? part : toCamelCase(part)));
    const { text, problem, isReferenced = false, isInjected = services.has(serviceOf(name)) } = all.get(name)!;
    return { name, prefix, path, text, isInjected, isFromFile, isReferenced, problem, inexactNames };
  });
}
