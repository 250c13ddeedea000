// Output of `doctor` and `explain`: text on a terminal, JSON otherwise. Suggested commands can be run unchanged.
import type { Finding } from "../../diagnostics/index.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { findingsText } from "../printers/findings.ts";
import type { Printable } from "../printers/printable.ts";
import { createPrinter } from "../printers/printer.ts";
import { withNpxPrefix } from "../program-name.ts";
import type { CommandContext } from "./context.ts";

export async function printFindings(
  { flags, io, out }: CommandContext,
  findings: readonly Finding[],
  answer: Printable,
): Promise<void> {
  const isTerminal = (io.output as Partial<NodeJS.WriteStream>).isTTY === true;
  const format = flags.isSet("write-out") ? flags.string("write-out") : isTerminal ? "simple" : "json";
  const isColored = isTerminal && (io.environment["NO_COLOR"] ?? "") === "";
  if (format !== "simple") return out.write((await createPrinter(format, false)).print(answer));
  const typable = findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: withNpxPrefix(finding.advice, io.environment) },
  );
  await out.write(findingsText(typable, isColored));
}

/** Connection flags whose values are not secret. */
const connectionFlags = [
  "endpoints",
  "cacert",
  "cert",
  "key",
  "insecure-transport",
  "insecure-skip-tls-verify",
  "discovery-srv",
  "discovery-srv-name",
  "insecure-discovery",
] as const;
/** Commands that require the root role when auth is enabled. */
const rootCommands = /^quorate (?:alarm|compaction|defrag|endpoint|member|role) /;

/** Adds the connection flags of the current command line to each `quorate` command in `advice`. */
export function adviceWithFlags({ flags }: CommandContext, advice: string): string {
  const typed = connectionFlags
    .filter((name) => flags.isTyped(name))
    .map((name) => [name, name === "endpoints" ? flags.list(name).join(",") : flags.string(name)] as const);
  const [user = ""] = flags.string("user").split(":");
  const complete = (command: string): string => {
    if (!command.startsWith("quorate ")) return command;
    const needsRoot = user !== "" && user !== "root" && rootCommands.test(command);
    const login = needsRoot ? "root" : flags.isTyped("user") ? user : "";
    const words = [...typed, ...(login === "" ? [] : [["user", login] as const])]
      .filter(([name]) => !command.includes(`--${name}=`))
      .map(([name, value]) => `--${name}=${shellQuote(value)}`);
    return ["quorate", ...words, command.slice("quorate ".length)].join(" ");
  };
  return advice.split(" && ").map(complete).join(" && ");
}

export const withFlags = (context: CommandContext, findings: readonly Finding[]): readonly Finding[] =>
  findings.map((finding) =>
    finding.advice === undefined ? finding : { ...finding, advice: adviceWithFlags(context, finding.advice) },
  );
