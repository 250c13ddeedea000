// Output of `doctor` and `explain`: text on a terminal, JSON otherwise. Suggested commands can be run unchanged.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { Finding, Level } from "../../diagnostics/index.ts";
import { withNpxPrefix } from "../npx-prefix.ts";
import type { Printable } from "../printers/printable.ts";
import { createPrinter } from "../printers/printer.ts";
import type { CommandContext } from "./context.ts";
import { allowUnterminatedFlag } from "./global-flags.ts";
import { scopeOf } from "./scope.ts";

/** @param verdict The last line of the text. */
export async function printFindings(
  { flags, io, out }: CommandContext,
  findings: readonly Finding[],
  answer: Printable,
  verdict?: string,
): Promise<void> {
  const isTerminal = (io.output as Partial<NodeJS.WriteStream>).isTTY === true;
  const format = flags.isSet("write-out") ? flags.string("write-out") : isTerminal ? "simple" : "json";
  const isColored = isTerminal && (io.environment["NO_COLOR"] ?? "") === "";
  if (format !== "simple") return out.write((await createPrinter(format, false)).print(answer));
  const typable = findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: withNpxPrefix(finding.advice, io.environment) },
  );
  await out.writeUnescaped(findingsText(typable, isColored) + (verdict === undefined ? "" : `${verdict}\n`));
}

/** Connection flags whose values are not secret. */
const connectionFlags = [
  "context",
  "endpoints",
  "cacert",
  "cert",
  "key",
  "pki-dir",
  "insecure-transport",
  "insecure-skip-tls-verify",
  "discovery-srv",
  "discovery-srv-name",
  "insecure-discovery",
] as const;
/** Commands that require the root role when auth is enabled. */
export const rootCommands = /^quorate (?:alarm|compaction|defrag|endpoint|member|quota|role|snapshot|token|top)\b/;

/**
 * Adds the connection flags of the current command line to each `quorate` command in `advice`. Passwords and tokens are
 * never included; `--user` prompts for the password.
 *
 * @param isRoot Whether the current credentials have the root role. Default: guessed from the username.
 */
export function adviceWithFlags({ flags, namespace }: CommandContext, advice: string, isRoot?: boolean): string {
  const typed = connectionFlags
    .filter((name) => flags.isGiven(name))
    .map((name) => [name, name === "endpoints" ? flags.list(name).join(",") : flags.string(name)] as const);
  const [user = ""] = flags.string("user").split(":");
  const seemsRoot = user === "" || user === "root";
  // The token is never repeated, so the advice cannot use its permissions.
  const lacksRoot = flags.isGiven("auth-jwt-token") || !(isRoot ?? seemsRoot);
  const complete = (command: string): string => {
    if (!command.startsWith("quorate ")) return command;
    const values = new Map<string, string>(typed);
    // Otherwise a command that names a member would bypass the current context and lose its credentials.
    if (flags.context !== undefined && !flags.isSet("context")) values.set("context", flags.context.name);
    const scope = scopeOf(command.slice("quorate ".length));
    if (scope === "local") values.delete("context");
    // The advice must act in this command's namespace, whatever a variable or the context selects.
    const isNamespaced = flags.isSet("namespace") || flags.context?.namespace !== undefined;
    if (isNamespaced && scope === "namespaced") values.set("namespace", namespace);
    if (flags.isGiven(allowUnterminatedFlag.name) && scope === "namespaced")
      values.set(allowUnterminatedFlag.name, flags.string(allowUnterminatedFlag.name));
    if (isNamespaced && scope === "absolute") values.set("namespace", "");
    if (flags.isGiven("service-prefix") && scope === "namespaced")
      values.set("service-prefix", flags.string("service-prefix"));
    if (lacksRoot && rootCommands.test(command)) values.set("user", "root");
    else if (flags.isGiven("user")) values.set("user", user);
    // SRV discovery would override the command's own endpoints.
    if (command.includes("--endpoints=") && flags.isSet("discovery-srv")) values.set("discovery-srv", "");
    const words = [...values]
      .filter(([name]) => !command.includes(`--${name}=`))
      .map(([name, value]) => `--${name}=${shellQuote(value)}`);
    return ["quorate", ...words, command.slice("quorate ".length)].join(" ");
  };
  // Split only outside of quotes: a key prefix may contain the separator.
  const commands = advice.match(/(?:\$'(?:\\.|[^'\\])*'|'[^']*'|\\.|(?! && ).)+| && /gs) ?? [];
  return commands.map(complete).join("");
}

export const withFlags = (
  context: CommandContext,
  findings: readonly Finding[],
  isRoot?: boolean,
): readonly Finding[] =>
  findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: adviceWithFlags(context, finding.advice, isRoot) },
  );

// Formats findings for a terminal: one line per finding, followed by its suggested command.

/** A symbol for each level, so that the output does not depend on color. */
const signs: { readonly [level in Level]: string } = { problem: "✖", warning: "!", note: "·", good: "✔" };
const colors: { readonly [level in Level]: number } = { problem: 31, warning: 33, note: 2, good: 32 };
const adviceColor = 36;

export function findingsText(findings: readonly Finding[], isColored = false): string {
  const paint = (text: string, color: number): string => (isColored ? `\u001b[${color}m${text}\u001b[0m` : text);
  return findings
    .map(({ level, text, advice }) => {
      const line = `${paint(signs[level], colors[level])} ${printable(text)}\n`;
      return advice === undefined ? line : `${line}    ${paint(printable(advice), adviceColor)}\n`;
    })
    .join("");
}

/** Escapes control characters: key names and values are untrusted and must not move the cursor or break the line. */
const printable = (text: string): string =>
  text.replace(
    /[\p{Cc}\p{Cf}\u2028\u2029]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
