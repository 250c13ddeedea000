// The names of environment variables, for `envSource` and `quorate config exec`.
import { variableText } from "../../sdk/internal/value-syntax.ts";
import type { Path } from "./config-tree.ts";

export interface Variable {
  readonly name: string;
  readonly prefix: string;
  /** The path if neither the schema nor another source spells it differently. */
  readonly path: Path;
  readonly text: string;
  /** Set by Kubernetes for a Service, so it is a setting only if the schema declares it. */
  readonly isInjected: boolean;
  /** Whether it is from a file of the application. The environment also has the variables of other programs. */
  readonly isFromFile: boolean;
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

/** The form of `SHOP_PORT`, which Kubernetes sets for a Service named `shop`. */
export const isServiceLink = (text = ""): boolean => /^(tcp|udp|sctp):\/\/[\da-f.:[\]]+:\d+$/.test(text);

const linkedService = (name: string) => /^(.+)_PORT(_\d+_(TCP|UDP|SCTP))?$/.exec(name)?.[1];
const serviceOf = (name: string) => /^(.+)_(SERVICE_(HOST|PORT\w*)|PORT_\d+_(TCP|UDP|SCTP)_\w+)$/.exec(name)?.[1];

export interface VariableOptions {
  readonly prefix: string;
  readonly allowBlank?: boolean | undefined;
  readonly isFromFile?: boolean;
}

/** Returns the variables with the prefix, without the links of Kubernetes Services. */
export function readVariables(
  all: { readonly [name: string]: string | undefined },
  { prefix, allowBlank = false, isFromFile = false }: VariableOptions,
): Variable[] {
  const isSet = (text: string | undefined) => text !== undefined && (allowBlank || text.trim() !== "");
  const names = Object.keys(all).filter((name) => name.startsWith(prefix) && isSet(all[name]));
  const isLink = (name: string) => isServiceLink(all[name]) && `${linkedService(name)}_SERVICE_HOST` in all;
  const services = new Set(names.filter(isLink).map(linkedService));
  // Without a prefix, there are variables such as `__CFBundleIdentifier`, and `http_proxy` beside `HTTP_PROXY`.
  const isAlias = (name: string) => name !== name.toUpperCase() && names.includes(name.toUpperCase());
  const isUnrelated = (name: string) =>
    prefix === "" && !isFromFile && (name.split("__").includes("") || isAlias(name));
  const settings = names.filter((name) => !isLink(name) && !isUnrelated(name));
  return settings.sort().map((name) => {
    const parts = name.slice(prefix.length).split("__");
    const path = parts.map((part) => (isMixedCase(part) ? part : toCamelCase(part)));
    return {
      name,
      prefix,
      path,
      text: variableText(all[name]) ?? "",
      isInjected: services.has(serviceOf(name)),
      isFromFile,
    };
  });
}
